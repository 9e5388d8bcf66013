package history

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// fakeMember responds to every request at a fixed revision.
type fakeMember struct {
	clientv3.KV
	clientv3.Maintenance
	revision int64
	hash     uint32
}

func (m fakeMember) Put(context.Context, string, string, ...clientv3.OpOption) (*clientv3.PutResponse, error) {
	return &clientv3.PutResponse{Header: &pb.ResponseHeader{Revision: m.revision}}, nil
}

func (m fakeMember) Get(context.Context, string, ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	return &clientv3.GetResponse{Header: &pb.ResponseHeader{Revision: m.revision}}, nil
}

func (m fakeMember) HashKV(context.Context, string, int64) (*clientv3.HashKVResponse, error) {
	return &clientv3.HashKVResponse{Hash: m.hash}, nil
}

func expectFailure(t *testing.T, c *Checker, wanted string) {
	t.Helper()
	got := strings.Join(c.Failures(), "\n")
	if (wanted == "") != (got == "") || !strings.Contains(got, wanted) {
		t.Errorf("the checker says %q, wanted %q", got, wanted)
	}
}

func TestAReadMustNotBeOlderThanAnAcknowledgedWrite(t *testing.T) {
	for readAt, wanted := range map[int64]string{5: "", 4: "get responded at revision 4, after 5 was known"} {
		c := NewChecker(true)
		if _, err := c.Put(t.Context(), fakeMember{revision: 5}, "a", "1", 0); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Get(t.Context(), fakeMember{revision: readAt}, "b"); err != nil {
			t.Fatal(err)
		}
		expectFailure(t, c, wanted)
	}
}

func TestWatcherFindsEachFault(t *testing.T) {
	long := strings.Repeat("x", 100)
	event := func(revision int64, value string) *clientv3.Event {
		return &clientv3.Event{Kv: &mvccpb.KeyValue{Key: []byte("a"), Value: []byte(value), CreateRevision: 2,
			ModRevision: revision, Version: revision - 1}}
	}
	stored := []*clientv3.Event{event(2, long), event(3, long), event(4, long)}
	for name, test := range map[string]struct {
		wanted string
		seen   []*clientv3.Event
	}{
		"good":        {"", stored},
		"hole":        {"revision 4 arrived instead of 3", []*clientv3.Event{stored[0], stored[2]}},
		"repetition":  {"revision 2 arrived instead of 4", []*clientv3.Event{stored[0], stored[1], stored[0]}},
		"wrong value": {"the live watch saw at revision 2", []*clientv3.Event{event(2, long+"y")}},
		"not stored":  {"the live watch saw at revision 5", append(stored[:3:3], event(5, long))},
	} {
		t.Run(name, func(t *testing.T) {
			c := NewChecker(true)
			for _, e := range stored {
				if _, err := c.Put(t.Context(), fakeMember{revision: e.Kv.ModRevision}, "a", long, 0); err != nil {
					t.Fatal(err)
				}
			}
			w := c.NewWatcher(2)
			w.Record(test.seen)
			for _, group := range byRevision(stored) {
				c.replay(group)
			}
			w.Compare()
			expectFailure(t, c, test.wanted)
		})
	}
}

func TestCompareHashesFindsAMemberThatDiffers(t *testing.T) {
	member := func(hash uint32) *clientv3.Client {
		// The client connects only when a request needs the connection, and the fake answers all requests.
		c, err := clientv3.New(clientv3.Config{Endpoints: []string{"unix://absent"}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		c.KV, c.Maintenance = fakeMember{revision: 9}, fakeMember{hash: hash}
		return c
	}
	if err := CompareHashes([]*clientv3.Client{member(1), member(1), member(1)}, time.Minute); err != nil {
		t.Errorf("equal hashes: %v", err)
	}
	err := CompareHashes([]*clientv3.Client{member(1), member(1), member(2)}, time.Minute)
	if !errors.Is(err, ErrHashesDiffer) {
		t.Errorf("different hashes: %v", err)
	}
}
