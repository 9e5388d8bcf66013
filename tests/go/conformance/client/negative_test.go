package client

import (
	"math"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
)

const (
	compactedText = "etcdserver: mvcc: required revision has been compacted"
	// emptyHash is HashKV without any key-value: the CRC-32C of the bucket name "key".
	emptyHash = uint32(1084519789)
)

// Tests requests with a negative revision. A range reads the current revision. A range inside a txn
// fails with a "compacted" error. HashKV hashes no keys.
func TestNegativeRevisions(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	conn := m.rawConn()
	kv, maintenance := pb.NewKVClient(conn), pb.NewMaintenanceClient(conn)
	for _, value := range []string{"1", "2", "3"} {
		if _, err := kv.Put(ctx(t), &pb.PutRequest{Key: []byte("a"), Value: []byte(value)}); err != nil {
			t.Fatal(err)
		}
	}
	hash := func(revision, compact int64) {
		t.Helper()
		r, err := maintenance.HashKV(ctx(t), &pb.HashKVRequest{Revision: revision})
		must(t, err)
		want(t, "hash", r.Hash, emptyHash)
		want(t, "hash_revision", r.HashRevision, revision)
		want(t, "compact_revision", r.CompactRevision, compact)
		want(t, "header revision", r.Header.Revision, int64(4))
	}
	read := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("a")}}}
	write := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("b")}}}
	txns := func(revision int64, compacted bool) {
		t.Helper()
		read.GetRequestRange().Revision = revision
		for _, ops := range [][]*pb.RequestOp{{read}, {read, write}} {
			r, err := kv.Txn(ctx(t), &pb.TxnRequest{Success: ops})
			if compacted {
				wantStatus(t, err, codes.OutOfRange, compactedText)
				continue
			}
			must(t, err)
			want(t, "value in a txn", string(r.Responses[0].GetResponseRange().Kvs[0].Value), "3")
		}
	}
	for _, revision := range []int64{-1, -2, math.MinInt64} {
		hash(revision, -1)
		// Expect the txns to fail with a "compacted" error only for revisions below -1. The store has
		// never been compacted, so its compact revision is -1.
		txns(revision, revision < -1)
		r, err := kv.Range(ctx(t), &pb.RangeRequest{Key: []byte("a"), Revision: revision})
		must(t, err)
		want(t, "value", string(r.Kvs[0].Value), "3")
		_, err = kv.Compact(ctx(t), &pb.CompactionRequest{Revision: revision})
		wantStatus(t, err, codes.OutOfRange, compactedText)
	}
	if _, err := kv.Compact(ctx(t), &pb.CompactionRequest{Revision: 3, Physical: true}); err != nil {
		t.Fatal(err)
	}
	hash(-1, 3)
	txns(-1, true)
}

// Tests negative values in the other numeric fields of a range request.
func TestNegativeLimitsAndFilters(t *testing.T) {
	t.Parallel()
	kv := pb.NewKVClient(startMember(t).rawConn())
	for _, key := range []string{"a", "b", "c"} {
		if _, err := kv.Put(ctx(t), &pb.PutRequest{Key: []byte(key)}); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		request *pb.RangeRequest
		kvs     int
		more    bool
	}{
		{&pb.RangeRequest{Limit: -1}, 3, false},
		{&pb.RangeRequest{Limit: math.MinInt64}, 3, false},
		{&pb.RangeRequest{MinModRevision: -1}, 3, false},
		{&pb.RangeRequest{MinCreateRevision: -1}, 3, false},
		{&pb.RangeRequest{MaxModRevision: -1}, 0, false},
		{&pb.RangeRequest{MaxCreateRevision: -1}, 0, false},
	} {
		c.request.Key, c.request.RangeEnd = []byte("a"), []byte("d")
		r, err := kv.Range(ctx(t), c.request)
		must(t, err)
		want(t, c.request.String()+" records", len(r.Kvs), c.kvs)
		want(t, c.request.String()+" more", r.More, c.more)
		want(t, c.request.String()+" count", r.Count, int64(3))
	}
}

// Revision 0 is a valid compaction target on a store that was never compacted. Compacting at 0 a
// second time fails. In a HashKV request, revision 0 normally means the current revision. After
// this compaction, HashKV instead returns the hash that the compaction saved for revision 0.
func TestCompactAtZero(t *testing.T) {
	t.Parallel()
	conn := startMember(t).rawConn()
	kv, maintenance := pb.NewKVClient(conn), pb.NewMaintenanceClient(conn)
	if _, err := kv.Put(ctx(t), &pb.PutRequest{Key: []byte("a")}); err != nil {
		t.Fatal(err)
	}
	if _, err := kv.Compact(ctx(t), &pb.CompactionRequest{Physical: true}); err != nil {
		t.Fatal(err)
	}
	_, err := kv.Compact(ctx(t), &pb.CompactionRequest{Physical: true})
	wantStatus(t, err, codes.OutOfRange, compactedText)
	r, err := maintenance.HashKV(ctx(t), &pb.HashKVRequest{})
	must(t, err)
	want(t, "hash", r.Hash, emptyHash)
	want(t, "hash_revision", r.HashRevision, int64(0))
	want(t, "compact_revision", r.CompactRevision, int64(-1))
}
