package client

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	epb "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	lpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func mustGrant(t *testing.T, c *clientv3.Client, ttl int64) int64 {
	t.Helper()
	l, err := c.Grant(ctx(t), ttl)
	must(t, err)
	return int64(l.ID)
}

type lockOutcome struct {
	key string
	rev int64
	err error
}

// lockLater calls Lock in the background.
func lockLater(ctx context.Context, locks lpb.LockClient, name string, lease int64) <-chan lockOutcome {
	done := make(chan lockOutcome, 1)
	go func() {
		r, err := locks.Lock(ctx, &lpb.LockRequest{Name: []byte(name), Lease: lease})
		if err != nil {
			done <- lockOutcome{err: err}
			return
		}
		done <- lockOutcome{key: string(r.Key), rev: r.Header.Revision}
	}()
	return done
}

func outcome(t *testing.T, done <-chan lockOutcome) lockOutcome {
	t.Helper()
	select {
	case o := <-done:
		return o
	case <-time.After(patience):
		t.Fatal("the Lock call has not ended")
		return lockOutcome{}
	}
}

// awaitEvent waits for the next event of the watch and checks its type.
func awaitEvent(t *testing.T, w clientv3.WatchChan, kind mvccpb.Event_EventType) *clientv3.Event {
	t.Helper()
	select {
	case r := <-w:
		if r.Err() != nil || len(r.Events) == 0 {
			t.Fatalf("watch: %v %v", r.Err(), r.Events)
		}
		want(t, "event", r.Events[0].Type, kind)
		return r.Events[0]
	case <-time.After(patience):
		t.Fatal("no event")
		return nil
	}
}

func TestLockIsHeldByTheOldestKey(t *testing.T) {
	c, p := newClient(t), prefix(t)
	locks := lpb.NewLockClient(rawConn(t))
	a, b := mustGrant(t, c, 600), mustGrant(t, c, 600)
	first, err := locks.Lock(ctx(t), &lpb.LockRequest{Name: []byte(p + "l"), Lease: a})
	must(t, err)
	keyA, keyB := fmt.Sprintf("%sl/%x", p, a), fmt.Sprintf("%sl/%x", p, b)
	want(t, "key", string(first.Key), keyA)
	kv := mustGet(t, c, keyA).Kvs[0]
	want(t, "revision", first.Header.Revision, kv.CreateRevision)
	want(t, "value", string(kv.Value), "")
	want(t, "lease", kv.Lease, a)

	again, err := locks.Lock(ctx(t), &lpb.LockRequest{Name: []byte(p + "l"), Lease: a})
	must(t, err)
	want(t, "key when asked again", string(again.Key), keyA)
	repeated := mustGet(t, c, keyA).Kvs[0]
	want(t, "place in the queue", repeated.CreateRevision, kv.CreateRevision)
	want(t, "written again", repeated.ModRevision != kv.ModRevision, isMainstay(t))

	waiting := c.Watch(ctx(t), keyB)
	done := lockLater(ctx(t), locks, p+"l", b)
	awaitEvent(t, waiting, mvccpb.PUT)
	select {
	case o := <-done:
		t.Fatalf("two hold the lock: %v", o)
	case <-time.After(100 * time.Millisecond):
	}
	unlocked, err := locks.Unlock(ctx(t), &lpb.UnlockRequest{Key: first.Key})
	must(t, err)
	o := outcome(t, done)
	if o.err != nil || o.key != keyB || o.rev < unlocked.Header.Revision {
		t.Fatalf("the next one got %v, after revision %d", o, unlocked.Header.Revision)
	}
	if _, err := locks.Unlock(ctx(t), &lpb.UnlockRequest{Key: first.Key}); err != nil {
		t.Fatalf("unlocking what is not locked: %v", err)
	}
}

// Errors of the Lock service have etcd's usual texts but the gRPC code Unknown. etcd loses the
// original code because it implements locks and elections through an internal client.
func TestLockErrors(t *testing.T) {
	locks, p := lpb.NewLockClient(rawConn(t)), prefix(t)
	_, err := locks.Lock(ctx(t), &lpb.LockRequest{Name: []byte(p), Lease: 12345})
	wantStatus(t, err, codes.Unknown, "etcdserver: requested lease not found")
	_, err = locks.Unlock(ctx(t), &lpb.UnlockRequest{})
	wantStatus(t, err, codes.Unknown, "etcdserver: key is not provided")
}

