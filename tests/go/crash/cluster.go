package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"mainstay/tests/harness"
	"mainstay/tests/history"
)

// member is a harness.Member plus the state that fault injection needs.
type member struct {
	*harness.Member
	namespace  string // The member's network namespace. Empty if it uses the machine's network.
	cut        bool   // True while an nftables filter disturbs the member's peer traffic.
	supervised bool   // If true, cluster.agree restarts the member when it finds that the member has exited.
}

// cluster is a set of members and the facilities that inject faults into them.
type cluster struct {
	dir      string
	members  []*member
	certs    *harness.Certificates // nil means plaintext.
	bridge   string                // The bridge that connects the network namespaces. Empty if there are none.
	extra    []string              // Flags for every member.
	diskShim string                // The preloaded library that implements setDisk. Empty if there is none.
}

func command(name string, args ...string) error {
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, out)
	}
	return nil
}

// newCluster creates the members without starting them. With `namespaces`, it also creates a bridge and gives each
// member a network namespace on it. With `secure`, it creates certificates for mutual TLS.
func newCluster(binary, dir string, size int, namespaces, secure bool) (*cluster, error) {
	c := &cluster{dir: dir}
	var ips []string
	if namespaces {
		c.bridge = fmt.Sprintf("ms%d", os.Getpid()%100000)
		subnet := fmt.Sprintf("10.231.%d", os.Getpid()%250)
		for _, args := range [][]string{{"link", "add", c.bridge, "type", "bridge"}, {"addr", "add", subnet + ".1/24", "dev", c.bridge},
			{"link", "set", c.bridge, "up"}} {
			if err := command("ip", args...); err != nil {
				return c, err
			}
		}
		for i := 0; i < size; i++ {
			ips = append(ips, fmt.Sprintf("%s.%d", subnet, 10+i))
		}
	}
	for i := 0; i < size; i++ {
		m, err := c.newMember(fmt.Sprintf("m%d", i+1), binary)
		if err != nil {
			return c, err
		}
		c.members = append(c.members, m)
		if namespaces {
			m.Host, m.ClientPort, m.PeerPort = ips[i], 2379, 2380
			if err := c.addNamespace(m, i); err != nil {
				return c, err
			}
		}
	}
	if secure {
		hosts := append([]string{"127.0.0.1", "localhost"}, ips...)
		var err error
		if c.certs, err = harness.NewCertificates(filepath.Join(dir, "certs"), hosts); err != nil {
			return c, err
		}
	}
	var initial []*harness.Member
	for _, m := range c.members {
		if secure {
			m.Scheme = "https"
		}
		initial = append(initial, m.Member)
	}
	harness.FormCluster(initial...)
	return c, nil
}

// newMember creates a member without adding it to the cluster.
func (c *cluster) newMember(name, binary string) (*member, error) {
	m, err := harness.NewMember(binary, c.dir, name)
	if c.certs != nil {
		m.Scheme = "https"
	}
	return &member{Member: m}, err
}

func (c *cluster) addNamespace(m *member, i int) error {
	m.namespace = fmt.Sprintf("%s-%d", c.bridge, i)
	m.CommandPrefix = []string{"ip", "netns", "exec", m.namespace}
	outside, inside := fmt.Sprintf("%s.%d", c.bridge, i), "eth0"
	for _, args := range [][]string{
		{"netns", "add", m.namespace},
		{"link", "add", outside, "type", "veth", "peer", "name", inside, "netns", m.namespace},
		{"link", "set", outside, "master", c.bridge, "up"},
		{"-n", m.namespace, "link", "set", "lo", "up"},
		{"-n", m.namespace, "addr", "add", m.Host + "/24", "dev", inside},
		{"-n", m.namespace, "link", "set", inside, "up"},
	} {
		if err := command("ip", args...); err != nil {
			return err
		}
	}
	return nil
}

// start launches the member with the cluster's flags and a healthy disk. It does not wait.
func (c *cluster) start(m *member) error {
	m.Flags = []string{"--log-level", "info"}
	if c.certs != nil {
		m.Flags = append(m.Flags, c.certs.Flags()...)
	}
	m.Flags = append(m.Flags, c.extra...)
	if c.diskShim != "" {
		if err := m.setDisk(0, false); err != nil {
			return err
		}
		m.Env = []string{"LD_PRELOAD=" + c.diskShim, "DISK_FAULTS=" + m.diskFaults()}
	}
	return m.Launch()
}

func (c *cluster) startAll() error {
	for _, m := range c.members {
		if err := c.start(m); err != nil {
			return err
		}
	}
	return nil
}

// drop discards the packets that m receives from `others` and, unless `oneWay`, those that it sends to them.
// Clients can still reach m.
func (m *member) drop(others []*member, oneWay bool) error { return m.filter(others, oneWay, "drop") }

