package client

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// The tests in this file cover watch bugs that have occurred in etcd and similar systems.

func openWatchOn(t *testing.T, conn *grpc.ClientConn) *rawWatch {
	t.Helper()
	c, cancel := context.WithTimeout(context.Background(), patience)
	t.Cleanup(cancel)
	stream, err := pb.NewWatchClient(conn).Watch(c)
	must(t, err)
	w := &rawWatch{t, stream, make(chan *pb.WatchResponse, 100000), make(chan error, 1)}
	go func() {
		for {
			m, err := stream.Recv()
			if err != nil {
				w.fail <- err
				return
			}
			w.in <- m
		}
	}()
	return w
}

func rangeOf(p string) *pb.WatchCreateRequest {
	return &pb.WatchCreateRequest{Key: []byte(p), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(p))}
}

// writeUntil keeps writing keys under a prefix. The returned function stops it and returns the last written revision.
func writeUntil(c *clientv3.Client, p string) (stop func() int64) {
	quit := make(chan struct{})
	var done sync.WaitGroup
	var last int64
	done.Add(1)
	go func() {
		defer done.Done()
		for i := 0; ; i++ {
			select {
			case <-quit:
				return
			default:
			}
			if r, err := c.Put(context.Background(), p+fmt.Sprint(i%50), "w"); err == nil {
				last = r.Header.Revision
			}
		}
	}()
	var once sync.Once
	return func() int64 {
		once.Do(func() { close(quit) })
		done.Wait()
		return last
	}
}

// A progress notification for revision N arrives only after every event up to N, for all watches on the stream.
func TestProgressNeverOvertakesEventsOfAnyWatch(t *testing.T) {
	t.Parallel()
	m := startMember(t, "--unsafe-no-fsync")
	mainstay := isMainstay(t)
	c, p := m.newClient(), "p/"
	// etcd sends at most 1,000 revisions at once, so a watch needs several batches for this history.
	for i := range 3000 {
		mustPut(t, c, p+fmt.Sprint(i%50), "v")
	}
	const n = 5000
	first, last := int64(1), int64(0)
	for i := 0; i < n/100; i++ {
		var ops []clientv3.Op
		last = mustPut(t, c, p+"seed", "v").Header.Revision + 1
		for j := 0; j < 99; j++ {
			ops = append(ops, clientv3.OpPut(p+fmt.Sprint(j), strings.Repeat("v", 100)))
		}
		if _, err := c.Txn(ctx(t)).Then(ops...).Commit(); err != nil {
			t.Fatal(err)
		}
	}
	w := openWatchOn(t, m.rawConn())
	history, live := rangeOf(p), rangeOf(p)
	history.StartRevision, history.WatchId = first, 1
	live.WatchId = 2
	w.create(history)
	w.create(live)
	stop := writeUntil(c, p)
	defer stop()
	for i := 0; i < 51; i++ {
		w.progress()
	}
	var promised int64
	reach := map[int64]int64{}
	responses := 0
	take := func(m *pb.WatchResponse) {
		if m.Created {
			return
		}
		if len(m.Events) == 0 {
			want(t, "progress is for the whole stream", m.WatchId, int64(-1))
			if m.Header.Revision < last {
				t.Fatalf("progress revision %d, written before it was asked for: %d", m.Header.Revision, last)
			}
			if m.Header.Revision < promised {
				t.Fatalf("progress goes back from %d to %d", promised, m.Header.Revision)
			}
			if delivered := max(reach[1], reach[2]); m.Header.Revision < delivered {
				t.Fatalf("progress %d after event %d", m.Header.Revision, delivered)
			}
			promised = m.Header.Revision
			responses++
			return
		}
		for _, e := range m.Events {
			if e.Kv.ModRevision <= promised {
				t.Fatalf("watch %d: event %d after progress %d", m.WatchId, e.Kv.ModRevision, promised)
			}
			if e.Kv.ModRevision < reach[m.WatchId] {
				t.Fatalf("watch %d: event %d after %d", m.WatchId, e.Kv.ModRevision, reach[m.WatchId])
			}
			reach[m.WatchId] = e.Kv.ModRevision
		}
	}
	deadline := time.Now().Add(patience)
	asked := time.Now()
	for responses < 20 {
		if time.Now().After(deadline) {
			t.Fatalf("only %d progress responses", responses)
		}
		// Repeat the progress request every 50 ms, because etcd 3.7.1 drops such requests while a watch
		// is catching up. Mainstay must not drop them, so with Mainstay the repetition starts only after
		// the first response.
		if time.Since(asked) > 50*time.Millisecond && (responses > 0 || !mainstay) {
			w.progress()
			asked = time.Now()
		}
		select {
		case m := <-w.in:
			take(m)
		case <-time.After(10 * time.Millisecond):
		}
	}
	end := stop()
	for reach[1] < end || reach[2] < end {
		take(w.recv())
	}
}

