package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"mainstay/tests/history"
)

// fault describes one kind of failure. The test injects a fault under load and repairs it after a
// while.
type fault struct {
	name       string
	namespaces bool // True if the fault needs network namespaces (the -namespaces flag).
	secure     bool // True if the fault needs TLS (the -tls flag).
	disk       bool // True if the fault needs the preloaded library that simulates slow and full disks.
	// inject starts the fault and returns the function that repairs it.
	inject func(c *cluster, victim *member, rng *rand.Rand) (repair func() error, err error)
}

func (c *cluster) others(than *member) []*member {
	var out []*member
	for _, m := range c.members {
		if m != than {
			out = append(out, m)
		}
	}
	return out
}

func stopWith(signal syscall.Signal) func(*cluster, *member, *rand.Rand) (func() error, error) {
	return func(c *cluster, victim *member, _ *rand.Rand) (func() error, error) {
		return func() error { return c.start(victim) }, victim.Stop(signal, time.Minute)
	}
}

func cut(oneWay bool) func(*cluster, *member, *rand.Rand) (func() error, error) {
	return func(c *cluster, victim *member, rng *rand.Rand) (func() error, error) {
		others := c.others(victim)
		if rng.Intn(3) == 0 {
			// Sometimes cut the victim off from only one peer. The victim and that peer can then still reach
			// all other members.
			others = others[:1]
		}
		return victim.heal, victim.drop(others, oneWay)
	}
}

// badLink applies an nftables rule, such as random loss or a rate limit, to all of the victim's peer traffic.
func badLink(rule string) func(*cluster, *member, *rand.Rand) (func() error, error) {
	return func(c *cluster, victim *member, _ *rand.Rand) (func() error, error) {
		return victim.heal, victim.filter(c.others(victim), false, rule)
	}
}

var faults = []fault{
	{name: "kill", inject: stopWith(syscall.SIGKILL)},
	{name: "stop", inject: stopWith(syscall.SIGTERM)},
	{name: "pause", inject: func(_ *cluster, victim *member, _ *rand.Rand) (func() error, error) {
		victim.Pause()
		return func() error { victim.Resume(); return nil }, nil
	}},
	{name: "crash-all", inject: func(c *cluster, _ *member, _ *rand.Rand) (func() error, error) {
		for _, m := range c.members {
			m.Kill()
		}
		return c.startAll, nil
	}},
	{name: "replace", inject: func(c *cluster, victim *member, _ *rand.Rand) (func() error, error) {
		return func() error { return nil }, c.replace(victim)
	}},
	{name: "partition", namespaces: true, inject: cut(false)},
	{name: "one-way", namespaces: true, inject: cut(true)},
	{name: "lossy-link", namespaces: true, inject: badLink("numgen random mod 100 < 15 drop")},
	{name: "slow-link", namespaces: true, inject: badLink("limit rate over 200 kbytes/second burst 20 kbytes drop")},
	{name: "slow-disk", disk: true, inject: slowDisk},
	{name: "full-disk", disk: true, inject: fullDisk},
	{name: "certificates", secure: true, inject: func(c *cluster, _ *member, _ *rand.Rand) (func() error, error) {
		return func() error { return nil }, c.certs.Renew()
	}},
}

type clusterProgram struct {
	c        *cluster
	check    *history.Checker
	live     []*history.Watcher
	clients  []*clientv3.Client
	rng      *rand.Rand
	roundMs  int
	recovery map[string][]time.Duration // For each fault name, the times from a repair to the first successful write.
}

