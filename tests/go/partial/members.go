package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sys/unix"

	"mainstay/tests/harness"
	"mainstay/tests/harness/cluster"
)

const (
	metricsPort = 2381

	// patience limits each wait for the cluster. After a fault of a minute, TCP alone may take a minute to retransmit.
	patience = 2 * time.Minute
)

func memberName(i int) string { return fmt.Sprint("m", i) }

// newCluster creates the hosts and members of a scenario, without starting the members. The logs go to dir. The data
// stays in memory, so that other users of the disk do not disturb the scenario.
func newCluster(s scenario, binary, dir string) (*cluster.Cluster, error) {
	data := filepath.Join(dir, "data")
	if err := os.Mkdir(data, 0o700); err != nil {
		return nil, err
	}
	// The size is only a limit. It is large so that the members see plenty of free space.
	if err := unix.Mount("tmpfs", data, "tmpfs", 0, "size=32g"); err != nil {
		return nil, cluster.Missing("the right to mount a tmpfs; run as root with CAP_SYS_ADMIN", err)
	}
	// The clients have the settings of the Kubernetes API server.
	settings := clientv3.Config{DialTimeout: dialTimeout, DialKeepAliveTime: 30 * time.Second, DialKeepAliveTimeout: 10 * time.Second}
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: dir, Size: s.size, TLS: true, Network: cluster.NewNetwork(s.mtu),
		Client: settings, Patience: patience})
	if err != nil {
		return nil, err
	}
	for _, m := range c.Members {
		m.DataDir = filepath.Join(data, m.Name)
		m.Flags = append(m.Flags, "--listen-metrics-urls", metricsURL(m))
		m.Flags = append(m.Flags, s.flags...)
	}
	if s.disk != nil {
		m := c.Members[s.disk.member]
		err = m.OnHost(func() error { return s.disk.install(m.DataDir) })
	}
	return c, err
}

// stop sends the signal and waits for the member to exit. It fails if the member has exited by itself before.
func stop(m *cluster.Member, signal syscall.Signal) error {
	if !m.Running() {
		return exitedError(m)
	}
	return m.Stop(signal, patience)
}

func exitedError(m *cluster.Member) error {
	return fmt.Errorf("%s has exited; see %s", m.Name, m.LogPath)
}

// restart stops the member with the signal, starts it again and waits until it is ready.
func restart(m *cluster.Member, signal syscall.Signal) error {
	if err := stop(m, signal); err != nil {
		return err
	}
	if err := m.Launch(); err != nil {
		return err
	}
	return awaitReady(m)
}

func metricsURL(m *cluster.Member) string { return fmt.Sprintf("http://%s:%d", m.Host, metricsPort) }

// probe requests a page from the metrics port, as a kubelet does. It returns the status 0 if there is no response in 3 s.
func probe(m *cluster.Member, path string) (status int, body string) {
	client := http.Client{Timeout: 3 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get(metricsURL(m) + path)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, err.Error()
	}
	return response.StatusCode, string(text)
}

// awaitReady waits until /readyz succeeds. Unlike WaitReady, it makes no TLS handshakes, which would keep a processor
// busy during a long recovery.
func awaitReady(m *cluster.Member) error {
	err := harness.Eventually(patience, func() error {
		if status, body := probe(m, "/readyz"); status != http.StatusOK && m.Running() {
			return fmt.Errorf("%s is not ready: %s", m.Name, body)
		}
		return nil
	})
	if !m.Running() {
		return exitedError(m)
	}
	return err
}

// startAll starts all members, waits until they are ready, and makes member 0 the leader.
func (r *run) startAll() error {
	if err := r.Launch(); err != nil {
		return err
	}
	for _, m := range r.Members {
		if err := awaitReady(m); err != nil {
			return err
		}
	}
	return r.MakeLeader(r.Members[0])
}

// within calls `request` with a context that ends after `limit`.
func within(limit time.Duration, request func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return request(ctx)
}

// persist repeats `request` until it succeeds. Each attempt has the usual deadline.
func persist(request func(context.Context) error) error {
	return harness.Eventually(patience, func() error { return within(requestDeadline, request) })
}
