package main

// The faults that stop members or move the leader. Each counts its effects only after it has seen them happen.

import (
	"context"
	"errors"
	"strings"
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

func catchUpBySnapshot(r *run, end time.Time) error {
	// Mainstay truncates its Raft log only after it has flushed its store, which a defragmentation forces.
	flush := func(ctx context.Context) error {
		_, err := r.clients[0].Defragment(ctx, r.Members[0].ClientURL())
		return err
	}
	follower := r.Members[1]
	if err := errors.Join(stop(follower, syscall.SIGTERM), r.writeOldKeys(), persist(flush)); err != nil {
		return err
	}
	time.Sleep(max(time.Until(end), 3*time.Second)) // The leader truncates its log in the background.
	if err := follower.Launch(); err != nil {
		return err
	}
	if err := awaitReady(follower); err != nil {
		return err
	}
	if !strings.Contains(follower.Log(), `"applying snapshot"`) {
		return errors.New("the fault had no effect: the follower caught up without a snapshot")
	}
	r.result.Effects.Restarts++
	return nil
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
