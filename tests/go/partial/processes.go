package main

// The faults that stop or pause members, or move the leader. Each counts its effects only after it has seen them happen.

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

func killLeader(r *run, end time.Time) error {
	if err := stop(r.Members[0], syscall.SIGKILL); err != nil {
		return err
	}
	if _, _, err := r.Leader(); err != nil {
		return err
	}
	time.Sleep(time.Until(end))
	r.result.Effects.LeaderChanges++
	return r.Members[0].Launch()
}

// crashRelay kills member 2 in the middle of the fault, and starts it again 2 s later.
func crashRelay(r *run, end time.Time) error {
	time.Sleep(r.length / 2)
	if err := stop(r.Members[2], syscall.SIGKILL); err != nil {
		return err
	}
	r.result.Effects.Restarts++
	time.Sleep(2 * time.Second)
	err := r.Members[2].Launch()
	time.Sleep(time.Until(end))
	return err
}

// returnBehind starts the stopped member 1 after the others have truncated their logs, and not before `earliest`.
// Member 0 leads at that time.
func returnBehind(r *run, earliest time.Time) error {
	follower := r.Members[1]
	for _, m := range r.Others(follower) {
		// Mainstay truncates its Raft log only after it has flushed its store, which a defragmentation forces.
		flush := func(ctx context.Context) error {
			_, err := r.clients[m.Number].Defragment(ctx, m.ClientURL())
			return err
		}
		if err := persist(flush); err != nil {
			return err
		}
	}
	time.Sleep(max(time.Until(earliest), 3*time.Second)) // The members truncate their logs in the background.
	return errors.Join(r.MakeLeader(r.Members[0]), follower.Launch())
}

// awaitSnapshot waits until member 1 is ready, and fails if it needed no snapshot.
func awaitSnapshot(r *run) error {
	if err := awaitReady(r.Members[1]); err != nil {
		return err
	}
	if !strings.Contains(r.Members[1].Log(), `"applying snapshot"`) {
		return errors.New("the fault had no effect: the follower caught up without a snapshot")
	}
	r.result.Effects.Restarts++
	return nil
}

func catchUpBySnapshot(r *run, end time.Time) error {
	if err := errors.Join(stop(r.Members[1], syscall.SIGTERM), r.writeOldKeys(), returnBehind(r, end)); err != nil {
		return err
	}
	return awaitSnapshot(r)
}

// needSnapshot returns an act in which member 1 misses a few seconds of the load. Soon after its return, the `victims`
// are killed. The length of the fault counts from then.
func needSnapshot(victims ...int) func(*run, time.Time) error {
	return func(r *run, _ time.Time) error {
		err := stop(r.Members[1], syscall.SIGKILL)
		time.Sleep(5 * time.Second)
		err = errors.Join(err, returnBehind(r, time.Now()))
		time.Sleep(2 * time.Second)
		for _, i := range victims {
			err = errors.Join(err, stop(r.Members[i], syscall.SIGKILL))
		}
		time.Sleep(r.length)
		r.Network.SetFault(nil) // Member 1 may be unable to catch up during the fault.
		for _, i := range victims {
			err = errors.Join(err, r.Members[i].Launch())
		}
		return errors.Join(err, awaitSnapshot(r))
	}
}

// starveMembers lets each member run only in short slices, as a crowded host does. Unlike busy loops, the pauses do not
// slow down this program, which carries the packets, or the scenarios that run beside it.
func starveMembers(r *run, end time.Time) error {
	const slice, meanPause = 10 * time.Millisecond, 90 * time.Millisecond
	var pauses atomic.Int64
	err := inParallel(len(r.Members), func(i int) error {
		for m := r.Members[i]; time.Now().Before(end); time.Sleep(slice) {
			if !m.Running() {
				return exitedError(m)
			}
			m.Pause()
			time.Sleep(time.Duration(rand.ExpFloat64() * float64(meanPause)))
			if isStopped(m.PID()) {
				pauses.Add(1)
			}
			m.Resume()
		}
		return nil
	})
	r.result.Effects.Pauses = int(pauses.Load())
	return err
}

// isStopped reports whether a signal has stopped the process.
func isStopped(pid int) bool {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	return err == nil && strings.Contains(string(status), "State:\tT")
}

func moveLeaderAround(r *run, end time.Time) error {
	for next := 1; time.Now().Before(end); next++ {
		if err := r.MakeLeader(r.Members[next%len(r.Members)]); err != nil {
			return err
		}
		r.result.Effects.LeaderChanges++
		time.Sleep(time.Second)
	}
	return nil
}

func restartInTurn(r *run, end time.Time) error {
	for time.Now().Before(end) {
		for _, i := range []int{1, 2, 0} {
			if err := restart(r.Members[i], syscall.SIGTERM); err != nil {
				return err
			}
			r.result.Effects.Restarts++
			time.Sleep(3 * time.Second)
		}
	}
	return nil
}
