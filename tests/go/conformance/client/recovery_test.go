package client

import (
	"context"
	"fmt"
	"math/rand"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
)

// The store's revision must not go back when the member is killed during a compaction. The test
// compacts at the current revision right after some deletes, so the compaction removes entries of
// the newest revisions.
func TestRevisionSurvivesAKillDuringCompaction(t *testing.T) {
	t.Parallel()
	for round := 0; round < 6; round++ {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			// Small batches with pauses make the compaction last about a second.
			m := startMember(t, "--compaction-batch-limit", "10", "--compaction-sleep-interval", "30ms")
			c := m.newClient()
			for i := 0; i < 300; i++ {
				mustPut(t, c, fmt.Sprintf("k%03d", i), "v")
			}
			var head int64
			for i := 296; i < 300; i++ {
				r, err := c.Delete(ctx(t), fmt.Sprintf("k%03d", i))
				must(t, err)
				head = r.Header.Revision
			}
			mustCompact(t, c, head)
			time.Sleep(time.Duration(round) * 150 * time.Millisecond)
			m.Kill()
			m.start()
			c = m.newClient()
			r := mustGet(t, c, "k", clientv3.WithPrefix())
			want(t, "keys", r.Count, int64(296))
			want(t, "revision", r.Header.Revision, head)
			want(t, "next", mustPut(t, c, "k000", "w").Header.Revision, head+1)
			_, err := c.Get(ctx(t), "k000", clientv3.WithRev(head-1))
			if err == nil || !strings.Contains(err.Error(), "required revision has been compacted") {
				t.Fatalf("reading below the compaction: %v", err)
			}
		})
	}
	t.Run("compaction at the tombstone", func(t *testing.T) {
		m := startMember(t)
		c := m.newClient()
		mustPut(t, c, "k", "v")
		d, err := c.Delete(ctx(t), "k")
		must(t, err)
		mustCompact(t, c, d.Header.Revision, clientv3.WithCompactPhysical())
		for _, end := range []func(){m.stop, m.Kill} {
			end()
			m.start()
			r := mustGet(t, c, "k")
			want(t, "count", r.Count, int64(0))
			want(t, "revision", r.Header.Revision, d.Header.Revision)
		}
		want(t, "next", mustPut(t, c, "k", "v").Header.Revision, d.Header.Revision+1)
	})
}

// A compaction that is interrupted by a kill must lead to the same HashKV as an uninterrupted
// compaction. The test checks the hash both while the restarted member resumes the compaction and
// after it has finished.
func TestHashIsUnaffectedByAnInterruptedCompaction(t *testing.T) {
	t.Parallel()
	prepare := func(flags ...string) (*member, int64) {
		m := startMember(t, flags...)
		c := m.newClient()
		var head int64
		for i := 0; i < 400; i++ {
			head = mustPut(t, c, fmt.Sprintf("k%02d", i%40), fmt.Sprint(i)).Header.Revision
		}
		for i := 0; i < 10; i++ {
			r, err := c.Delete(ctx(t), fmt.Sprintf("k%02d", i))
			must(t, err)
			head = r.Header.Revision
		}
		return m, head
	}
	hash := func(m *member) *clientv3.HashKVResponse {
		r, err := m.newClient().HashKV(ctx(t), m.ClientAddr(), 0)
		must(t, err)
		return r
	}
	twin, head := prepare()
	// Test a compaction at an older revision, and then one at the current revision. `twin` has the
	// same data as the member under test but is never killed, so it supplies the expected hash.
	for _, at := range []int64{head - 15, head} {
		mustCompact(t, twin.newClient(), at, clientv3.WithCompactPhysical())
		wanted := hash(twin)
		m, _ := prepare("--compaction-batch-limit", "10", "--compaction-sleep-interval", "30ms")
		// The hash depends on earlier compactions, so m needs the same ones as the reference member
		// `twin`. In the second loop iteration, `twin` has already been compacted at head-15.
		if at == head {
			mustCompact(t, m.newClient(), head-15, clientv3.WithCompactPhysical())
		}
		mustCompact(t, m.newClient(), at)
		time.Sleep(100 * time.Millisecond)
		m.Kill()
		m.start()
		for i := 0; i < 20; i++ {
			got := hash(m)
			want(t, "hash", got.Hash, wanted.Hash)
			want(t, "compact revision", got.CompactRevision, wanted.CompactRevision)
			want(t, "hash revision", got.HashRevision, wanted.HashRevision)
			time.Sleep(100 * time.Millisecond)
		}
		alarms, err := m.newClient().AlarmList(ctx(t))
		must(t, err)
		want(t, "alarms", len(alarms.Alarms), 0)
	}
}

type change struct {
	rev     int64
	key     string
	deleted bool
	value   string
}

