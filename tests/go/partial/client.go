package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"mainstay/tests/harness"
	"mainstay/tests/history"
)

const (
	// clientAll names the client that has every endpoint. Each other client is a local client: it has only one member as
	// its endpoint, as an API server has under kubeadm, and is named after that member.
	clientAll = "all"

	// retriedRefusal is the error text with which a server makes the Go client send a write again.
	retriedRefusal = "there is no connection available"

	dialTimeout     = 20 * time.Second
	requestDeadline = 10 * time.Second
	valueSize       = 2000
)

// request records one write or linearizable read of the steady load.
type request struct {
	write      bool
	key        string
	start, end time.Time
	revision   int64 // The revision of an acknowledged write.
	err        error
}

// client is an unmodified etcd client and the record of what it saw.
type client struct {
	*clientv3.Client
	name    string
	check   *history.Checker
	watches []*watch
	leases  []*lease

	mu       sync.Mutex
	requests []request // In the order in which they ended.
}

// noise returns a value that cannot be compressed, so that the sizes of packets are predictable.
func noise(size int) string {
	value := make([]byte, size)
	rand.Read(value)
	return string(value)
}

// write puts a new key and returns the record of the request.
func (c *client) write(key string) request {
	r := request{write: true, key: key, start: time.Now()}
	r.err = within(requestDeadline, func(ctx context.Context) (err error) {
		r.revision, err = c.check.Put(ctx, c, key, noise(valueSize), 0)
		return err
	})
	return c.record(r)
}

func (c *client) read(key string) {
	r := request{key: key, start: time.Now()}
	r.err = within(requestDeadline, func(ctx context.Context) error {
		_, err := c.check.Get(ctx, c, key, clientv3.WithKeysOnly())
		return err
	})
	c.record(r)
}

func (c *client) record(r request) request {
	c.mu.Lock()
	defer c.mu.Unlock()
	r.end = time.Now()
	c.requests = append(c.requests, r)
	return r
}

// watch follows all keys as the API server does, and resumes whenever it is canceled.
// Read its maps and `cancellations` only after `done` is closed.
type watch struct {
	*history.Watcher
	done          chan struct{}
	arrived       map[int64]time.Time  // When each revision arrived.
	deleted       map[string]time.Time // When the deletion of each key arrived.
	cancellations int
}

// startWatch starts a watch on a stream of its own, which the given member serves at first. It ends with ctx.
func (c *client) startWatch(ctx context.Context, member uint64, from int64) error {
	w := &watch{Watcher: c.check.NewWatcher(from), done: make(chan struct{}),
		arrived: map[int64]time.Time{}, deleted: map[string]time.Time{}}
	var stream clientv3.Watcher
	var responses clientv3.WatchChan
	reopen := func() {
		if stream != nil {
			stream.Close()
		}
		stream = clientv3.NewWatcher(c.Client)
		responses = stream.Watch(clientv3.WithRequireLeader(ctx), history.Prefix, clientv3.WithPrefix(), clientv3.WithRev(w.Next()),
			clientv3.WithPrevKV(), clientv3.WithProgressNotify(), clientv3.WithCreatedNotify())
	}
	// The client chooses its endpoints in turn, so a few attempts reach the member.
	err := harness.Eventually(patience, func() error {
		reopen()
		if created := <-responses; !created.Created || created.Header.GetMemberId() != member {
			return fmt.Errorf("member %x does not serve the watch of the client %s", member, c.name)
		}
		return nil
	})
	if err != nil {
		return err
	}
	c.watches = append(c.watches, w)
	go func() {
		defer close(w.done)
		for w.receive(responses) && ctx.Err() == nil {
			w.cancellations++
			time.Sleep(200 * time.Millisecond)
			reopen()
		}
	}()
	return nil
}

// receive records responses until the channel is closed. It returns false at once if the events violate their order.
func (w *watch) receive(responses clientv3.WatchChan) bool {
	for response := range responses {
		now := time.Now()
		for _, e := range response.Events {
			w.arrived[e.Kv.ModRevision] = now
			if e.Type == clientv3.EventTypeDelete {
				w.deleted[string(e.Kv.Key)] = now
			}
		}
		if !w.Record(response.Events) {
			return false
		}
	}
	return true
}
