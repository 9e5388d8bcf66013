package client

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
)

const (
	duplicateKey = "etcdserver: duplicate key given in txn request"
	compacted    = "etcdserver: mvcc: required revision has been compacted"
	future       = "etcdserver: mvcc: required revision is a future revision"
)

func put(k, v string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(k), Value: []byte(v)}}}
}
func del(k, end string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{
		RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(k), RangeEnd: []byte(end)}}}
}
func rng(k string, rev int64) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte(k), Revision: rev}}}
}
func txn(success ...*pb.RequestOp) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: success}}}
}

func TestTxnNestedSeesThePreState(t *testing.T) {
	c, p := newClient(t), prefix(t)
	kv := kvClient(t)
	nested := &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: []byte(p + "a"), Target: pb.Compare_VERSION, Result: pb.Compare_EQUAL,
			TargetUnion: &pb.Compare_Version{Version: 0}}},
		Success: []*pb.RequestOp{put(p+"b", "pre")},
		Failure: []*pb.RequestOp{put(p+"b", "post")},
	}}}
	r, err := kv.Txn(ctx(t), &pb.TxnRequest{Success: []*pb.RequestOp{put(p+"a", "1"), nested}})
	must(t, err)
	want(t, "compare ran before the outer put", string(mustGet(t, c, p+"b").Kvs[0].Value), "pre")
	want(t, "nested header is zero", r.Responses[1].GetResponseTxn().Header.Revision, int64(0))
	a, b := mustGet(t, c, p+"a").Kvs[0], mustGet(t, c, p+"b").Kvs[0]
	want(t, "one revision", a.ModRevision, b.ModRevision)
}

func TestTxnCompareRules(t *testing.T) {
	c, p := newClient(t), prefix(t)
	kv := kvClient(t)
	mustPut(t, c, p+"1", "x")
	mustPut(t, c, p+"2", "y")
	holds := func(cmp *pb.Compare) bool {
		r, err := kv.Txn(ctx(t), &pb.TxnRequest{Compare: []*pb.Compare{cmp}})
		must(t, err)
		return r.Succeeded
	}
	missing := []byte(p + "none")
	want(t, "value of a missing key is never equal",
		holds(&pb.Compare{Key: missing, Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{}}), false)
	want(t, "nor different",
		holds(&pb.Compare{Key: missing, Target: pb.Compare_VALUE, Result: pb.Compare_NOT_EQUAL,
			TargetUnion: &pb.Compare_Value{Value: []byte("q")}}), false)
	want(t, "version of a missing key is 0",
		holds(&pb.Compare{Key: missing, Target: pb.Compare_VERSION, TargetUnion: &pb.Compare_Version{}}), true)
	end := []byte(clientv3.GetPrefixRangeEnd(p))
	want(t, "every key of a range must hold",
		holds(&pb.Compare{Key: []byte(p), RangeEnd: end, Target: pb.Compare_VALUE, Result: pb.Compare_LESS,
			TargetUnion: &pb.Compare_Value{Value: []byte("y")}}), false)
	want(t, "and does here",
		holds(&pb.Compare{Key: []byte(p), RangeEnd: end, Target: pb.Compare_VALUE, Result: pb.Compare_LESS,
			TargetUnion: &pb.Compare_Value{Value: []byte("z")}}), true)
	want(t, "missing operand is 0", holds(&pb.Compare{Key: missing, Target: pb.Compare_LEASE}), true)
}

func TestRangeStream(t *testing.T) {
	c, p := newClient(t), prefix(t)
	for i := 0; i < 300; i++ {
		mustPut(t, c, p+string(rune('a'+i%26))+string(rune('0'+i/26)), strings.Repeat("v", 100))
	}
	kv := kvClient(t)
	req := &pb.RangeRequest{Key: []byte(p), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(p))}
	whole, err := kv.Range(ctx(t), req)
	must(t, err)
	stream, err := kv.RangeStream(ctx(t), req)
	must(t, err)
	var kvs []*mvccpb.KeyValue
	var last *pb.RangeResponse
	for {
		m, err := stream.Recv()
		if err != nil {
			break
		}
		if last != nil && last.Header != nil {
			t.Fatal("only the last chunk has a header")
		}
		last = m.RangeResponse
		kvs = append(kvs, last.Kvs...)
	}
	want(t, "keys", len(kvs), len(whole.Kvs))
	want(t, "count", last.Count, whole.Count)
	want(t, "first", string(kvs[0].Key), string(whole.Kvs[0].Key))
	if last.Header.GetRevision() == 0 {
		t.Fatal("header on the last chunk")
	}
}

