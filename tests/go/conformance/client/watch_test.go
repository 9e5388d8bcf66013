package client

import (
	"context"
	"fmt"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
)

type rawWatch struct {
	t      *testing.T
	stream pb.Watch_WatchClient
	in     chan *pb.WatchResponse
	fail   chan error
}

// openWatch opens a watch stream to the shared server.
func openWatch(t *testing.T) *rawWatch {
	t.Helper()
	return openWatchOn(t, rawConn(t))
}

func (w *rawWatch) send(r *pb.WatchRequest) {
	w.t.Helper()
	if err := w.stream.Send(r); err != nil {
		w.t.Fatal(err)
	}
}
func (w *rawWatch) create(r *pb.WatchCreateRequest) {
	w.t.Helper()
	w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}})
}
func (w *rawWatch) cancel(id int64) {
	w.t.Helper()
	w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}})
}
func (w *rawWatch) progress() {
	w.t.Helper()
	w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
}
func (w *rawWatch) recv() *pb.WatchResponse {
	w.t.Helper()
	select {
	case m := <-w.in:
		return m
	case err := <-w.fail:
		w.t.Fatal(err)
	case <-time.After(patience):
		w.t.Fatal("no watch response")
	}
	return nil
}

// quiet checks that the server has sent no unexpected response. It creates an extra watch with the
// ID `fence`, and requires that the next response is the create response for that watch.
func (w *rawWatch) quiet(fence int64) {
	w.t.Helper()
	w.create(&pb.WatchCreateRequest{Key: []byte("fence"), WatchId: fence})
	m := w.recv()
	if !m.Created || m.WatchId != fence {
		w.t.Fatalf("unexpected %v", m)
	}
}

func TestWatchLive(t *testing.T) {
	c, p := newClient(t), prefix(t)
	w := openWatch(t)
	w.create(&pb.WatchCreateRequest{Key: []byte(p), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(p)), PrevKv: true})
	created := w.recv()
	want(t, "created", created.Created, true)
	want(t, "first id", created.WatchId, int64(0))
	r1 := mustPut(t, c, p+"a", "1").Header.Revision
	m := w.recv()
	want(t, "revision of a live message", m.Header.Revision, r1)
	want(t, "type", m.Events[0].Type, mvccpb.Event_PUT)
	if m.Events[0].PrevKv != nil {
		t.Fatal("a creation has no prev_kv")
	}
	mustPut(t, c, p+"a", "2")
	want(t, "prev", string(w.recv().Events[0].PrevKv.Value), "1")
	d, _ := c.Delete(ctx(t), p+"a")
	e := w.recv().Events[0]
	want(t, "delete", e.Type, mvccpb.Event_DELETE)
	want(t, "delete revision", e.Kv.ModRevision, d.Header.Revision)
	want(t, "delete has only key and revision", e.Kv.Version+e.Kv.CreateRevision, int64(0))
	want(t, "delete prev", string(e.PrevKv.Value), "2")
	w.cancel(0)
	m = w.recv()
	want(t, "cancel response", m.Canceled, true)
	want(t, "cancel has no reason", m.CancelReason, "")
	mustPut(t, c, p+"a", "3")
	w.quiet(77)
}

func TestWatchIDsAndRejections(t *testing.T) {
	w := openWatch(t)
	w.create(&pb.WatchCreateRequest{Key: []byte("x")})
	want(t, "id 0", w.recv().WatchId, int64(0))
	w.create(&pb.WatchCreateRequest{Key: []byte("x"), WatchId: 1})
	want(t, "client's id", w.recv().WatchId, int64(1))
	w.create(&pb.WatchCreateRequest{Key: []byte("x")})
	want(t, "server skips used ids", w.recv().WatchId, int64(2))
	refused := func(r *pb.WatchCreateRequest, reason string) {
		t.Helper()
		w.create(r)
		m := w.recv()
		if !m.Created || !m.Canceled || m.WatchId != -1 || m.CancelReason != reason || m.CompactRevision != 0 {
			t.Fatalf("refusal: %v", m)
		}
	}
	refused(&pb.WatchCreateRequest{Key: []byte("x"), WatchId: 1}, "mvcc: duplicate watch ID provided on the WatchStream")
	refused(&pb.WatchCreateRequest{Key: []byte("b"), RangeEnd: []byte("a")}, "mvcc: watcher range is empty")
	refused(&pb.WatchCreateRequest{Key: []byte("x"), StartRevision: -1},
		"etcdserver: mvcc: required revision has been compacted")
	w.cancel(999)
	w.quiet(5)
	w.create(&pb.WatchCreateRequest{}) // The server must accept a watch with an empty key.
	want(t, "empty key", w.recv().Canceled, false)
}

