package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"mainstay/tests/harness"
)

const (
	clientPort, peerPort, metricsPort = 2379, 2380, 2381

	// patience limits each wait for the cluster. After a fault of a minute, TCP alone may take a minute to retransmit.
	patience = 2 * time.Minute
)

func memberName(i int) string { return fmt.Sprint("m", i) }

// member is a harness.Member with its own network namespace.
type member struct {
	*harness.Member
	id   uint64
	jobs chan func() // Runs functions on the thread that is in the namespace.
}

type cluster struct {
	members []*member
	network *network
	certs   *harness.Certificates
}

// newCluster creates the hosts and members of a scenario, without starting the members. The logs go to dir. The data
// stays in memory, so that other users of the disk do not disturb the scenario.
func newCluster(s scenario, binary, dir string) (*cluster, error) {
	data := filepath.Join(dir, "data")
	if err := os.Mkdir(data, 0o700); err != nil {
		return nil, err
	}
	// The size is only a limit. It is large so that the members see plenty of free space.
	if err := unix.Mount("tmpfs", data, "tmpfs", 0, "size=32g"); err != nil {
		return nil, missing("the right to mount a tmpfs; run as root with CAP_SYS_ADMIN", err)
	}
	c := &cluster{network: newNetwork(s.mtu)}
	if err := c.network.plug(clientHost); err != nil {
		return nil, err
	}
	var addresses []string
	for i := range s.size {
		addresses = append(addresses, address(i))
	}
	var err error
	if c.certs, err = harness.NewCertificates(filepath.Join(data, "certs"), addresses); err != nil {
		return nil, err
	}
	var initial []*harness.Member
	for i := range s.size {
		m, err := harness.NewMember(binary, dir, memberName(i))
		if err != nil {
			return nil, err
		}
		m.DataDir, m.Scheme, m.Host, m.ClientPort, m.PeerPort = filepath.Join(data, m.Name), "https", address(i), clientPort, peerPort
		m.Flags = slices.Concat(c.certs.Flags(), []string{"--listen-metrics-urls", metricsURL(m)})
		// The scheduler shares the processors between sessions, so a busy member does not starve the network.
		m.CommandPrefix = []string{"setsid"}
		if err := c.addHost(m, s.disk); err != nil {
			return nil, err
		}
		initial = append(initial, m)
	}
	harness.FormCluster(initial...)
	c.network.start()
	return c, nil
}

// addHost starts the thread from which the member is launched. The member inherits that thread's network namespace,
// and its seccomp filter if the disk fault is meant for this member.
func (c *cluster) addHost(process *harness.Member, disk *diskFault) error {
	host, m := len(c.members), &member{Member: process, jobs: make(chan func())}
	c.members = append(c.members, m)
	go func() {
		runtime.LockOSThread()
		for job := range m.jobs {
			job()
		}
	}()
	return m.onHost(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return missing("network namespaces; run as root with CAP_SYS_ADMIN", err)
		}
		if err := c.network.plug(host); err != nil {
			return err
		}
		if disk != nil && disk.member == host {
			return disk.install(m.DataDir)
		}
		return nil
	})
}

func (m *member) onHost(job func() error) error {
	done := make(chan error)
	m.jobs <- func() { done <- job() }
	return <-done
}

func (m *member) launch() error { return m.onHost(m.Launch) }

// stop sends the signal and waits for the member to exit. It fails if the member has exited by itself before.
func (m *member) stop(signal syscall.Signal) error {
	if !m.Running() {
		return m.exitedError()
	}
	return m.Stop(signal, patience)
}

func (m *member) exitedError() error { return fmt.Errorf("%s has exited; see %s", m.Name, m.LogPath) }

// restart stops the member with the signal, starts it again and waits until it is ready.
func (m *member) restart(signal syscall.Signal) error {
	if err := m.stop(signal); err != nil {
		return err
	}
	return m.start()
}

// start launches the member and waits until it is ready.
func (m *member) start() error {
	if err := m.launch(); err != nil {
		return err
	}
	return m.awaitReady()
}