// Deleted keys stay deleted after any compaction, and a watch from any retained revision delivers the exact history.
func TestDeletedKeysStayDeleted(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	c := m.newClient()
	var history []change
	write := func(key, value string) {
		t.Helper()
		history = append(history, change{mustPut(t, c, key, value).Header.Revision, key, false, value})
	}
	const n = 1000
	for i := 0; i < n; i++ {
		write(fmt.Sprintf("k%04d", i), "first")
	}
	for i := 0; i < n; i++ {
		k := fmt.Sprintf("k%04d", i)
		r, err := c.Delete(ctx(t), k)
		must(t, err)
		history = append(history, change{r.Header.Revision, k, true, ""})
		if i%3 == 0 {
			write(k, "again")
		}
	}
	head := history[len(history)-1].rev
	seed := time.Now().UnixNano()
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewSource(seed))
	firstTombstone := history[n].rev
	points := []int64{firstTombstone - 200, firstTombstone - 1, firstTombstone, firstTombstone + 1,
		firstTombstone + 600, head - 2, head - 1, head}
	for i, at := range points {
		var opts []clientv3.CompactOption
		if i%2 == 0 {
			opts = append(opts, clientv3.WithCompactPhysical())
		}
		mustCompact(t, c, at, opts...)
		checkModel(t, m, c, history, at, head, random)
		switch i % 3 {
		case 1:
			m.restart()
			checkModel(t, m, c, history, at, head, random)
		case 2:
			m.Kill()
			m.start()
			checkModel(t, m, c, history, at, head, random)
		}
	}
}

// checkModel compares ranges and watches at a sample of the retained revisions with the expected history.
func checkModel(t *testing.T, m *member, c *clientv3.Client, history []change, compact, head int64, random *rand.Rand) {
	t.Helper()
	revs := map[int64]bool{compact: true, head: true}
	for i := 0; i < 12; i++ {
		revs[compact+random.Int63n(head-compact+1)] = true
	}
	for rev := range revs {
		live := map[string]change{}
		for _, h := range history {
			if h.rev > rev {
				break
			}
			if h.deleted {
				delete(live, h.key)
			} else {
				live[h.key] = h
			}
		}
		got := mustGet(t, c, "k", clientv3.WithPrefix(), clientv3.WithRev(rev))
		want(t, fmt.Sprint("keys at ", rev), len(got.Kvs), len(live))
		for _, kv := range got.Kvs {
			h := live[string(kv.Key)]
			want(t, "value", string(kv.Value), h.value)
			want(t, "mod_revision", kv.ModRevision, h.rev)
		}
		checkWatch(t, m, history, rev)
	}
}

func checkWatch(t *testing.T, m *member, history []change, rev int64) {
	t.Helper()
	conn := m.rawConn()
	defer conn.Close()
	w := openWatchOn(t, conn)
	create := rangeOf("k")
	create.StartRevision = rev
	w.create(create)
	want(t, "created", w.recv().Created, true)
	var events []*mvccpb.Event
	for len(history) > 0 {
		if history[0].rev < rev {
			history = history[1:]
			continue
		}
		for len(events) == 0 {
			r := w.recv()
			if r.Canceled {
				t.Fatalf("watch from %d: %v", rev, r)
			}
			events = r.Events
		}
		e, h := events[0], history[0]
		if e.Kv.ModRevision != h.rev || string(e.Kv.Key) != h.key || (e.Type == mvccpb.Event_DELETE) != h.deleted ||
			string(e.Kv.Value) != h.value {
			t.Fatalf("watch from %d: %v, want %v", rev, e, h)
		}
		events, history = events[1:], history[1:]
	}
}

// The member applies many Raft entries that change no key, is killed, and must restart correctly.
// Such entries must still advance the applied index in the store. Otherwise the member could
// truncate its Raft log beyond that index, and the restart would not find the entries to replay.
func TestRestartAfterEntriesThatChangeNoKey(t *testing.T) {
	t.Parallel()
	m := startMember(t, "--snapshot-count", "10")
	c := m.newClient()
	rev := mustPut(t, c, "k", "v").Header.Revision
	for round := 0; round < 3; round++ {
		c = m.newClient()
		for i := 0; i < 100; i++ {
			if _, err := c.AlarmList(ctx(t)); err != nil {
				t.Fatal(err)
			}
			if code, text := m.Get("/health"); code != 200 {
				t.Fatal(text)
			}
		}
		before, err := c.Status(ctx(t), m.ClientAddr())
		must(t, err)
		m.Kill()
		m.start()
		c = m.newClient()
		after, err := c.Status(ctx(t), m.ClientAddr())
		must(t, err)
		if after.RaftAppliedIndex < before.RaftAppliedIndex || after.RaftIndex < before.RaftIndex {
			t.Fatalf("indices went back: %v, then %v", before, after)
		}
		r := mustGet(t, c, "k")
		want(t, "count", r.Count, int64(1))
		want(t, "revision", r.Header.Revision, rev)
	}
	want(t, "writable", mustPut(t, c, "k", "w").Header.Revision, rev+1)
}