func TestWatchFilters(t *testing.T) {
	c, p := newClient(t), prefix(t)
	w := openWatch(t)
	w.create(&pb.WatchCreateRequest{Key: []byte(p + "k"), Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT}})
	w.recv()
	w.create(&pb.WatchCreateRequest{Key: []byte(p + "k"), WatchId: 8,
		Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NODELETE}})
	w.recv()
	mustPut(t, c, p+"k", "v")
	m := w.recv()
	want(t, "puts go to the second", m.WatchId, int64(8))
	c.Delete(ctx(t), p+"k")
	m = w.recv()
	want(t, "deletes go to the first", m.WatchId, int64(0))
	w.quiet(50)
}

func TestWatchFuture(t *testing.T) {
	c, p := newClient(t), prefix(t)
	now := mustPut(t, c, p+"k", "v").Header.Revision
	w := openWatch(t)
	w.create(&pb.WatchCreateRequest{Key: []byte(p + "k"), StartRevision: now + 3})
	w.recv()
	for i := 0; i < 4; i++ {
		mustPut(t, c, p+"k", fmt.Sprint(i))
	}
	m := w.recv()
	want(t, "first event at the start revision", m.Events[0].Kv.ModRevision, now+3)
}

func TestWatchFragments(t *testing.T) {
	c, p := newClient(t), prefix(t)
	w := openWatch(t)
	w.create(&pb.WatchCreateRequest{Key: []byte(p), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(p)), Fragment: true, PrevKv: true})
	w.recv()
	big := make([]byte, 300<<10)
	for round := 0; round < 2; round++ {
		var ops []clientv3.Op
		for i := 0; i < 4; i++ {
			ops = append(ops, clientv3.OpPut(p+fmt.Sprint(i), string(big)))
		}
		if _, err := c.Txn(ctx(t)).Then(ops...).Commit(); err != nil {
			t.Fatal(err)
		}
	}
	total, fragments := 0, 0
	for total < 8 {
		m := w.recv()
		total += len(m.Events)
		if m.Fragment {
			fragments++
		}
	}
	if fragments == 0 {
		t.Fatal("a message above 2 MiB was not split")
	}
}

func TestWatchSurvivesHalfCloseAndEndsWhenCanceled(t *testing.T) {
	c, cancel := context.WithCancel(context.Background())
	stream, err := pb.NewWatchClient(rawConn(t)).Watch(c)
	must(t, err)
	stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("x")}}})
	stream.Recv()
	if err := stream.CloseSend(); err != nil {
		t.Fatal(err)
	}
	cl := newClient(t)
	mustPut(t, cl, "x", "after half-close")
	m, err := stream.Recv()
	if err != nil || len(m.Events) == 0 {
		t.Fatalf("half-close ends the watch: %v %v", m, err)
	}
	cancel()
	for err == nil {
		_, err = stream.Recv()
	}
	wantStatus(t, err, codes.Canceled, "context canceled")
}

func TestWatchProgressNotifyByClient(t *testing.T) {
	c, p := newClient(t), prefix(t)
	ch := c.Watch(clientv3.WithRequireLeader(ctx(t)), p, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	<-ch
	rev := mustPut(t, c, p+"a", "1").Header.Revision
	<-ch
	for tries := 0; tries < 50; tries++ {
		if err := c.RequestProgress(clientv3.WithRequireLeader(ctx(t))); err != nil {
			t.Fatal(err)
		}
		select {
		case r := <-ch:
			want(t, "progress", r.IsProgressNotify(), true)
			if r.Header.Revision < rev {
				t.Fatal("progress below an event")
			}
			return
		case <-time.After(200 * time.Millisecond):
		}
	}
	t.Fatal("no progress")
}