// If a range has a sort target but no order, etcd sorts only the first limit+1 keys. Mainstay sorts all keys.
func TestSortTargetWithoutAnOrder(t *testing.T) {
	c, p := newClient(t), prefix(t)
	for _, k := range []string{"c", "a", "b", "d"} {
		mustPut(t, c, p+k, "v")
	}
	oldest := "a"
	if isMainstay(t) {
		oldest = "c"
	}
	byCreation := clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortNone)
	want(t, "first key", keysOf(mustGet(t, c, p, clientv3.WithPrefix(), byCreation, clientv3.WithLimit(1)), p), oldest)
}

// The differential test lowers the limits, so their defaults are tested here.
func TestDefaultRequestLimits(t *testing.T) {
	kv := kvClient(t)
	_, err := kv.Txn(ctx(t), &pb.TxnRequest{Success: slices.Repeat([]*pb.RequestOp{rng("a", 0)}, 129)})
	wantStatus(t, err, codes.InvalidArgument, "etcdserver: too many operations in txn request")
	_, err = kv.Put(ctx(t), &pb.PutRequest{Key: []byte("a"), Value: make([]byte, 1600000)})
	wantStatus(t, err, codes.InvalidArgument, "etcdserver: request is too large")
	_, err = kv.Put(ctx(t), &pb.PutRequest{Key: []byte("a"), Value: make([]byte, 3<<20)})
	if err == nil || !strings.Contains(err.Error(), "grpc: received message larger than max (") {
		t.Fatal(err)
	}
}

// A txn is rejected if it puts a key that it also deletes. As in etcd, an open-ended delete (range
// end "\x00") is exempt. A txn with such a delete is accepted, and its operations are applied in
// order.
func TestOverlappingWritesInATxn(t *testing.T) {
	c, p := newClient(t), prefix(t)
	kv := kvClient(t)
	a, b := p+"a", p+"b"
	// The open-ended deletes below reach beyond this test's prefix and remove keys that other tests
	// left on the shared server. That is harmless, because no test needs those keys again.
	forms := []struct {
		name    string
		ops     []*pb.RequestOp
		refused bool
		stays   string
	}{
		{"open-ended delete, then put", []*pb.RequestOp{del(a, "\x00"), put(b, "new")}, false, "b"},
		{"finite delete over put", []*pb.RequestOp{del(a, p+"c"), put(b, "new")}, true, "a b"},
		{"delete of the put key", []*pb.RequestOp{del(b, ""), put(b, "new")}, true, "a b"},
		{"open-ended delete from the put key", []*pb.RequestOp{del(a, "\x00"), put(a, "new")}, false, "a"},
		{"put, then finite delete", []*pb.RequestOp{put(b, "new"), del(a, p+"c")}, true, "a b"},
		{"put, then open-ended delete", []*pb.RequestOp{put(b, "new"), del(a, "\x00")}, false, ""},
		{"delete twice", []*pb.RequestOp{del(a, p+"c"), del(a, p+"c")}, false, ""},
		{"nested delete, then nested put", []*pb.RequestOp{txn(del(a, "")), txn(put(a, "1"))}, true, "a b"},
		{"nested put, then nested delete", []*pb.RequestOp{txn(put(a, "1")), txn(del(a, ""))}, false, "b"},
		{"nested put, then put", []*pb.RequestOp{txn(put(b, "1")), put(b, "2")}, true, "a b"},
		{"put, then nested put", []*pb.RequestOp{put(b, "1"), txn(put(b, "2"))}, true, "a b"},
		{"delete, then nested put", []*pb.RequestOp{del(a, p+"c"), txn(put(b, "2"))}, true, "a b"},
		{"nested delete, then put", []*pb.RequestOp{txn(del(a, p+"c")), put(b, "2")}, true, "a b"},
		{"put twice", []*pb.RequestOp{put(b, "1"), put(b, "2")}, true, "a b"},
	}
	for _, f := range forms {
		for _, nested := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, nested %v", f.name, nested), func(t *testing.T) {
				mustPut(t, c, a, "old")
				before := mustPut(t, c, b, "old").Header.Revision
				ops := f.ops
				if nested {
					ops = []*pb.RequestOp{txn(f.ops...)}
				}
				r, err := kv.Txn(ctx(t), &pb.TxnRequest{Success: ops})
				after := mustGet(t, c, p, clientv3.WithPrefix())
				if f.refused {
					wantStatus(t, err, codes.InvalidArgument, duplicateKey)
					want(t, "revision", after.Header.Revision, before)
				} else {
					must(t, err)
					want(t, "one revision", r.Header.Revision, before+1)
					want(t, "and no more", after.Header.Revision, before+1)
				}
				want(t, "keys", keysOf(after, p), f.stays)
			})
		}
	}
}

