package main

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"mainstay/tests/harness"
	"mainstay/tests/harness/cluster"
	"mainstay/tests/history"
)

// The package history tests the checks for lost and doubled writes, stale reads, holes in watches and differing hashes.

// second returns a time on the tests' own clock.
func second(n float64) time.Time {
	return time.Unix(1000, 0).Add(time.Duration(n * float64(time.Second)))
}

func TestALeaseMustNotExpireBeforeItsPromise(t *testing.T) {
	for name, test := range map[string]struct {
		deletions  []float64 // When each watch saw the deletion. The lease is promised until second 10.
		violations int
	}{
		"never deleted":              {nil, 0},
		"deleted on time":            {[]float64{10}, 0},
		"deleted early":              {[]float64{9.9}, 1},
		"one watch saw it very late": {[]float64{30, 9, 20}, 1},
	} {
		owner, observer := &client{leases: []*lease{{key: "l", ttl: 5, promisedUntil: second(10)}}}, &client{}
		for _, at := range test.deletions {
			observer.watches = append(observer.watches, &watch{deleted: map[string]time.Time{"l": second(at), "other": second(1)}})
		}
		if got := earlyExpiries([]*client{owner, observer}); len(got) != test.violations {
			t.Errorf("%s: %q", name, got)
		}
	}
}

// confirmingStream confirms each renewal with a fixed TTL.
type confirmingStream struct {
	pb.Lease_LeaseKeepAliveClient
	ttl int64
}

func (confirmingStream) Send(*pb.LeaseKeepAliveRequest) error { return nil }
func (s confirmingStream) Recv() (*pb.LeaseKeepAliveResponse, error) {
	return &pb.LeaseKeepAliveResponse{TTL: s.ttl}, nil
}

func TestAPromiseRunsFromTheSendingOfTheConfirmedRenewal(t *testing.T) {
	for ttl, want := range map[int64]time.Time{5: second(6), 0: {}} { // The TTL 0 means that the lease is gone.
		l := &lease{}
		stream := &timedStream{Lease_LeaseKeepAliveClient: confirmingStream{ttl: ttl}, lease: l, unanswered: []time.Time{second(1)}}
		sendErr := stream.Send(nil)
		if _, err := stream.Recv(); err != nil || sendErr != nil {
			t.Fatal(sendErr, err)
		}
		if got, _ := l.state(); !got.Equal(want) || len(stream.unanswered) != 1 {
			t.Errorf("TTL %d: promised until %v instead of %v, with %d unanswered renewals", ttl, got, want, len(stream.unanswered))
		}
	}
}

func TestARefusedWriteMustNotBeApplied(t *testing.T) {
	c := &client{requests: []request{
		{write: true, key: "refused", err: rpctypes.ErrNoLeader},
		{write: true, key: "stored, timed out", err: context.DeadlineExceeded},
		{write: false, key: "stored, read", err: rpctypes.ErrNoLeader},
		{write: true, key: "stored, refused", err: rpctypes.ErrNoLeader},
		{write: true, key: "stored, sent away", err: status.Error(codes.Unavailable, retriedRefusal)},
	}}
	got := refusedButApplied([]*client{c}, func(key string) bool { return strings.HasPrefix(key, "stored") })
	if len(got) != 2 || !strings.Contains(got[0], "stored, refused") || !strings.Contains(got[1], "sent away") {
		t.Errorf("violations: %q", got)
	}
}

func TestAWatchThatStaysBehindHasNotRecovered(t *testing.T) {
	check := history.NewChecker(true)
	clients := []*client{{watches: []*watch{{Watcher: check.NewWatcher(9)}, {Watcher: check.NewWatcher(8)}}}}
	if err := watchesHaveReached(clients, 7); err != nil {
		t.Error(err)
	}
	if watchesHaveReached(clients, 8) == nil {
		t.Error("the second watch has not received revision 8")
	}
}

func TestAMemberThatHasExitedHasNotRecovered(t *testing.T) {
	// The member was never launched, and its address is invalid, so that the probe reaches nobody.
	m := &cluster.Member{Member: &harness.Member{Name: "m0", Host: " "}}
	r := &run{check: history.NewChecker(true), Cluster: &cluster.Cluster{Members: []*cluster.Member{m}}}
	if got := r.checkSafety(); len(got) != 1 || !strings.Contains(got[0], "no recovery after the fault: m0 has exited") {
		t.Errorf("violations: %q", got)
	}
}

func TestEveryScenarioFailsIfItsFaultHasNoEffect(t *testing.T) {
	some := effects{DroppedPackets: 1, DelayedPackets: 1, HeldDiskCalls: map[string]int64{"fsync": 1}, Restarts: 1}
	for _, s := range scenarios() {
		if err := (effects{}).prove(s); (err == nil) != (s.Name == "none") {
			t.Errorf("%s without effects: %v", s.Name, err)
		}
		if err := some.prove(s); err != nil {
			t.Errorf("%s with effects: %v", s.Name, err)
		}
	}
}

func TestOutcomes(t *testing.T) {
	failure := errors.New("failure")
	for _, test := range []struct {
		violations []string
		err        error
		want       string
	}{
		{nil, nil, outcomeSafe},
		{[]string{"lost"}, nil, outcomeUnsafe},
		{[]string{"lost"}, failure, outcomeUnsafe},
		{nil, failure, outcomeError},
		{nil, cluster.Missing("tun", failure), outcomeCannotRun},
	} {
		r := result{Violations: test.violations}
		if r.conclude(test.err); r.Outcome != test.want {
			t.Errorf("%q and %v give %q instead of %q", test.violations, test.err, r.Outcome, test.want)
		}
	}
}