func (m *member) filter(others []*member, oneWay bool, rule string) error {
	rules := "table inet faults {\n chain in { type filter hook input priority 0; policy accept;\n"
	for _, other := range others {
		rules += fmt.Sprintf("  ip saddr %s %s\n", other.Host, rule)
	}
	rules += " }\n chain out { type filter hook output priority 0; policy accept;\n"
	for _, other := range others {
		if !oneWay {
			rules += fmt.Sprintf("  ip daddr %s %s\n", other.Host, rule)
		}
	}
	rules += " }\n}\n"
	nft := exec.Command("ip", "netns", "exec", m.namespace, "nft", "-f", "-")
	nft.Stdin = strings.NewReader(rules)
	if out, err := nft.CombinedOutput(); err != nil {
		return fmt.Errorf("nft: %w: %s", err, out)
	}
	m.cut = true
	return nil
}

func (m *member) heal() error {
	if !m.cut {
		return nil
	}
	m.cut = false
	return command("ip", "netns", "exec", m.namespace, "nft", "delete", "table", "inet", "faults")
}

func (c *cluster) close() {
	for _, m := range c.members {
		m.Kill()
		if m.namespace != "" {
			_ = command("ip", "netns", "del", m.namespace)
		}
	}
	if c.bridge != "" {
		_ = command("ip", "link", "del", c.bridge)
	}
}

func (c *cluster) client(members ...*member) (*clientv3.Client, error) {
	config := clientv3.Config{DialTimeout: 2 * time.Second, Logger: zap.NewNop(), DialKeepAliveTime: time.Second,
		DialKeepAliveTimeout: time.Second}
	for _, m := range members {
		config.Endpoints = append(config.Endpoints, m.ClientURL())
	}
	if c.certs != nil {
		config.TLS = c.certs.Client
	}
	return clientv3.New(config)
}

// replace removes a member from the cluster and adds a new one with an empty data directory in its place. The new
// member joins as a learner and is promoted when it has caught up.
func (c *cluster) replace(m *member) error {
	cl, err := c.client(c.others(m)...)
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 60*time.Second)
	defer cancel()
	list, err := cl.MemberList(ctx)
	if err != nil {
		return fmt.Errorf("member list: %w", err)
	}
	again := func(what string, do func() error) error {
		// Retry until the deadline, because the cluster rejects membership changes until its members have
		// been connected for a while.
		deadline, _ := ctx.Deadline()
		return wrap(what, harness.Eventually(time.Until(deadline), do))
	}
	for _, old := range list.Members {
		if old.Name == m.Name {
			if err := again("member remove", func() error { _, err := cl.MemberRemove(ctx, old.ID); return err }); err != nil {
				return err
			}
		}
	}
	m.Kill()
	if err := os.RemoveAll(m.DataDir); err != nil {
		return err
	}
	// The removed member may have been the leader. etcd would forward the addition to it, and then wait
	// for a response until the deadline. A linearizable read shows that a member knows a live leader.
	for _, other := range c.others(m) {
		one, err := c.client(other)
		if err != nil {
			return err
		}
		err = again("read before member add", func() error { _, err := one.Get(ctx, "leader"); return err })
		one.Close()
		if err != nil {
			return err
		}
	}
	var id uint64
	err = again("member add", func() error {
		r, err := cl.MemberAddAsLearner(ctx, []string{m.PeerURL()})
		if err == nil {
			id = r.Member.ID
		}
		return err
	})
	if err != nil {
		return err
	}
	m.Joins = true
	if err := c.start(m); err != nil {
		return err
	}
	return again("member promote", func() error { _, err := cl.MemberPromote(ctx, id); return err })
}

func wrap(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", what, err)
}

// leader returns the member that a majority reports as the leader, or nil.
func (c *cluster) leader() *member {
	ids := map[uint64]*member{}
	votes := map[uint64]int{}
	for _, m := range c.members {
		if !m.Running() || m.Paused() {
			continue
		}
		cl, err := c.client(m)
		if err != nil {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		if r, err := cl.Status(ctx, m.ClientURL()); err == nil {
			ids[r.Header.MemberId] = m
			votes[r.Leader]++
		}
		cancel()
		cl.Close()
	}
	for id, n := range votes {
		if n > len(c.members)/2 {
			return ids[id]
		}
	}
	return nil
}

// agree waits until all members have the same hash at the same revision. It restarts supervised members that exited.
func (c *cluster) agree(limit time.Duration) error {
	return wrap("the members do not agree", harness.Eventually(limit, func() error {
		var restartErrs []error
		for _, m := range c.members {
			if m.supervised && !m.Running() {
				restartErrs = append(restartErrs, c.start(m))
			}
		}
		if err := errors.Join(restartErrs...); err != nil {
			return err
		}
		var clients []*clientv3.Client
		for _, m := range c.members {
			cl, err := c.client(m)
			if err != nil {
				return wrap(m.Name, err)
			}
			defer cl.Close()
			clients = append(clients, cl)
		}
		return history.CompareHashes(clients, 2*time.Second)
	}))
}