// A txn that contains a failing operation writes nothing, regardless of the position of that operation.
func TestFailedTxnWritesNothing(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	c := m.newClient()
	kv := pb.NewKVClient(m.rawConn())
	for i := 0; i < 20; i++ {
		mustPut(t, c, "k", "v")
	}
	mustCompact(t, c, 10)
	head := mustGet(t, c, "k").Header.Revision
	hash, err := c.HashKV(ctx(t), m.ClientAddr(), 0)
	must(t, err)
	for _, bad := range []struct {
		rev  int64
		text string
	}{{-1, compacted}, {5, compacted}, {head + 1, future}, {head + 100, future}} {
		for name, ops := range map[string][]*pb.RequestOp{
			"range first":  {rng("k", bad.rev), put("m", "x")},
			"put first":    {put("m", "x"), rng("k", bad.rev)},
			"nested range": {put("m", "x"), txn(rng("k", bad.rev))},
			"nested put":   {txn(put("m", "x")), rng("k", bad.rev)},
			"after delete": {del("k", ""), put("m", "x"), rng("k", bad.rev)},
		} {
			_, err := kv.Txn(ctx(t), &pb.TxnRequest{Success: ops})
			t.Log(name, bad.rev)
			wantStatus(t, err, codes.OutOfRange, bad.text)
			r := mustGet(t, c, "m")
			want(t, "m", r.Count, int64(0))
			want(t, "revision", r.Header.Revision, head)
		}
	}
	after, err := c.HashKV(ctx(t), m.ClientAddr(), 0)
	must(t, err)
	want(t, "hash", after.Hash, hash.Hash)
	m.restart()
	c = m.newClient()
	want(t, "after a restart", mustGet(t, c, "m").Header.Revision, head)
}

// Pages that are read at one revision contain every key exactly once, despite concurrent writes.
func TestPagingAtOneRevisionIgnoresConcurrentWrites(t *testing.T) {
	c, p := newClient(t), prefix(t)
	for i := 0; i < 10; i++ {
		mustPut(t, c, fmt.Sprintf("%s%02d", p, i), "v")
	}
	end := clientv3.WithRange(clientv3.GetPrefixRangeEnd(p))
	page := mustGet(t, c, p, end, clientv3.WithLimit(3))
	rev := page.Header.Revision
	want(t, "count of all", page.Count, int64(10))
	quit, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for i := 0; ; i++ {
			select {
			case <-quit:
				return
			default:
			}
			c.Put(context.Background(), fmt.Sprintf("%s%02dx", p, i%10), "later")
			c.Delete(context.Background(), fmt.Sprintf("%s%02d", p, i%10))
			c.Put(context.Background(), fmt.Sprintf("%s%02d", p, (i+5)%10), "changed")
		}
	}()
	eventually(t, "another writer is at work", func() bool { return mustGet(t, c, p).Header.Revision > rev+5 })
	left := page.Count
	var keys []string
	for {
		for _, kv := range page.Kvs {
			keys = append(keys, strings.TrimPrefix(string(kv.Key), p))
			if kv.ModRevision > rev {
				t.Errorf("%q was written at %d, read at %d", kv.Key, kv.ModRevision, rev)
			}
		}
		want(t, "count from the start key", page.Count, left)
		if !page.More {
			break
		}
		left -= int64(len(page.Kvs))
		page = mustGet(t, c, string(page.Kvs[len(page.Kvs)-1].Key)+"\x00", end, clientv3.WithLimit(3), clientv3.WithRev(rev))
		if page.Header.Revision <= rev {
			t.Errorf("the header has revision %d, which is not the current one", page.Header.Revision)
		}
	}
	close(quit)
	<-done
	want(t, "keys", strings.Join(keys, " "), "00 01 02 03 04 05 06 07 08 09")
	from := mustGet(t, c, p+"04", end, clientv3.WithLimit(1), clientv3.WithRev(rev))
	want(t, "a start key without a zero byte is included", keysOf(from, p), "04")
	want(t, "count from it", from.Count, int64(6))
	want(t, "count only at that revision", mustGet(t, c, p+"04", end, clientv3.WithCountOnly(), clientv3.WithRev(rev)).Count, int64(6))
}

