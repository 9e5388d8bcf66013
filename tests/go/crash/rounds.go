package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"mainstay/tests/harness"
	"mainstay/tests/harness/cluster"
	"mainstay/tests/history"
)

// pace scales the random durations of the load and the faults in a round.
const pace = 170 * time.Millisecond

// run is one execution of the command.
type run struct {
	*cluster.Cluster
	rng        *rand.Rand
	check      *history.Checker
	clients    []*clientv3.Client         // One for each member.
	live       []*history.Watcher         // One for each client.
	diskShim   bool                       // True if the members preload the library that implements setDisk.
	supervised map[*cluster.Member]bool   // The members that agree restarts when it finds that they have exited.
	recovery   map[string][]time.Duration // For each fault name, the times from a repair until the cluster served again.
}

func (r *run) sleepUpTo(limit time.Duration) { time.Sleep(time.Duration(r.rng.Int63n(int64(limit)))) }

func (r *run) anyOf(members []*cluster.Member) *cluster.Member {
	return members[r.rng.Intn(len(members))]
}

// start starts the cluster, and gives each member a client and a watcher.
func (r *run) start() error {
	if err := r.Launch(); err != nil {
		return err
	}
	if err := r.agree(time.Minute); err != nil {
		return err
	}
	for _, m := range r.Members {
		client, err := r.Connect(m)
		if err != nil {
			return err
		}
		r.clients, r.live = append(r.clients, client), append(r.live, r.check.NewWatcher(2))
	}
	return nil
}

// agree waits until all members have the same hash at the same revision. It restarts supervised members that exited.
func (r *run) agree(limit time.Duration) error {
	return harness.Eventually(limit, func() error {
		for m := range r.supervised {
			if !m.Running() {
				return errors.Join(fmt.Errorf("%s has exited", m.Name), m.Launch())
			}
		}
		var clients []*clientv3.Client
		for _, m := range r.Members {
			client, err := r.Connect(m)
			if err != nil {
				return fmt.Errorf("connecting to %s: %w", m.Name, err)
			}
			defer client.Close()
			clients = append(clients, client)
		}
		return history.CompareHashes(clients, 2*time.Second)
	})
}

// startLoad starts the watchers and eight workers. The returned function stops them and waits for them.
func (r *run) startLoad() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var group sync.WaitGroup
	for i, w := range r.live {
		group.Go(func() {
			for ctx.Err() == nil {
				w.Follow(ctx, r.clients[i])
				time.Sleep(20 * time.Millisecond)
			}
		})
	}
	for range 8 {
		rng := rand.New(rand.NewSource(r.rng.Int63()))
		group.Go(func() { r.work(ctx, rng) })
	}
	return func() { cancel(); group.Wait() }
}

// work sends requests through a random member until ctx is done. After an error it picks a new member.
func (r *run) work(ctx context.Context, rng *rand.Rand) {
	for ctx.Err() == nil {
		l := &history.Load{Client: r.clients[rng.Intn(len(r.clients))], Checker: r.check, LiveNext: r.slowestWatcher}
		turn, cancel := context.WithTimeout(ctx, 3*time.Second)
		l.Run(turn, rng)
		cancel()
		time.Sleep(5 * time.Millisecond)
	}
}

// slowestWatcher returns the lowest revision that a watcher expects next.
func (r *run) slowestWatcher() int64 {
	low := r.live[0].Next()
	for _, w := range r.live {
		low = min(low, w.Next())
	}
	return low
}

// awaitWrite tries the members in turn until a new write succeeds.
func (r *run) awaitWrite() error {
	attempt := 0
	return harness.Eventually(30*time.Second, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
		defer cancel()
		attempt++
		l := &history.Load{Client: r.clients[attempt%len(r.clients)], Checker: r.check}
		return l.Put(ctx, r.rng, 0)
	})
}

// verify checks what the clients and watchers saw against the history of a random member. The load must have stopped.
func (r *run) verify() error {
	if err := r.check.Verify(r.clients[r.rng.Intn(len(r.clients))]); err != nil {
		return err
	}
	for _, w := range r.live {
		w.Compare()
	}
	if len(r.check.Failures()) > 0 {
		return errors.New("the history is inconsistent")
	}
	return nil
}

// killRound kills the only member under load, restarts it and verifies its data. The load stops before the restart, so
// the checker can demand that a write which is absent then never appears later.
func (r *run) killRound() (err error) {
	stopLoad := r.startLoad()
	time.Sleep(20 * time.Millisecond) // Even the shortest round has some requests.
	r.sleepUpTo(2 * pace)
	r.Kill()
	time.Sleep(20 * time.Millisecond) // Wait for the responses that the server sent just before the kill.
	stopLoad()
	// Replace the client, because it would back off for a second after a refused connection.
	r.clients[0].Close()
	began := time.Now()
	if err := harness.Start(time.Minute, r.Members[0].Member); err != nil {
		return err
	}
	r.recovery["kill"] = append(r.recovery["kill"], time.Since(began))
	if r.clients[0], err = r.Connect(r.Members[0]); err != nil {
		return err
	}
	return r.verify()
}

// faultRound injects a fault under load, repairs it, and verifies the data of all members.
func (r *run) faultRound(f fault) error {
	victim, _, err := r.chooseVictim()
	if err != nil {
		return err
	}
	stopLoad := r.startLoad()
	defer stopLoad()
	r.sleepUpTo(pace)
	repair, err := f.inject(r, victim)
	if err != nil {
		return err
	}
	r.sleepUpTo(4 * pace)
	if err := repair(); err != nil {
		return err
	}
	began := time.Now()
	if err := r.awaitWrite(); err != nil {
		return fmt.Errorf("writing after the end of the fault: %w", err)
	}
	r.recovery[f.name] = append(r.recovery[f.name], time.Since(began))
	stopLoad()
	if err := r.agree(30 * time.Second); err != nil {
		return fmt.Errorf("the members do not agree: %w", err)
	}
	return r.verify()
}

// injectFaults runs the rounds. A single member is always killed. A cluster meets each fault once, and then random ones.
func (r *run) injectFaults(rounds int) (err error) {
	possible := r.possibleFaults()
	for round := 1; round <= rounds; round++ {
		f := possible[r.rng.Intn(len(possible))]
		if round <= len(possible) {
			f = possible[round-1]
		}
		if r.Size == 1 {
			f, err = kill, r.killRound()
		} else {
			err = r.faultRound(f)
		}
		if err != nil {
			return fmt.Errorf("round %d, %s: %w", round, f.name, err)
		}
		if round%25 == 0 || round == rounds {
			acked, replayed := r.check.Counts()
			fmt.Printf("%d rounds: %d writes acknowledged, %d revisions replayed\n", round, acked, replayed)
		}
	}
	if acked, _ := r.check.Counts(); acked == 0 {
		return errors.New("no write was acknowledged, so the faults proved nothing")
	}
	return nil
}

// report prints how soon the cluster recovered from each kind of fault, and the checker's first failures.
func (r *run) report() {
	for _, name := range slices.Sorted(maps.Keys(r.recovery)) {
		times := slices.Sorted(slices.Values(r.recovery[name]))
		fmt.Printf("%-12s %4d times, recovered after p50 %.2f s, max %.2f s\n", name, len(times),
			times[len(times)/2].Seconds(), slices.Max(times).Seconds())
	}
	failures := r.check.Failures()
	for _, failure := range failures[:min(20, len(failures))] {
		fmt.Println("FAILED:", failure)
	}
}
