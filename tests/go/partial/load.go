package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"mainstay/tests/history"
)

const (
	loadInterval = 20 * time.Millisecond // The time between two writes of the steady load, and between two reads.
	oldKeys      = 2000
)

func oldKey(n int) string { return fmt.Sprint(history.Prefix, "old/", n) }

// steadyLoad sends writes and reads through the clients in turn, at a fixed rate. It never waits for a response, so a
// fault does not reduce the number of requests. Each write has a key of its own, and each read asks for the key that
// was acknowledged last.
//
// After ctx has ended and all requests have returned, steadyLoad returns the longest time for which it was not scheduled.
func (r *run) steadyLoad(ctx context.Context) (stall time.Duration) {
	var requests sync.WaitGroup
	defer requests.Wait()
	var newest atomic.Value
	newest.Store(history.Prefix + "absent")
	ticker := time.NewTicker(loadInterval)
	defer ticker.Stop()
	for n, last := 0, time.Now(); ctx.Err() == nil; n++ {
		<-ticker.C
		stall, last = max(stall, time.Since(last)-loadInterval), time.Now()
		requests.Go(func() {
			if write := r.clients[n%len(r.clients)].write(fmt.Sprint(history.Prefix, "new/", n)); write.err == nil {
				newest.Store(write.key)
			}
		})
		requests.Go(func() { r.clients[(n+2)%len(r.clients)].read(newest.Load().(string)) })
		if r.coldKeys && n%50 == 0 {
			requests.Go(func() { r.note("the update of an old key", r.updateOldKey(n*37%oldKeys)) })
		}
	}
	return stall
}

// updateOldKey overwrites an old key through the last member. Each member must then read the previous value from its
// disk, because the watches ask for it.
func (r *run) updateOldKey(n int) error {
	return within(requestDeadline, func(ctx context.Context) error {
		return r.check.Txn(ctx, r.clients[len(r.Members)-1], oldKey(n), r.oldRevisions[n], map[string]string{oldKey(n): "new"})
	})
}

// updateWithConflict sends a transaction through the member m. Its comparison fails, so it reads an old value.
func updateWithConflict(r *run, m int) error {
	return within(requestDeadline, func(ctx context.Context) error {
		return r.check.Txn(ctx, r.clients[m], oldKey(1), 1, map[string]string{oldKey(1): "new"})
	})
}

// writeLargeValue sends a write through the leader that fills a jumbo frame.
func writeLargeValue(r *run) error {
	return within(requestDeadline, func(ctx context.Context) error {
		_, err := r.check.Put(ctx, r.clients[0], history.Prefix+"large", noise(20000), 0)
		return err
	})
}

// writeMegabytes sends a write of 1 MB through each member in turn, at even intervals during the fault.
func writeMegabytes(r *run) error {
	return inParallel(len(r.Members), func(i int) error {
		time.Sleep(r.length * time.Duration(i) / time.Duration(len(r.Members)))
		return within(requestDeadline, func(ctx context.Context) error {
			_, err := r.check.Put(ctx, r.clients[i], history.Prefix+"large/"+memberName(i), noise(1_000_000), 0)
			return err
		})
	})
}

// writeOldKeys writes the old keys through member 0, and notes their revisions.
func (r *run) writeOldKeys() error {
	const writers = 8
	r.oldRevisions = make([]int64, oldKeys)
	return r.Members[0].Ask(patience, func(_ context.Context, client *clientv3.Client) error {
		return inParallel(writers, func(writer int) (err error) {
			for n := writer; n < oldKeys && err == nil; n += writers {
				err = persist(func(ctx context.Context) (err error) {
					r.oldRevisions[n], err = r.check.Put(ctx, client, oldKey(n), noise(valueSize), 0)
					return err
				})
			}
			return err
		})
	})
}

// prepareColdKeys writes the old keys and restarts the cluster, which empties its caches.
func (r *run) prepareColdKeys() error {
	if err := r.writeOldKeys(); err != nil {
		return err
	}
	for _, m := range r.Members {
		if err := stop(m, syscall.SIGTERM); err != nil {
			return err
		}
	}
	return r.startAll()
}

// inParallel calls job(0) to job(count-1) at the same time, and returns their errors.
func inParallel(count int, job func(i int) error) error {
	errs := make([]error, count)
	var jobs sync.WaitGroup
	for i := range count {
		jobs.Go(func() { errs[i] = job(i) })
	}
	jobs.Wait()
	return errors.Join(errs...)
}