// worker sends requests through a random member until ctx is done. After an error it picks a new
// member.
func (p *clusterProgram) worker(ctx context.Context, rng *rand.Rand) {
	for ctx.Err() == nil {
		l := &history.Load{Client: p.clients[rng.Intn(len(p.clients))], Checker: p.check, LiveNext: p.slowestWatcher}
		session, cancel := context.WithTimeout(ctx, 3*time.Second)
		l.Run(session, rng)
		cancel()
		select {
		case <-ctx.Done():
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// slowestWatcher returns the lowest revision that a watcher expects next.
func (p *clusterProgram) slowestWatcher() int64 {
	low := p.live[0].Next()
	for _, w := range p.live {
		low = min(low, w.Next())
	}
	return low
}

func (p *clusterProgram) follow(ctx context.Context, i int) {
	for ctx.Err() == nil {
		p.live[i].Follow(ctx, p.clients[i])
		select {
		case <-ctx.Done():
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// firstWrite returns how long it takes until a new write succeeds.
func (p *clusterProgram) firstWrite(ctx context.Context) (time.Duration, error) {
	began := time.Now()
	for i := 0; ctx.Err() == nil; i++ {
		try, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		l := &history.Load{Client: p.clients[i%len(p.clients)], Checker: p.check}
		err := l.Put(try, p.rng, 0)
		cancel()
		if err == nil {
			return time.Since(began), nil
		}
	}
	return 0, errors.New("no write succeeds")
}

func (p *clusterProgram) round(f fault) error {
	victim := p.c.members[p.rng.Intn(len(p.c.members))]
	if leader := p.c.leader(); leader != nil && p.rng.Intn(2) == 0 {
		victim = leader
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var group sync.WaitGroup
	spawn := func(f func()) {
		group.Add(1)
		go func() { defer group.Done(); f() }()
	}
	for i := range p.live {
		spawn(func() { p.follow(ctx, i) })
	}
	for i := 0; i < 8; i++ {
		rng := rand.New(rand.NewSource(p.rng.Int63()))
		spawn(func() { p.worker(ctx, rng) })
	}
	time.Sleep(time.Duration(p.rng.Intn(p.roundMs)) * time.Millisecond)
	repair, err := f.inject(p.c, victim, p.rng)
	if err != nil {
		return err
	}
	time.Sleep(time.Duration(p.rng.Intn(4*p.roundMs)) * time.Millisecond)
	if err := repair(); err != nil {
		return err
	}
	limit, done := context.WithTimeout(context.Background(), 30*time.Second)
	defer done()
	took, err := p.firstWrite(limit)
	if err != nil {
		return fmt.Errorf("30 s after the end of the fault: %w", err)
	}
	p.recovery[f.name] = append(p.recovery[f.name], took)
	cancel()
	group.Wait()
	if err := p.c.agree(30 * time.Second); err != nil {
		return err
	}
	if err := p.check.Verify(p.clients[p.rng.Intn(len(p.clients))]); err != nil {
		return err
	}
	for _, w := range p.live {
		w.Compare()
	}
	if len(p.check.Failures()) > 0 {
		return errors.New("the history is inconsistent")
	}
	return nil
}

// withLoad starts the cluster and connects a client and a watcher to each member. It then calls `inject`, which runs the
// rounds, and prints how soon writes resumed after each kind of fault.
func withLoad(c *cluster, seed int64, roundMs int, inject func(p *clusterProgram) error) error {
	p := &clusterProgram{c: c, check: history.NewChecker(true), rng: rand.New(rand.NewSource(seed)), roundMs: roundMs,
		recovery: map[string][]time.Duration{}}
	if err := c.startAll(); err != nil {
		return err
	}
	for _, m := range c.members {
		cl, err := c.client(m)
		if err != nil {
			return err
		}
		defer cl.Close()
		p.clients = append(p.clients, cl)
		p.live = append(p.live, p.check.NewWatcher(2))
	}
	if err := c.agree(60 * time.Second); err != nil {
		return err
	}
	if err := inject(p); err != nil {
		failures := p.check.Failures()
		for _, failure := range failures[:min(20, len(failures))] {
			fmt.Println("FAILED:", failure)
		}
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(p.recovery)) {
		fmt.Printf("%-12s %4d times, writes resumed after %s\n", name, len(p.recovery[name]), spread(p.recovery[name]))
	}
	return nil
}

// possibleFaults returns the faults that the cluster supports. `names` is empty, or selects faults in a list with commas.
func (c *cluster) possibleFaults(names string) []fault {
	var chosen []fault
	for _, f := range faults {
		possible := (!f.namespaces || c.bridge != "") && (!f.secure || c.certs != nil) && (!f.disk || c.diskShim != "")
		if possible && (names == "" || slices.Contains(strings.Split(names, ","), f.name)) {
			chosen = append(chosen, f)
		}
	}
	return chosen
}

// runCluster injects `rounds` faults, one at a time, in an order that the seed determines.
func runCluster(c *cluster, names string, rounds int, seed int64, roundMs int) error {
	chosen := c.possibleFaults(names)
	if len(chosen) == 0 {
		return errors.New("no such fault, or it needs -namespaces or -tls")
	}
	return withLoad(c, seed, roundMs, func(p *clusterProgram) error {
		for round := 1; round <= rounds; round++ {
			f := chosen[p.rng.Intn(len(chosen))]
			if err := p.round(f); err != nil {
				return fmt.Errorf("round %d, %s: %w", round, f.name, err)
			}
			if round%25 == 0 || round == rounds {
				acked, replayed := p.check.Counts()
				fmt.Printf("%d rounds: %d writes acknowledged, %d revisions replayed\n", round, acked, replayed)
			}
		}
		return nil
	})
}

// runHold runs a cluster for external clients, and writes its endpoints to `file`. At intervals of
// `every`, it injects a fault into one member and prints a line. After the duration `span`, it
// prints "quiet" and keeps the cluster running until standard input is closed.
func runHold(c *cluster, file string, span, every time.Duration, seed int64) error {
	if err := c.startAll(); err != nil {
		return err
	}
	if err := c.agree(60 * time.Second); err != nil {
		return err
	}
	where := map[string]string{}
	var endpoints []string
	for _, m := range c.members {
		endpoints = append(endpoints, m.ClientURL())
	}
	where["endpoints"] = strings.Join(endpoints, ",")
	if c.certs != nil {
		for _, name := range []string{"ca", "cert", "key"} {
			where[name] = c.certs.Path(name)
		}
	}
	text, err := json.Marshal(where)
	if err != nil {
		return err
	}
	if err := os.WriteFile(file+".new", text, 0600); err != nil {
		return err
	}
	if err := os.Rename(file+".new", file); err != nil {
		return err
	}
	ended := make(chan struct{})
	go func() { _, _ = io.Copy(io.Discard, os.Stdin); close(ended) }()
	rng := rand.New(rand.NewSource(seed))
	one := []string{"kill", "stop", "pause", "partition", "one-way", "lossy-link", "slow-link", "slow-disk", "replace"}
	for end := time.Now().Add(span); time.Now().Before(end); {
		select {
		case <-ended:
			return nil
		case <-time.After(every):
		}
		name := one[rng.Intn(len(one))]
		for _, f := range faults {
			if f.name != name || (f.namespaces && c.bridge == "") || (f.disk && c.diskShim == "") {
				continue
			}
			victim, role := c.members[rng.Intn(len(c.members))], "member"
			if leader := c.leader(); leader != nil && (rng.Intn(2) == 0 || victim == leader) {
				victim, role = leader, "leader"
			}
			fmt.Printf("%.3f %s %s %s\n", float64(time.Now().UnixMicro())/1e6, name, role, victim.Name)
			repair, err := f.inject(c, victim, rng)
			if err == nil {
				time.Sleep(time.Duration(1+rng.Intn(8)) * time.Second)
				err = repair()
			}
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			if err := c.agree(60 * time.Second); err != nil {
				return err
			}
		}
	}
	fmt.Println("quiet")
	<-ended
	return nil
}