// The server must respond to a progress request that arrives while a watch is still catching up,
// even if the watched key never changes.
func TestEarlyProgressRequestOnAnIdleWatch(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	mainstay := isMainstay(t)
	c := m.newClient()
	old := mustPut(t, c, "other", "v").Header.Revision
	for i := 0; i < 50; i++ {
		mustPut(t, c, "other", "v")
	}
	now := mustPut(t, c, "other", "v").Header.Revision
	for name, start := range map[string]int64{"no start": 0, "current": now, "historic": old} {
		t.Run(name, func(t *testing.T) {
			w := openWatchOn(t, m.rawConn())
			w.create(&pb.WatchCreateRequest{Key: []byte("idle"), StartRevision: start})
			if !mainstay {
				// With etcd 3.7.1, wait for the create response before requesting progress. Otherwise etcd may
				// send the progress response first.
				want(t, "created", w.recv().Created, true)
			}
			w.progress()
			stop := writeUntil(c, "other")
			defer stop()
			if mainstay {
				want(t, "created", w.recv().Created, true)
			}
			deadline := time.After(patience)
			for {
				select {
				case m := <-w.in:
					want(t, "progress id", m.WatchId, int64(-1))
					want(t, "no events", len(m.Events), 0)
					if m.Header.Revision < now {
						t.Fatalf("progress %d, written before: %d", m.Header.Revision, now)
					}
					return
				case err := <-w.fail:
					t.Fatal(err)
				case <-time.After(100 * time.Millisecond):
					if !mainstay {
						// Repeat the request, because etcd 3.7.1 drops it while the watch is catching up.
						w.progress()
					}
				case <-deadline:
					t.Fatal("no progress response")
				}
			}
		})
	}
}

// A watch that starts at the compact revision must still get a delete event of that revision, also
// after a restart.
func TestDeleteEventAtTheCompactRevisionSurvivesRestarts(t *testing.T) {
	t.Parallel()
	check := func(t *testing.T, conn *grpc.ClientConn, k string, at int64) {
		t.Helper()
		w := openWatchOn(t, conn)
		w.create(&pb.WatchCreateRequest{Key: []byte(k), StartRevision: at})
		want(t, "created", w.recv().Created, true)
		var events []*mvccpb.Event
		for len(events) < 2 {
			m := w.recv()
			if m.Canceled {
				t.Fatalf("canceled: %v", m)
			}
			events = append(events, m.Events...)
		}
		want(t, "first", events[0].Type, mvccpb.Event_DELETE)
		want(t, "first at", events[0].Kv.ModRevision, at)
		want(t, "second", events[1].Type, mvccpb.Event_PUT)
		want(t, "second at", events[1].Kv.ModRevision, at+1)
		want(t, "events", len(events), 2)
	}
	for name, opts := range map[string][]clientv3.CompactOption{"logical": nil, "physical": {clientv3.WithCompactPhysical()}} {
		t.Run(name, func(t *testing.T) {
			m := startMember(t)
			c := m.newClient()
			for i := 0; i < 3; i++ {
				mustPut(t, c, "k", "v")
			}
			d, err := c.Delete(ctx(t), "k")
			must(t, err)
			want(t, "the deletion is revision 5", d.Header.Revision, int64(5))
			mustPut(t, c, "k", "again")
			mustCompact(t, c, 5, opts...)
			check(t, m.rawConn(), "k", 5)
			m.restart()
			check(t, m.rawConn(), "k", 5)
			m.Kill()
			m.start()
			check(t, m.rawConn(), "k", 5)
		})
	}
}

