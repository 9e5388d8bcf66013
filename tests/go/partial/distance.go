package main

// The measurements of what distance between members costs. They have no steady load, watches or leases.

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"mainstay/tests/history"
)

// measurement is one figure that a scenario reports.
type measurement struct {
	Name  string  `json:"name"`
	Value float64 `json:"value"`
}

func (r *run) measured(value float64, format string, args ...any) {
	r.result.Measurements = append(r.result.Measurements, measurement{fmt.Sprintf(format, args...), value})
}

func milliseconds(d time.Duration) float64 { return 1000 * d.Seconds() }

func (r *run) setRoundTrip(roundTrip time.Duration) {
	r.network.setFault(&networkFault{delay: func(packet) time.Duration { return roundTrip / 2 }})
}

// timeCalls lets several callers repeat a request for the time `span`, each with random pauses of up to `pause`.
// It returns the latencies of the successful requests, and the number of the others.
func (r *run) timeCalls(callers int, span, pause time.Duration, call func(ctx context.Context, caller int) error) ([]time.Duration, int) {
	latencies, failed := make([][]time.Duration, callers), atomic.Int64{}
	end := time.Now().Add(span)
	var running sync.WaitGroup
	for caller := range callers {
		running.Go(func() {
			for time.Now().Before(end) {
				time.Sleep(rand.N(pause + 1))
				start := time.Now()
				if err := within(requestDeadline, func(ctx context.Context) error { return call(ctx, caller) }); err != nil {
					r.note("a measured request", err)
					failed.Add(1)
				} else {
					latencies[caller] = append(latencies[caller], time.Since(start))
				}
			}
		})
	}
	running.Wait()
	return slices.Concat(latencies...), int(failed.Load())
}

// measureLatency measures, on the leader and on a follower, the median latencies for 1 and 16 callers, and the
// throughput of 256 writers.
func measureLatency(r *run, roundTrip time.Duration) error {
	r.setRoundTrip(roundTrip)
	key := func(caller int) string { return fmt.Sprint(history.Prefix, "caller/", caller) }
	failures := 0
	for i, role := range []string{"leader", "follower"} {
		calls := map[string]func(context.Context, int) error{
			"write": func(ctx context.Context, caller int) error {
				_, err := r.check.Put(ctx, r.clients[i], key(caller), noise(1000), 0)
				return err
			},
			"read": func(ctx context.Context, _ int) error {
				_, err := r.check.Get(ctx, r.clients[i], key(0))
				return err
			},
		}
		for _, kind := range []string{"write", "read"} {
			for _, callers := range []int{1, 16} {
				latencies, failed := r.timeCalls(callers, time.Second+20*roundTrip, 2*roundTrip+20*time.Millisecond, calls[kind])
				r.measured(milliseconds(quantile(latencies, 0.5)), "%s, %d at once: median %s in ms", role, callers, kind)
				failures += failed
			}
		}
		start := time.Now()
		latencies, failed := r.timeCalls(256, 2*time.Second+50*roundTrip, 0, calls["write"])
		r.measured(float64(len(latencies))/time.Since(start).Seconds(), "%s, 256 at once: writes per second", role)
		r.measured(milliseconds(quantile(latencies, 0.5)), "%s, 256 at once: median write in ms", role)
		r.measured(milliseconds(quantile(latencies, 0.99)), "%s, 256 at once: p99 write in ms", role)
		failures += failed
	}
	r.measured(float64(failures), "failed requests")
	return nil
}

// measureCatchUp measures how long a follower that has missed 80 MB needs to become ready.
func measureCatchUp(r *run, roundTrip time.Duration) error {
	follower := r.members[1]
	if err := follower.stop(syscall.SIGTERM); err != nil {
		return err
	}
	if err := r.writeOldKeys(40000); err != nil {
		return err
	}
	time.Sleep(3 * time.Second) // The leader's background work on these writes is not part of the measurement.
	r.setRoundTrip(roundTrip)
	start := time.Now()
	if err := follower.start(); err != nil {
		return err
	}
	r.measured(time.Since(start).Seconds(), "seconds until a follower that missed 80 MB is ready")
	r.result.Effects.Restarts++
	if !strings.Contains(follower.Log(), `"applying snapshot"`) {
		return errors.New("the fault had no effect: the follower caught up without a snapshot")
	}
	return nil
}

// countFarElections restarts the leader of an idle cluster, and counts how often a distant member leads afterwards.
func countFarElections(r *run) error {
	const rounds = 6
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		won := 0
		for round := range rounds {
			far := 1 + 2*round/rounds
			leader, err := r.electWithFarMember(far, signal)
			if err != nil {
				return err
			}
			if leader == far {
				won++
			}
		}
		r.measured(float64(won), "elections of %d that the far member won after the leader was %s", rounds, signal)
	}
	return nil
}

// electWithFarMember makes member 0 the leader, stops it, restarts it after the election, and returns who then leads.
func (r *run) electWithFarMember(far int, signal syscall.Signal) (int, error) {
	fault := farAway(far)
	r.network.setFault(&fault)
	if err := r.makeLeader(0); err != nil {
		return 0, err
	}
	time.Sleep(time.Second) // Every member exchanges some heartbeats with the new leader.
	if err := r.members[0].stop(signal); err != nil {
		return 0, err
	}
	if err := r.awaitOtherLeader(); err != nil {
		return 0, err
	}
	r.result.Effects.LeaderChanges++
	if err := r.members[0].start(); err != nil {
		return 0, err
	}
	leader, _, err := r.awaitLeader()
	return leader, err
}