func metricsURL(m *harness.Member) string { return fmt.Sprintf("http://%s:%d", m.Host, metricsPort) }

// probe requests a page from the metrics port, as a kubelet does. It returns the status 0 if there is no response in 3 s.
func (m *member) probe(path string) (status int, body string) {
	client := http.Client{Timeout: 3 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get(metricsURL(m.Member) + path)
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
func (m *member) awaitReady() error {
	err := harness.Eventually(patience, func() error {
		if status, body := m.probe("/readyz"); status != http.StatusOK && m.Running() {
			return fmt.Errorf("%s is not ready: %s", m.Name, body)
		}
		return nil
	})
	if !m.Running() {
		return m.exitedError()
	}
	return err
}

// startAll starts all members, waits until they are ready, and makes member 0 the leader.
func (c *cluster) startAll() error {
	for _, m := range c.members {
		if err := m.launch(); err != nil {
			return err
		}
	}
	for i, m := range c.members {
		if err := m.awaitReady(); err != nil {
			return err
		}
		status, err := c.status(i)
		if err != nil {
			return err
		}
		m.id = status.Header.MemberId
	}
	return c.makeLeader(0)
}

// connect returns a client with the settings of the Kubernetes API server.
func (c *cluster) connect(members []*member) (*clientv3.Client, error) {
	config := clientv3.Config{TLS: c.certs.Client, Logger: zap.NewNop(),
		DialTimeout: dialTimeout, DialKeepAliveTime: 30 * time.Second, DialKeepAliveTimeout: 10 * time.Second}
	for _, m := range members {
		config.Endpoints = append(config.Endpoints, m.ClientURL())
	}
	return clientv3.New(config)
}

// ask calls `request` with a new connection to the member i, and a context that ends after `limit`.
func (c *cluster) ask(i int, limit time.Duration, request func(context.Context, *clientv3.Client) error) error {
	client, err := c.connect(c.members[i : i+1])
	if err != nil {
		return err
	}
	defer client.Close()
	return within(limit, func(ctx context.Context) error { return request(ctx, client) })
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

func (c *cluster) status(i int) (status *clientv3.StatusResponse, err error) {
	err = c.ask(i, patience, func(ctx context.Context, client *clientv3.Client) (err error) {
		status, err = client.Status(ctx, c.members[i].ClientURL())
		return err
	})
	return status, err
}

// leader returns the leader and the term that the last member knows. No scenario stops that member for long.
func (c *cluster) leader() (leader int, term uint64, err error) {
	status, err := c.status(len(c.members) - 1)
	if err != nil {
		return 0, 0, err
	}
	leader = slices.IndexFunc(c.members, func(m *member) bool { return m.id == status.Leader })
	if leader < 0 {
		return 0, 0, errors.New("there is no leader")
	}
	return leader, status.RaftTerm, nil
}

// awaitLeader is like leader, but waits until there is one.
func (c *cluster) awaitLeader() (leader int, term uint64, err error) {
	err = harness.Eventually(patience, func() (err error) {
		leader, term, err = c.leader()
		return err
	})
	return leader, term, err
}

// makeLeader transfers the leadership to the member i, and waits until that has happened.
func (c *cluster) makeLeader(i int) error {
	return harness.Eventually(patience, func() error {
		old, _, err := c.leader()
		if err != nil || old == i {
			return err
		}
		err = c.ask(old, 3*time.Second, func(ctx context.Context, client *clientv3.Client) error {
			_, err := client.MoveLeader(ctx, c.members[i].id)
			return err
		})
		return errors.Join(fmt.Errorf("%s leads instead of %s", memberName(old), memberName(i)), err)
	})
}

// awaitOtherLeader waits until another member than member 0 leads.
func (c *cluster) awaitOtherLeader() error {
	return harness.Eventually(patience, func() error {
		leader, _, err := c.leader()
		if err == nil && leader == 0 {
			time.Sleep(100 * time.Millisecond) // Each attempt costs two TLS handshakes.
			return errors.New("no other member has replaced m0 as the leader")
		}
		return err
	})
}