func TestLockWithoutALeaseGetsAOneMinuteLease(t *testing.T) {
	c, locks, p := newClient(t), lpb.NewLockClient(rawConn(t)), prefix(t)
	r, err := locks.Lock(ctx(t), &lpb.LockRequest{Name: []byte(p)})
	must(t, err)
	lease := clientv3.LeaseID(mustGet(t, c, string(r.Key)).Kvs[0].Lease)
	want(t, "key", string(r.Key), fmt.Sprintf("%s/%x", p, int64(lease)))
	ttl, err := c.TimeToLive(ctx(t), lease)
	must(t, err)
	want(t, "granted", ttl.GrantedTTL, int64(60))
}

func TestCanceledLockCallDeletesItsKey(t *testing.T) {
	c, locks, p := newClient(t), lpb.NewLockClient(rawConn(t)), prefix(t)
	a, b := mustGrant(t, c, 600), mustGrant(t, c, 600)
	if _, err := locks.Lock(ctx(t), &lpb.LockRequest{Name: []byte(p), Lease: a}); err != nil {
		t.Fatal(err)
	}
	keys := c.Watch(ctx(t), fmt.Sprintf("%s/%x", p, b))
	canceled, cancel := context.WithCancel(ctx(t))
	done := lockLater(canceled, locks, p, b)
	awaitEvent(t, keys, mvccpb.PUT)
	// Wait a moment, so that the cancellation does not hit the read that etcd's Lock makes right after
	// creating its key. If canceled during that read, etcd leaves the key behind.
	if !isMainstay(t) {
		time.Sleep(time.Second)
	}
	cancel()
	want(t, "code", status.Code(outcome(t, done).err), codes.Canceled)
	awaitEvent(t, keys, mvccpb.DELETE)
	want(t, "keys left", mustGet(t, c, p, clientv3.WithPrefix()).Count, int64(1))
}

// A waiter whose lease has expired must not get the lock. The next waiter must get it.
func TestWaiterWithAnExpiredLeaseDoesNotGetTheLock(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	c, locks := m.newClient(), lpb.NewLockClient(m.rawConn())
	holder, forgotten, next := mustGrant(t, c, 600), mustGrant(t, c, 6), mustGrant(t, c, 600)
	held, err := locks.Lock(ctx(t), &lpb.LockRequest{Name: []byte("l"), Lease: holder})
	must(t, err)
	keyB, keyC := fmt.Sprintf("l/%x", forgotten), fmt.Sprintf("l/%x", next)
	watchB, watchC := c.Watch(ctx(t), keyB), c.Watch(ctx(t), keyC)
	b := lockLater(ctx(t), locks, "l", forgotten)
	awaitEvent(t, watchB, mvccpb.PUT)
	third := lockLater(ctx(t), locks, "l", next)
	awaitEvent(t, watchC, mvccpb.PUT)
	awaitEvent(t, watchB, mvccpb.DELETE) // The lease has expired.

	if _, err := locks.Unlock(ctx(t), &lpb.UnlockRequest{Key: held.Key}); err != nil {
		t.Fatal(err)
	}
	wantStatus(t, outcome(t, b).err, codes.Unknown, "mutex: session is expired")
	o := outcome(t, third)
	if o.err != nil || o.key != keyC {
		t.Fatalf("the next waiter got %v", o)
	}
	want(t, "keys in the queue", keysOf(mustGet(t, c, "l/", clientv3.WithPrefix()), ""), keyC)
}

// A candidate whose lease has expired must not win the election. etcd lets it win.
func TestCandidateWithAnExpiredLeaseDoesNotWin(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	if !isMainstay(t) {
		t.Skip("etcd 3.7.1 lets the candidate win")
	}
	c, elections := m.newClient(), epb.NewElectionClient(m.rawConn())
	leader, forgotten := mustGrant(t, c, 600), mustGrant(t, c, 6)
	if _, err := elections.Campaign(ctx(t), &epb.CampaignRequest{Name: []byte("e"), Lease: leader}); err != nil {
		t.Fatal(err)
	}
	_, err := elections.Campaign(ctx(t), &epb.CampaignRequest{Name: []byte("e"), Lease: forgotten})
	wantStatus(t, err, codes.Unknown, "election: not leader")
}

