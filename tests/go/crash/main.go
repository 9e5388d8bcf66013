// Command crash kills a server with SIGKILL at random moments under load. After each restart it replays every
// revision and checks that:
//
//   - each acknowledged write is present with its values, versions and revisions;
//   - each unacknowledged write is either present exactly once and complete, or absent;
//   - the history contains nothing else, and every read agrees with it;
//   - lease grants and revocations are durable;
//   - a watcher that runs through all restarts misses and repeats no event.
//
// Usage:
//
//	crash -server BINARY [-rounds 500] [-seed 1] [-round-ms 170] [-dir DIR]
//
// The server can be Mainstay or etcd 3.7. With -members above 1, the command injects the faults of faults.go into a
// cluster. After a failure, it keeps the data and logs and prints the command that repeats the run.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand"
	"os"
	"os/exec"
	"sort"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"mainstay/tests/harness"
	"mainstay/tests/history"
)

type program struct {
	s        *harness.Member
	check    *history.Checker
	live     *history.Watcher
	rng      *rand.Rand
	roundMs  int
	restarts []time.Duration
}

// round starts the server and verifies its data. Unless this is the last round, it then runs the load and kills the
// server.
func (p *program) round(last bool) error {
	began := time.Now()
	// Wait before dialing, because the client would back off for a second after a refused connection.
	if err := harness.Start(time.Minute, p.s); err != nil {
		return err
	}
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{p.s.ClientAddr()},
		DialTimeout: 30 * time.Second, Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	defer c.Close()
	p.restarts = append(p.restarts, time.Since(began))
	if err := p.check.Verify(c); err != nil {
		return err
	}
	p.live.Compare()
	if len(p.check.Failures()) > 0 {
		return errors.New("the history is inconsistent")
	}
	if last {
		return nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var group sync.WaitGroup
	spawn := func(f func()) {
		group.Add(1)
		go func() { defer group.Done(); f() }()
	}
	spawn(func() { p.live.Follow(ctx, c) })
	l := &history.Load{Client: c, Checker: p.check, LiveNext: p.live.Next}
	for i := 0; i < 8; i++ {
		rng := rand.New(rand.NewSource(p.rng.Int63()))
		spawn(func() { l.Run(ctx, rng) })
	}
	time.Sleep(time.Duration(20+p.rng.Intn(2*p.roundMs)) * time.Millisecond)
	p.s.Kill()
	// Wait for the responses that the server sent just before the kill.
	time.Sleep(20 * time.Millisecond)
	cancel()
	group.Wait()
	return nil
}

func spread(times []time.Duration) string {
	sorted := append([]time.Duration(nil), times...)
	sort.Slice(sorted, func(i, j int) bool { return sorted[i] < sorted[j] })
	return fmt.Sprintf("p50 %.2f s, max %.2f s", sorted[len(sorted)/2].Seconds(), sorted[len(sorted)-1].Seconds())
}

func run() error {
	binary := flag.String("server", "", "the server binary")
	rounds := flag.Int("rounds", 500, "number of kills or faults")
	seed := flag.Int64("seed", 1, "seed of the random generator")
	roundMs := flag.Int("round-ms", 170, "mean duration of the load before a kill, in milliseconds")
	dir := flag.String("dir", "", "working directory (a temporary one by default)")
	members := flag.Int("members", 1, "number of members; with more than one, see faults.go")
	names := flag.String("faults", "", "inject only these faults, separated by commas")
	namespaces := flag.Bool("namespaces", false, "run each member in its own network namespace (needs root)")
	secure := flag.Bool("tls", false, "use mutual TLS between members and with clients")
	hold := flag.String("hold", "", "run a cluster for external clients, and write its endpoints to this file")
	span := flag.Duration("for", 30*time.Minute, "with -hold: how long to inject faults")
	every := flag.Duration("every", 10*time.Second, "with -hold: time between faults")
	other := flag.String("other", "", "run this binary on every second member, to mix Mainstay with etcd or with another release")
	mixed := flag.Int64("mixed", 0, "replace -other by -server and back during this many operations; see mixed.go")
	short := flag.Bool("short", false, "with -mixed: use a light load, and do not change back")
	upgrade := flag.Bool("upgrade", false, "upgrade from -other to -server, with -rounds faults after each member")
	extra := flag.String("flags", "", "additional flags for every member, separated by spaces")
	flag.Parse()
	if *dir == "" {
		made, err := os.MkdirTemp("", "crash")
		if err != nil {
			return err
		}
		*dir = made
	}
	if err := os.MkdirAll(*dir, 0700); err != nil {
		return err
	}
	if _, err := exec.LookPath(*binary); err != nil {
		return err
	}
	if *members > 1 {
		c, err := newCluster(*binary, *dir, *members, *namespaces, *secure)
		defer c.close()
		if err != nil {
			return err
		}
		c.extra = strings.Fields(*extra)
		if _, err := exec.LookPath("cc"); err == nil && *other == "" {
			if err := c.buildDiskShim(); err != nil {
				return err
			}
		}
		for i, m := range c.members {
			if i%2 == 1 && *other != "" {
				m.Binary = *other
			}
		}
		fmt.Printf("%d members, seed %d, %s\n", *members, *seed, *binary)
		if *hold != "" {
			err = runHold(c, *hold, *span, *every, *seed)
		} else if *mixed > 0 {
			err = runMixed(c, *other, *binary, *mixed, *seed, *short)
		} else if *upgrade {
			err = runUpgrade(c, *other, *binary, *rounds, *seed, *roundMs)
		} else {
			err = runCluster(c, *names, *rounds, *seed, *roundMs)
		}
		if err != nil {
			return fmt.Errorf("%w\nkept: %s (data, logs)", err, *dir)
		}
		c.close()
		return os.RemoveAll(*dir)
	}
	server, err := harness.NewMember(*binary, *dir, "crash")
	if err != nil {
		return err
	}
	defer server.Kill()
	server.Flags = []string{"--snapshot-count", "500", "--log-level", "warn"}
	p := &program{s: server, check: history.NewChecker(false), rng: rand.New(rand.NewSource(*seed)), roundMs: *roundMs}
	p.live = p.check.NewWatcher(2)
	fmt.Printf("seed %d, %s\n", *seed, *binary)
	for round := 1; round <= *rounds+1; round++ {
		if err := p.round(round > *rounds); err != nil {
			for i, failure := range p.check.Failures() {
				if i < 20 {
					fmt.Println("FAILED:", failure)
				}
			}
			return fmt.Errorf("round %d: %w\nkept: %s (data, log)\nagain: %s", round, err, *dir, strings.Join(os.Args, " "))
		}
		if round%50 == 0 {
			acked, replayed := p.check.Counts()
			fmt.Printf("%d kills: %d writes acknowledged, %d revisions replayed; ready after %s\n", round, acked,
				replayed, spread(p.restarts[max(0, len(p.restarts)-50):]))
		}
	}
	acked, replayed := p.check.Counts()
	if acked == 0 {
		return errors.New("no write was acknowledged, so the kills proved nothing")
	}
	fmt.Printf("%d kills passed: %d writes acknowledged, %d revisions replayed\n", *rounds, acked, replayed)
	n := min(50, len(p.restarts))
	fmt.Printf("ready after a restart: first %d: %s; last %d: %s\n", n, spread(p.restarts[:n]), n, spread(p.restarts[len(p.restarts)-n:]))
	p.s.Kill()
	return os.RemoveAll(*dir)
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "crash:", err)
		os.Exit(1)
	}
}