// A negative start revision is rejected on a store that was never compacted, and does not affect other watches.
func TestNegativeStartRevisionOnAFreshStore(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	c := m.newClient()
	const n = 1000
	for i := 0; i < n; i++ {
		mustPut(t, c, fmt.Sprintf("k%d", i%10), "v")
	}
	w := openWatchOn(t, m.rawConn())
	a := rangeOf("k")
	a.StartRevision, a.WatchId = 2, 7
	w.create(a)
	for _, rev := range []int64{-1, -2} {
		b := rangeOf("k")
		b.StartRevision = rev
		w.create(b)
	}
	next, refused := int64(2), 0
	for next < n+2 || refused < 2 {
		r := w.recv()
		if r.Canceled {
			want(t, "created and canceled in one", r.Created, true)
			want(t, "id of a refused watch", r.WatchId, int64(-1))
			want(t, "compact revision", r.CompactRevision, int64(0))
			want(t, "reason", r.CancelReason, "etcdserver: mvcc: required revision has been compacted")
			refused++
			continue
		}
		want(t, "every other message is A's", r.WatchId, int64(7))
		for _, e := range r.Events {
			want(t, "A has no gap", e.Kv.ModRevision, next)
			next++
		}
	}
	mustPut(t, c, "k", "live")
	r := w.recv()
	want(t, "A lives", r.WatchId, int64(7))
	want(t, "and follows", r.Events[0].Kv.ModRevision, next)
}

// A slow client requests prev_kv, and a previous value is compacted before its event is delivered.
// The server must either still send the previous value or cancel the watch.
func TestPrevKvIsNotSilentlyLostToCompaction(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	mainstay := isMainstay(t)
	c := m.newClient()
	stream, err := pb.NewWatchClient(m.rawConn()).Watch(ctx(t))
	must(t, err)
	create := rangeOf("p/")
	create.PrevKv = true
	if err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}); err != nil {
		t.Fatal(err)
	}
	if r, err := stream.Recv(); err != nil || !r.Created {
		t.Fatalf("%v %v", r, err)
	}
	// From here on nothing is read, so the stream's window fills and events wait in the server.
	filler := strings.Repeat("f", 256<<10)
	const fillers = 60
	for i := 0; i < fillers; i++ {
		mustPut(t, c, fmt.Sprintf("p/filler%d", i%4), filler)
	}
	mustPut(t, c, "p/x", "the value before")
	d, err := c.Delete(ctx(t), "p/x")
	must(t, err)
	mustCompact(t, c, d.Header.Revision, clientv3.WithCompactPhysical())
	silent := 0
	for {
		r, err := stream.Recv()
		must(t, err)
		if r.Canceled {
			want(t, "canceled as compacted", r.CompactRevision, d.Header.Revision)
			break
		}
		for _, e := range r.Events {
			if !e.IsCreate() && e.PrevKv == nil {
				silent++
			}
		}
		if e := r.Events[len(r.Events)-1]; e.Type == mvccpb.Event_DELETE {
			if e.PrevKv != nil {
				want(t, "predecessor", string(e.PrevKv.Value), "the value before")
			}
			break
		}
	}
	// Only Mainstay must pass this check. etcd 3.7.1 sends the event without prev_kv if the previous
	// value has been compacted.
	if silent > 0 && mainstay {
		t.Fatalf("%d events without prev_kv and without a cancellation", silent)
	}
	t.Logf("events without prev_kv: %d", silent)
}

// A watch that starts below the compact revision gets a "created" response and then a "canceled"
// response, but no events. The stream stays usable.
func TestWatchBelowTheCompactRevision(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	c := m.newClient()
	for i := 0; i < 100; i++ {
		mustPut(t, c, "k", "v")
	}
	mustCompact(t, c, 50)
	w := openWatchOn(t, m.rawConn())
	w.create(&pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 10, WatchId: 3})
	r := w.recv()
	want(t, "created", r.Created, true)
	want(t, "not canceled in the same message", r.Canceled, false)
	r = w.recv()
	want(t, "canceled", r.Canceled, true)
	want(t, "id", r.WatchId, int64(3))
	want(t, "compact revision", r.CompactRevision, int64(50))
	want(t, "events", len(r.Events), 0)
	want(t, "header revision", r.Header.Revision, int64(0))
	// etcd 3.7.1 sends no cancel reason here, so Mainstay sends none either.
	want(t, "reason", r.CancelReason, "")
	w.create(&pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 50, WatchId: 4})
	want(t, "the stream lives", w.recv().Created, true)
	for next := int64(50); next <= 101; {
		r = w.recv()
		want(t, "id", r.WatchId, int64(4))
		for _, e := range r.Events {
			want(t, "event", e.Kv.ModRevision, next)
			next++
		}
	}
	mustPut(t, c, "k", "live")
	want(t, "a live event", string(w.recv().Events[0].Kv.Value), "live")
	ch := c.Watch(ctx(t), "k", clientv3.WithRev(10))
	got := <-ch
	want(t, "the client's compact revision", got.CompactRevision, int64(50))
	if got.Err() == nil || !got.Canceled {
		t.Fatalf("the client must see the cancellation: %v", got)
	}
}
