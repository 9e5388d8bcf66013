package main

// The faults that stop members or move the leader. Each counts its effects only after it has seen them happen.

import (
	"syscall"
	"time"
)

func killLeader(r *run, end time.Time) error {
	if err := r.members[0].stop(syscall.SIGKILL); err != nil {
		return err
	}
	if err := r.awaitOtherLeader(); err != nil {
		return err
	}
	time.Sleep(time.Until(end))
	r.result.Effects.LeaderChanges++
	return r.members[0].launch()
}

func moveLeaderAround(r *run, end time.Time) error {
	for next := 1; time.Now().Before(end); next++ {
		if err := r.makeLeader(next % len(r.members)); err != nil {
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
			if err := r.members[i].restart(syscall.SIGTERM); err != nil {
				return err
			}
			r.result.Effects.Restarts++
			time.Sleep(3 * time.Second)
		}
	}
	return nil
}
