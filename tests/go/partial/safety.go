package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/status"

	"mainstay/tests/harness"
	"mainstay/tests/history"
)

// checkSafety waits for the cluster to recover, runs all safety checks, and returns the violations. A check that cannot
// be completed counts as a violation. The fault and the load must have ended.
func (r *run) checkSafety() []string {
	// A watch stops at its first violation, so waiting for it would be in vain.
	if failures := r.check.Failures(); len(failures) > 0 {
		return failures
	}
	if err := r.awaitRecovery(); err != nil {
		return append(r.check.Failures(), "no recovery after the fault: "+err.Error())
	}
	r.stopStreams()
	for _, w := range watchesOf(r.clients) {
		<-w.done
	}
	if err := r.check.Verify(r.clients[0].Client); err != nil {
		return append(r.check.Failures(), "the history could not be checked: "+err.Error())
	}
	for _, w := range watchesOf(r.clients) {
		w.Compare()
	}
	violations := slices.Concat(r.check.Failures(), refusedButApplied(r.clients, r.check.Exists), earlyExpiries(r.clients))
	// The history came from one member. Equal hashes extend its checks to the others.
	if err := r.compareHashes(); err != nil {
		violations = append(violations, err.Error())
	}
	return violations
}

// awaitRecovery waits until every member is ready, every client can write and read, and every watch has caught up.
func (r *run) awaitRecovery() error {
	for _, m := range r.Members {
		if err := awaitReady(m); err != nil {
			return err
		}
	}
	for _, c := range r.clients {
		key := history.Prefix + "recovered/" + c.name
		err := persist(func(ctx context.Context) error {
			if _, err := r.check.Put(ctx, c, key, "", 0); err != nil {
				return err
			}
			_, err := r.check.Get(ctx, c, key)
			return err
		})
		if err != nil {
			return fmt.Errorf("the client %s cannot write and read: %w", c.name, err)
		}
	}
	newest := r.check.Known()
	return harness.Eventually(patience, func() error { return watchesHaveReached(r.clients, newest) })
}

// watchesHaveReached returns an error unless every watch has received the revision.
func watchesHaveReached(clients []*client, revision int64) error {
	for _, c := range clients {
		for _, w := range c.watches {
			if next := w.Next(); next <= revision {
				return fmt.Errorf("a watch of the client %s stands at revision %d of %d", c.name, next-1, revision)
			}
		}
	}
	return nil
}

func watchesOf(clients []*client) (all []*watch) {
	for _, c := range clients {
		all = append(all, c.watches...)
	}
	return all
}

// compareHashes retries while a member cannot be asked. It never retries after a difference, which a repair could hide.
func (r *run) compareHashes() error {
	var local []*clientv3.Client
	for i := range r.Members {
		local = append(local, r.clients[i].Client)
	}
	var difference error
	err := harness.Eventually(patience, func() error {
		err := history.CompareHashes(local, patience)
		if errors.Is(err, history.ErrHashesDiffer) {
			difference, err = err, nil
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("the hashes could not be compared: %w", err)
	}
	return difference
}

// refusedButApplied returns a violation for each stored write that failed with "no leader" or retriedRefusal. Clients
// take these errors to mean that the write was never proposed.
func refusedButApplied(clients []*client, stored func(key string) bool) (violations []string) {
	for _, c := range clients {
		for _, r := range c.requests {
			refused := errors.Is(r.err, rpctypes.ErrNoLeader) || status.Convert(r.err).Message() == retriedRefusal
			if r.write && refused && stored(r.key) {
				violations = append(violations, fmt.Sprintf("the write of %s was refused with %q, but applied", r.key, r.err))
			}
		}
	}
	return violations
}

// earlyExpiries returns a violation for each lease whose key was deleted before the promised time. A deletion happens
// before its event arrives, so a slow machine can hide a violation but cannot cause one.
func earlyExpiries(clients []*client) (violations []string) {
	for _, c := range clients {
		for _, l := range c.leases {
			promisedUntil, _ := l.state()
			if at, deleted := firstDeletion(clients, l.key); deleted && at.Before(promisedUntil) {
				violations = append(violations, fmt.Sprintf("a lease of %d s of the client %s expired at %s, at least %v early",
					l.ttl, c.name, at.Format("15:04:05.000"), promisedUntil.Sub(at).Round(time.Millisecond)))
			}
		}
	}
	return violations
}

// firstDeletion returns when the first watch saw the deletion of the key.
func firstDeletion(clients []*client, key string) (first time.Time, deleted bool) {
	for _, w := range watchesOf(clients) {
		if at, seen := w.deleted[key]; seen && (!deleted || at.Before(first)) {
			first, deleted = at, true
		}
	}
	return first, deleted
}

// effects counts what a fault really did.
type effects struct {
	DroppedPackets int64            `json:"dropped_packets,omitempty"`
	DelayedPackets int64            `json:"delayed_packets,omitempty"`
	HeldDiskCalls  map[string]int64 `json:"held_disk_calls,omitempty"` // By system call and thread name.
	Restarts       int              `json:"restarts,omitempty"`
	LeaderChanges  int              `json:"leader_changes,omitempty"`
	Pauses         int              `json:"pauses,omitempty"`
}

// prove returns an error if the scenario's fault had no effect, in which case passing the checks would mean nothing.
func (e effects) prove(s scenario) error {
	switch {
	case s.packets.Drop != nil && e.DroppedPackets == 0:
		return errors.New("the fault had no effect: no packet was dropped")
	case s.packets.Delay != nil && e.DelayedPackets == 0:
		return errors.New("the fault had no effect: no packet was delayed")
	case s.disk != nil && len(e.HeldDiskCalls) == 0:
		return errors.New("the fault had no effect: no disk call was held")
	case s.act != nil && e.Restarts+e.Pauses+e.LeaderChanges == 0:
		return errors.New("the fault had no effect: no member was restarted or paused, and the leader did not change")
	}
	return nil
}