const noSpace = "etcdserver: mvcc: database space exceeded"

// fill puts values until the quota is exceeded, and returns how many puts succeeded.
func fill(t *testing.T, c *clientv3.Client) int {
	t.Helper()
	value := strings.Repeat("f", 100<<10)
	for i := 0; i < 1000; i++ {
		if _, err := c.Put(ctx(t), fmt.Sprintf("fill/%04d", i), value); err != nil {
			if err.Error() != noSpace {
				t.Fatal(err)
			}
			return i
		}
	}
	t.Fatal("100 MB went into a quota of 16 MB")
	return 0
}

func TestRecoveryFromTheNoSpaceAlarm(t *testing.T) {
	t.Parallel()
	// Below 16 MiB, Mainstay behaves like etcd. From 16 MiB on, it grants leases from its reserve.
	const quota = "16777215"
	t.Run("only requests that need space fail", func(t *testing.T) {
		m := startMember(t, "--quota-backend-bytes", quota)
		c := m.newClient()
		l, err := c.Grant(ctx(t), 300)
		must(t, err)
		mustPut(t, c, "leased", "v", clientv3.WithLease(l.ID))
		mustPut(t, c, "d1", "v")
		mustPut(t, c, "d2", "v")
		n := fill(t, c)
		most := 170
		// Allow etcd to overshoot the quota further. It updates its database size only when it commits to
		// bbolt, which happens every 100 ms.
		if !isMainstay(t) {
			most = 340
		}
		if n < 80 || n > most {
			t.Fatalf("%d values of 100 KiB fit into 16 MiB", n)
		}
		alarms, err := c.AlarmList(ctx(t))
		must(t, err)
		want(t, "alarms", len(alarms.Alarms), 1)
		want(t, "alarm", alarms.Alarms[0].Alarm, pb.AlarmType_NOSPACE)
		kv, lease := pb.NewKVClient(m.rawConn()), pb.NewLeaseClient(m.rawConn())
		for name, call := range map[string]func() error{
			"put": func() error { _, err := kv.Put(ctx(t), &pb.PutRequest{Key: []byte("a")}); return err },
			"txn put": func() error {
				_, err := kv.Txn(ctx(t), &pb.TxnRequest{Success: []*pb.RequestOp{put("a", "")}})
				return err
			},
			"lease grant": func() error { _, err := lease.LeaseGrant(ctx(t), &pb.LeaseGrantRequest{TTL: 60}); return err },
		} {
			t.Log(name)
			wantStatus(t, call(), codes.ResourceExhausted, noSpace)
		}
		for name, call := range map[string]func() error{
			"range":        func() error { _, err := c.Get(ctx(t), "d1"); return err },
			"read txn":     func() error { _, err := c.Txn(ctx(t)).Then(clientv3.OpGet("d1")).Commit(); return err },
			"delete":       func() error { _, err := c.Delete(ctx(t), "d1"); return err },
			"delete txn":   func() error { _, err := c.Txn(ctx(t)).Then(clientv3.OpDelete("d2")).Commit(); return err },
			"lease revoke": func() error { _, err := c.Revoke(ctx(t), l.ID); return err },
			"member list":  func() error { _, err := c.MemberList(ctx(t)); return err },
			"compact":      func() error { _, err := c.Compact(ctx(t), mustGet(t, c, "x").Header.Revision-1); return err },
		} {
			if err := call(); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
		}
		for _, k := range []string{"d1", "d2", "leased"} {
			want(t, k+" is gone", mustGet(t, c, k).Count, int64(0))
		}
		code, text := m.Get("/health")
		want(t, "health", code, 503)
		want(t, "its text", text, `{"health":"false","reason":"ALARM NOSPACE"}`+"\n")
		code, _ = m.Get("/livez")
		want(t, "livez", code, 200)
		m.restart()
		_, err = m.newClient().Put(ctx(t), "a", "v")
		if err == nil || err.Error() != noSpace {
			t.Fatalf("the alarm must survive a restart: %v", err)
		}
	})
	emptied := func(t *testing.T, quota string) (*member, *clientv3.Client) {
		m := startMember(t, "--quota-backend-bytes", quota)
		c := m.newClient()
		fill(t, c)
		d, err := c.Delete(ctx(t), "fill/", clientv3.WithPrefix())
		must(t, err)
		mustCompact(t, c, d.Header.Revision, clientv3.WithCompactPhysical())
		return m, c
	}
	disarm := func(t *testing.T, c *clientv3.Client) {
		if _, err := c.AlarmDisarm(ctx(t), &clientv3.AlarmMember{}); err != nil {
			t.Fatal(err)
		}
	}
	t.Run("compact and disarm", func(t *testing.T) {
		m, c := emptied(t, quota)
		// etcd 3.7.1 needs a defragmentation first. It compares its file size with the quota, and a
		// compaction alone does not shrink the file.
		if !isMainstay(t) {
			if _, err := c.Defragment(ctx(t), m.ClientAddr()); err != nil {
				t.Fatal(err)
			}
		}
		disarm(t, c)
		for i := 0; i < 50; i++ {
			mustPut(t, c, fmt.Sprint("a", i), strings.Repeat("v", 100<<10))
		}
		a, err := c.AlarmList(ctx(t))
		must(t, err)
		want(t, "alarms", len(a.Alarms), 0)
	})
	t.Run("the alarm clears automatically", func(t *testing.T) {
		_, c := emptied(t, "16777216")
		if !isMainstay(t) {
			t.Skip("etcd 3.7.1 keeps the alarm until it is disarmed")
		}
		eventually(t, "the alarm clears after a compaction, without defragmentation and disarm", func() bool {
			a, err := c.AlarmList(ctx(t))
			must(t, err)
			return len(a.Alarms) == 0
		})
		mustPut(t, c, "a", "v")
	})
	t.Run("a larger quota after a restart", func(t *testing.T) {
		m := startMember(t, "--quota-backend-bytes", quota)
		fill(t, m.newClient())
		m.flags = []string{"--quota-backend-bytes", "67108864"}
		m.restart()
		c := m.newClient()
		disarm(t, c)
		for i := 0; i < 100; i++ {
			mustPut(t, c, fmt.Sprint("a", i), strings.Repeat("v", 100<<10))
		}
	})
}

