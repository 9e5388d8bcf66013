package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"mainstay/tests/harness/cluster"
)

const mixedKeys = 300

// expectedErrors lists the error texts that the load tolerates. They occur when the store's state
// forbids a request, or when a member is down or has no leader. Any other error fails the test.
var expectedErrors = []string{
	"requested lease not found", "lease already exists", "required revision has been compacted", "key not found",
	"database space exceeded", "corrupt cluster",
	"leader changed", "no leader", "request timed out", "raft proposal dropped", "server stopped", "context deadline exceeded",
	"connection refused", "connection reset", "broken pipe", "EOF", "error reading from server", "transport is closing",
	"the connection is draining", "received prior goaway", "client connection is closing", "too many requests", "not ready", "is stopped",
}

// mixedLoad sends requests of every kind through every member. The test checks their effects by
// comparing the members' hashes.
type mixedLoad struct {
	c      *cluster.Cluster
	done   atomic.Int64 // The number of requests that have succeeded.
	goal   atomic.Int64 // The value of `done` that the test is waiting for.
	gate   sync.RWMutex // Each request holds the read lock, so pause can stop the load by taking the write lock.
	cancel context.CancelFunc
	group  sync.WaitGroup

	mu      sync.Mutex
	clients map[*cluster.Member]*clientv3.Client
	members []*cluster.Member
	kinds   map[string]int // Counts of successes and expected errors, by name.
	fault   error
	leases  []clientv3.LeaseID // Some recently granted leases.
}

// newMixedLoad starts the workers. While the test is not waiting for requests, each worker sleeps
// for `idlePause` after every request, which saves processor time.
func newMixedLoad(c *cluster.Cluster, seed int64, workers int, idlePause time.Duration) *mixedLoad {
	ctx, cancel := context.WithCancel(context.Background())
	l := &mixedLoad{c: c, cancel: cancel, clients: map[*cluster.Member]*clientv3.Client{}, kinds: map[string]int{}}
	for i := range int64(workers) {
		rng := rand.New(rand.NewSource(seed*1000 + i))
		l.group.Go(func() { l.work(ctx, rng, idlePause) })
	}
	return l
}

func (l *mixedLoad) stop() {
	l.cancel()
	l.group.Wait()
	l.follow(nil)
}

func (l *mixedLoad) pause()  { l.gate.Lock() }
func (l *mixedLoad) resume() { l.gate.Unlock() }

// follow sets the members that receive requests from now on.
func (l *mixedLoad) follow(members []*cluster.Member) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.members = append([]*cluster.Member(nil), members...)
	for m, cl := range l.clients {
		if !slices.Contains(members, m) {
			cl.Close()
			delete(l.clients, m)
		}
	}
}

func (l *mixedLoad) until(count int64) error {
	l.goal.Store(count)
	for last, since := l.done.Load(), time.Now(); l.done.Load() < count; time.Sleep(5 * time.Millisecond) {
		l.mu.Lock()
		fault := l.fault
		l.mu.Unlock()
		if fault != nil {
			return fault
		}
		if now := l.done.Load(); now != last {
			last, since = now, time.Now()
		} else if time.Since(since) > 30*time.Second {
			return fmt.Errorf("no request has succeeded for 30 s; %s", l.summary())
		}
	}
	return nil
}

func (l *mixedLoad) more(count int64) error { return l.until(l.done.Load() + count) }

func (l *mixedLoad) summary() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var all []string
	for kind, n := range l.kinds {
		all = append(all, fmt.Sprintf("%s %d", kind, n))
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

func (l *mixedLoad) client(rng *rand.Rand) (*clientv3.Client, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.members) == 0 {
		return nil, nil
	}
	m := l.members[rng.Intn(len(l.members))]
	if l.clients[m] == nil {
		cl, err := l.c.Connect(m)
		if err != nil {
			return nil, err
		}
		l.clients[m] = cl
	}
	return l.clients[m], nil
}

func (l *mixedLoad) work(ctx context.Context, rng *rand.Rand, idlePause time.Duration) {
	for ctx.Err() == nil {
		l.gate.RLock()
		cl, err := l.client(rng)
		if err == nil && cl != nil {
			one, cancel := context.WithTimeout(ctx, 3*time.Second)
			var kind string
			kind, err = l.request(one, cl, rng)
			// A server resets the stream at the request's deadline. If that reset arrives before the
			// client's own timer fires, the client reports the same deadline with a different text.
			if deadline, _ := one.Deadline(); status.Code(err) == codes.DeadlineExceeded && !time.Now().Before(deadline) {
				err = context.DeadlineExceeded
			}
			cancel()
			l.count(kind, err)
		}
		l.gate.RUnlock()
		if cl == nil || err != nil {
			time.Sleep(time.Millisecond)
		}
		if l.done.Load() >= l.goal.Load() {
			time.Sleep(idlePause)
		}
	}
}

func (l *mixedLoad) count(kind string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		l.done.Add(1)
		l.kinds[kind]++
		return
	}
	for _, known := range expectedErrors {
		if strings.Contains(err.Error(), known) {
			l.kinds["\""+known+"\""]++
			return
		}
	}
	if !errors.Is(err, context.Canceled) && l.fault == nil && !strings.Contains(err.Error(), "context canceled") {
		l.fault = fmt.Errorf("%s: %w", kind, err)
	}
}

func mixedKey(rng *rand.Rand) string { return fmt.Sprintf("x/%03d", rng.Intn(mixedKeys)) }