func TestElection(t *testing.T) {
	c, p := newClient(t), prefix(t)
	elections := epb.NewElectionClient(rawConn(t))
	name := []byte(p + "e")
	_, err := elections.Leader(ctx(t), &epb.LeaderRequest{Name: name})
	wantStatus(t, err, codes.Unknown, "election: no leader")
	observed, err := elections.Observe(ctx(t), &epb.LeaderRequest{Name: name})
	must(t, err)
	sees := func(value string) *epb.LeaderResponse {
		t.Helper()
		r, err := observed.Recv()
		must(t, err)
		want(t, "observed", string(r.Kv.Value), value)
		return r
	}

	a, b := mustGrant(t, c, 600), mustGrant(t, c, 600)
	won, err := elections.Campaign(ctx(t), &epb.CampaignRequest{Name: name, Lease: a, Value: []byte("a1")})
	must(t, err)
	keyA := fmt.Sprintf("%se/%x", p, a)
	want(t, "name", string(won.Leader.Name), string(name))
	want(t, "key", string(won.Leader.Key), keyA)
	want(t, "lease", won.Leader.Lease, a)
	kv := mustGet(t, c, keyA).Kvs[0]
	want(t, "rev", won.Leader.Rev, kv.CreateRevision)
	want(t, "header", won.Header.Revision, kv.CreateRevision)
	sees("a1")

	// A second campaign by the leader proclaims the new value.
	won, err = elections.Campaign(ctx(t), &epb.CampaignRequest{Name: name, Lease: a, Value: []byte("a2")})
	must(t, err)
	want(t, "rev", won.Leader.Rev, kv.CreateRevision)
	sees("a2")
	said, err := elections.Proclaim(ctx(t), &epb.ProclaimRequest{Leader: won.Leader, Value: []byte("a3")})
	must(t, err)
	r := sees("a3")
	want(t, "revision of the proclamation", r.Kv.ModRevision, said.Header.Revision)
	want(t, "revision observed", r.Header.Revision, said.Header.Revision)
	leader, err := elections.Leader(ctx(t), &epb.LeaderRequest{Name: name})
	must(t, err)
	want(t, "leader", string(leader.Kv.Key)+"="+string(leader.Kv.Value), keyA+"=a3")

	candidates := c.Watch(ctx(t), fmt.Sprintf("%se/%x", p, b))
	next := make(chan error, 1)
	go func() {
		r, err := elections.Campaign(ctx(t), &epb.CampaignRequest{Name: name, Lease: b, Value: []byte("b1")})
		if err == nil && r.Leader.Lease != b {
			err = errors.New(r.String())
		}
		next <- err
	}()
	awaitEvent(t, candidates, mvccpb.PUT)
	if _, err := elections.Resign(ctx(t), &epb.ResignRequest{Leader: won.Leader}); err != nil {
		t.Fatal(err)
	}
	if err := <-next; err != nil {
		t.Fatal(err)
	}
	sees("b1")
	_, err = elections.Proclaim(ctx(t), &epb.ProclaimRequest{Leader: won.Leader, Value: []byte("a4")})
	wantStatus(t, err, codes.Unknown, "election: not leader")
	if _, err := elections.Resign(ctx(t), &epb.ResignRequest{Leader: won.Leader}); err != nil {
		t.Fatalf("resigning twice: %v", err)
	}
	_, err = elections.Proclaim(ctx(t), &epb.ProclaimRequest{})
	wantStatus(t, err, codes.Unknown, `"leader" field must be provided`)
	_, err = elections.Resign(ctx(t), &epb.ResignRequest{})
	wantStatus(t, err, codes.Unknown, `"leader" field must be provided`)
}

func TestLockAndElectionOverTheGateway(t *testing.T) {
	p := prefix(t)
	name := base64.StdEncoding.EncodeToString([]byte(p))
	code, r := post(t, endpoint, "/v3/lock/lock", `{"name":"`+name+`"}`)
	if code != 200 || !strings.HasPrefix(r["key"].(string), name[:len(name)-4]) {
		t.Fatalf("lock: %d %v", code, r)
	}
	code, r = post(t, endpoint, "/v3/election/leader", `{"name":"`+base64.StdEncoding.EncodeToString([]byte(p+"e"))+`"}`)
	if code != 500 || r["code"] != 2.0 || r["message"] != "election: no leader" {
		t.Fatalf("leader: %d %v", code, r)
	}
}

// The lock and election methods appear in the metrics only after their first use.
func TestLockMetricsAppearWithTheFirstUse(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	const line = `grpc_server_handled_total{grpc_code="OK",grpc_method="Lock",grpc_service="v3lockpb.Lock",grpc_type="unary"}`
	if _, text := m.Get("/metrics"); strings.Contains(text, "v3lockpb") || strings.Contains(text, "v3electionpb") {
		t.Fatal("the methods are there before their first use")
	}
	if _, err := lpb.NewLockClient(m.rawConn()).Lock(ctx(t), &lpb.LockRequest{Name: []byte("l")}); err != nil {
		t.Fatal(err)
	}
	if _, text := m.Get("/metrics"); !strings.Contains(text, line+" 1\n") {
		t.Fatalf("no line %s 1", line)
	}
}
