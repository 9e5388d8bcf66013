package history

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Watcher records the events that a watch of Prefix receives while faults are injected. It must receive each revision
// once and in order, with the events that the checker later reads from the store's history.
// The checker's mutex guards its fields.
type Watcher struct {
	check *Checker
	next  int64
	seen  map[int64]string
}

// NewWatcher returns a watcher that expects the revision `from` first, and reports violations to the checker.
func (c *Checker) NewWatcher(from int64) *Watcher {
	return &Watcher{check: c, next: from, seen: map[int64]string{}}
}

// Next returns the revision that the watcher expects next. A watch that was interrupted must resume there.
func (w *Watcher) Next() int64 {
	w.check.Lock()
	defer w.check.Unlock()
	return w.next
}

// Record takes the events of one watch response. It reports a failure and returns false if a revision is missing,
// repeated or out of order.
func (w *Watcher) Record(events []*clientv3.Event) bool {
	groups := byRevision(events)
	w.check.Lock()
	defer w.check.Unlock()
	for _, group := range groups {
		if got := group[0].mod; got != w.next {
			w.check.fail("live watch: revision %d arrived instead of %d", got, w.next)
			return false
		}
		w.seen[w.next] = describe(group)
		w.next++
	}
	return true
}

// Follow watches through the client and records the events, until the watch fails or ctx is done.
func (w *Watcher) Follow(ctx context.Context, client *clientv3.Client) {
	// Ignore the error, because the watch is expected to fail when the test kills the server.
	_ = watchFrom(ctx, client, w.Next(), w.Record)
}

// Compare reports a failure for each recorded revision that differs from the history, and forgets the recorded
// revisions. Stop the watch first, and then call Checker.Verify, so that the history includes them all.
func (w *Watcher) Compare() {
	w.check.Lock()
	defer w.check.Unlock()
	for revision, saw := range w.seen {
		if held, there := w.check.history[revision]; !there || held != saw {
			w.check.fail("the live watch saw at revision %d: %s; the history holds: %s", revision, saw, held)
		}
	}
	w.seen = map[int64]string{}
}