var watchGauges = []string{"etcd_debugging_mvcc_watcher_total", "etcd_debugging_mvcc_watch_stream_total",
	"etcd_debugging_mvcc_slow_watcher_total", "etcd_debugging_mvcc_pending_events_total"}

// Watches on a compacted revision that are canceled or closed immediately must leave the watcher gauges at 0.
func TestWatcherGaugesAreNeverNegative(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	c := m.newClient()
	for i := 0; i < 100; i++ {
		mustPut(t, c, "k", "v")
	}
	mustCompact(t, c, 90)
	quit, scraped := make(chan struct{}), make(chan string, 1)
	go func() {
		defer close(scraped)
		for {
			select {
			case <-quit:
				return
			case <-time.After(50 * time.Millisecond):
			}
			for _, g := range watchGauges {
				if v, ok := m.metric(g); !ok || v < 0 {
					scraped <- fmt.Sprintf("%s is %v (there: %v)", g, v, ok)
					return
				}
			}
		}
	}()
	workers, each := 8, workload(250, 1250)
	var group sync.WaitGroup
	for n := 0; n < workers; n++ {
		group.Add(1)
		go func() {
			defer group.Done()
			watch := pb.NewWatchClient(m.rawConn())
			for i := 0; i < each; i++ {
				life, cancel := context.WithTimeout(context.Background(), patience)
				stream, err := watch.Watch(life)
				if err != nil {
					t.Error(err)
					cancel()
					return
				}
				stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
					CreateRequest: &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 5, WatchId: 1}}})
				cancelIt := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{
					CancelRequest: &pb.WatchCancelRequest{WatchId: 1}}}
				switch i % 4 {
				case 0: // Cancel the watch before the server has confirmed it.
					stream.Send(cancelIt)
				case 1: // Cancel the watch after the server has confirmed it.
					stream.Recv()
					stream.Send(cancelIt)
				case 2: // Close the stream after the server has confirmed the watch.
					stream.Recv()
				case 3: // Read until the server cancels the watch, and then cancel it again.
					for {
						r, err := stream.Recv()
						if err != nil || r.Canceled {
							break
						}
					}
					stream.Send(cancelIt)
				}
				cancel()
			}
		}()
	}
	group.Wait()
	close(quit)
	if bad := <-scraped; bad != "" {
		t.Fatal(bad)
	}
	for _, g := range watchGauges {
		eventually(t, g+" is 0 at rest", func() bool {
			v, ok := m.metric(g)
			if !ok || v < 0 {
				t.Fatalf("%s is %v (there: %v)", g, v, ok)
			}
			return v == 0
		})
	}
	live := openWatchOn(t, m.rawConn())
	live.create(&pb.WatchCreateRequest{Key: []byte("k")})
	live.recv()
	v, _ := m.metric("etcd_debugging_mvcc_watcher_total")
	want(t, "a live watch counts", v, 1.0)
}