// Tests half-open, open-ended and inverted ranges, and watches with an empty key, on a store that holds nothing else.
func TestRangeBoundariesOnAFreshStore(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	c := m.newClient()
	kv := pb.NewKVClient(m.rawConn())
	for _, k := range []string{"a", "a\xff", "b", "\xff", "\xff\xff"} {
		mustPut(t, c, k, "v")
	}
	for _, r := range []struct{ from, end, keys string }{
		{"a\xff", "b", "a\xff"}, {"\xff", "\x00", "\xff \xff\xff"}, {"\x00", "\x00", "a a\xff b \xff \xff\xff"},
		{"b", "a", ""}, {"a", "a", ""}, {"a", "b", "a a\xff"}, {"a", "", "a"}, {"\xff\xff", "\x00", "\xff\xff"},
		{"\xff", "\xff\xff", "\xff"}, {"a", "\x00\x01", ""}, {"\x00", "\x00\x01", ""}, {"a", "\x00\x00", ""},
	} {
		var out []string
		got, err := kv.Range(ctx(t), &pb.RangeRequest{Key: []byte(r.from), RangeEnd: []byte(r.end)})
		must(t, err)
		for _, k := range got.Kvs {
			out = append(out, string(k.Key))
		}
		what := fmt.Sprintf("[%q, %q)", r.from, r.end)
		want(t, what, strings.Join(out, " "), r.keys)
		want(t, "count of "+what, got.Count, int64(len(out)))
		got, err = kv.Range(ctx(t), &pb.RangeRequest{Key: []byte(r.from), RangeEnd: []byte(r.end), CountOnly: true})
		must(t, err)
		want(t, "count only of "+what, got.Count, int64(len(out)))
		if r.keys == "" {
			d, err := kv.DeleteRange(ctx(t), &pb.DeleteRangeRequest{Key: []byte(r.from), RangeEnd: []byte(r.end)})
			must(t, err)
			want(t, "deleted from "+what, d.Deleted, int64(0))
			want(t, "revision", d.Header.Revision, int64(6))
		}
	}
	w := openWatchOn(t, m.rawConn())
	w.create(&pb.WatchCreateRequest{StartRevision: 2, WatchId: 1}) // An empty key means the single key "\0".
	w.create(&pb.WatchCreateRequest{StartRevision: 2, WatchId: 2, RangeEnd: []byte{0}})
	w.create(&pb.WatchCreateRequest{StartRevision: 2, WatchId: 3, Key: []byte("b"), RangeEnd: []byte{0, 1}})
	mustPut(t, c, "\x00", "zero")
	var one, all string
	refused := false
	for !strings.HasSuffix(all, "|\x00") || one == "" || !refused {
		r := w.recv()
		if r.Canceled {
			want(t, "reason of an empty range", r.CancelReason, "mvcc: watcher range is empty")
			refused = true
		}
		for _, e := range r.Events {
			if r.WatchId == 1 {
				one += string(e.Kv.Key)
			} else {
				all += "|" + string(e.Kv.Key)
			}
		}
	}
	want(t, "an empty key is the first key", one, "\x00")
	want(t, "an open end is all of it", all, "|a|a\xff|b|\xff|\xff\xff|\x00")
}