// value returns a random value, usually of under 100 bytes. One value in 200 has up to 20,000
// bytes, so that it can span several pages of etcd's database.
func value(rng *rand.Rand) string {
	length := rng.Intn(100)
	if rng.Intn(200) == 0 {
		length = rng.Intn(20000)
	}
	return strings.Repeat(string(rune('a'+rng.Intn(26))), length)
}

func (l *mixedLoad) lease(rng *rand.Rand) clientv3.LeaseID {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.leases) == 0 {
		return clientv3.NoLease
	}
	return l.leases[rng.Intn(len(l.leases))]
}

// writes returns a random operation for a txn. It appends the suffix `share` to the key. Callers
// pass a different suffix for each operation, because a txn must not write the same key twice.
func (l *mixedLoad) writes(rng *rand.Rand, share string) clientv3.Op {
	key := mixedKey(rng) + share
	switch n := rng.Intn(10); {
	case n < 5:
		return clientv3.OpPut(key, value(rng), clientv3.WithPrevKV())
	case n < 6:
		return clientv3.OpPut(key, value(rng), clientv3.WithLease(l.lease(rng)))
	case n < 7:
		return clientv3.OpPut(key, "", clientv3.WithIgnoreValue()) // This fails the whole txn if the key does not exist.
	case n < 9:
		return clientv3.OpDelete(key, clientv3.WithPrevKV())
	default:
		return clientv3.OpGet("x/", clientv3.WithPrefix(), clientv3.WithLimit(3))
	}
}

func (l *mixedLoad) txn(rng *rand.Rand, depth int, share string) clientv3.Op {
	key := mixedKey(rng)
	compares := []clientv3.Cmp{
		clientv3.Compare(clientv3.CreateRevision(key), "=", 0),
		clientv3.Compare(clientv3.Version(key), ">", rng.Intn(4)),
		clientv3.Compare(clientv3.Value(key), "<", "m"),
		clientv3.Compare(clientv3.LeaseValue(key), "=", 0),
		clientv3.Compare(clientv3.ModRevision("x/0"), ">", 0).WithPrefix(),
	}
	var yes, no []clientv3.Op
	for i := 0; i < 1+rng.Intn(3); i++ {
		yes = append(yes, l.writes(rng, fmt.Sprintf("%s%d", share, i)))
	}
	if rng.Intn(2) == 0 {
		no = append(no, l.writes(rng, share+"n"))
	}
	if depth > 0 {
		yes = append(yes, l.txn(rng, depth-1, share+"y"))
		no = append(no, l.txn(rng, depth-1, share+"z"))
	}
	return clientv3.OpTxn(compares[rng.Intn(len(compares)):][:1], yes, no)
}

// request sends one random request and returns its kind.
func (l *mixedLoad) request(ctx context.Context, cl *clientv3.Client, rng *rand.Rand) (kind string, err error) {
	switch n := rng.Intn(1000); {
	case n < 400:
		return "put", l.putAndRead(ctx, cl, rng)
	case n < 480:
		_, err = cl.Delete(ctx, mixedKey(rng))
		return "delete", err
	case n < 520:
		_, err = cl.Delete(ctx, mixedKey(rng), clientv3.WithRange(mixedKey(rng)+"~"))
		return "range delete", err
	case n < 800:
		_, err = cl.Do(ctx, l.txn(rng, rng.Intn(3), ""))
		return "txn", err
	case n < 850:
		return "grant", l.grant(ctx, cl, rng)
	case n < 900:
		_, err = cl.Put(ctx, mixedKey(rng), "leased", clientv3.WithLease(l.lease(rng)))
		return "put with lease", err
	case n < 930:
		_, err = cl.Revoke(ctx, l.lease(rng))
		return "revoke", err
	case n < 960:
		_, err = cl.KeepAliveOnce(ctx, l.lease(rng))
		return "keep-alive", err
	case n < 990:
		_, err = cl.Get(ctx, "x/", clientv3.WithPrefix(), clientv3.WithLimit(20))
		return "range", err
	default:
		g, err := cl.Get(ctx, "ready")
		if err != nil {
			return "compaction", err
		}
		_, err = cl.Compact(ctx, max(1, g.Header.Revision-rng.Int63n(1000)))
		return "compaction", err
	}
}

// putAndRead writes through one member. Sometimes it then reads through a random member, which must see the write.
func (l *mixedLoad) putAndRead(ctx context.Context, cl *clientv3.Client, rng *rand.Rand) error {
	key := mixedKey(rng)
	w, err := cl.Put(ctx, key, value(rng))
	if err != nil || rng.Intn(4) > 0 {
		return err
	}
	other, err := l.client(rng)
	if err != nil {
		return err
	}
	r, err := other.Get(ctx, key)
	if err != nil {
		return err
	}
	if r.Header.Revision < w.Header.Revision || len(r.Kvs) > 0 && r.Kvs[0].ModRevision < w.Header.Revision {
		return fmt.Errorf("a stale read: %v after %v", r, w)
	}
	return nil
}

func (l *mixedLoad) grant(ctx context.Context, cl *clientv3.Client, rng *rand.Rand) error {
	r, err := cl.Grant(ctx, []int64{1, 2, 600}[rng.Intn(3)])
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.leases) < 50 {
		l.leases = append(l.leases, r.ID)
	} else {
		l.leases[rng.Intn(len(l.leases))] = r.ID
	}
	return nil
}
