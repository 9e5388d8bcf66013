package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"mainstay/tests/harness"
	"mainstay/tests/history"
)

// Each client keeps one lease of each TTL alive through each of its members. The TTLs are in seconds.
const shortLeaseTTL, longLeaseTTL int64 = 5, 10

// lease is a lease with one key, whose deletion shows when the lease expired.
type lease struct {
	key string
	ttl int64

	mu sync.Mutex // Guards the fields below.
	// promisedUntil is the time before which the lease must not expire. A server renews a lease no earlier than the
	// client sends the renewal, so each confirmed renewal promises its TTL from the time at which it was sent.
	promisedUntil time.Time
	abandoned     bool // The client library has given the lease up.
}

func (l *lease) state() (promisedUntil time.Time, abandoned bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.promisedUntil, l.abandoned
}

func (l *lease) promise(sent time.Time, ttl int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if until := sent.Add(time.Duration(ttl) * time.Second); ttl > 0 && until.After(l.promisedUntil) {
		l.promisedUntil = until
	}
}

// startLease grants a lease and keeps it alive until ctx ends. The renewals have a stream of their own, which the given
// member serves at first.
func (c *client) startLease(ctx context.Context, member uint64, ttl int64) error {
	return harness.Eventually(patience, func() error {
		l := &lease{ttl: ttl}
		lessor := clientv3.NewLeaseFromLeaseClient(timedLeaseClient{clientv3.RetryLeaseClient(c.Client), l}, c.Client, dialTimeout+time.Second)
		err := within(requestDeadline, func(attempt context.Context) error {
			id, err := c.check.Grant(attempt, lessor, ttl)
			if err != nil {
				return err
			}
			renewals, err := renewThrough(ctx, lessor, id, member)
			if err != nil {
				return err
			}
			go l.follow(ctx, renewals)
			l.key = fmt.Sprintf("%slease/%x", history.Prefix, id)
			_, err = c.check.Put(attempt, c, l.key, "", id)
			return err
		})
		if err != nil {
			lessor.Close()
			return err
		}
		c.leases = append(c.leases, l)
		return nil
	})
}

// renewThrough starts the renewals of a lease. It returns an error unless the given member confirms the first one.
func renewThrough(ctx context.Context, lessor clientv3.Lease, id int64, member uint64) (<-chan *clientv3.LeaseKeepAliveResponse, error) {
	renewals, err := lessor.KeepAlive(ctx, clientv3.LeaseID(id))
	if err != nil {
		return nil, err
	}
	if first := <-renewals; first == nil || first.MemberId != member {
		return nil, fmt.Errorf("member %x does not serve the renewals of a lease", member)
	}
	return renewals, nil
}

// follow waits until the renewals end, and notes whether that happened before ctx ended.
func (l *lease) follow(ctx context.Context, renewals <-chan *clientv3.LeaseKeepAliveResponse) {
	for range renewals {
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.abandoned = ctx.Err() == nil
}

// timedLeaseClient tells a lease when its confirmed renewals were sent, which the client library does not reveal.
type timedLeaseClient struct {
	pb.LeaseClient
	lease *lease
}

func (c timedLeaseClient) LeaseKeepAlive(ctx context.Context, options ...grpc.CallOption) (pb.Lease_LeaseKeepAliveClient, error) {
	stream, err := c.LeaseClient.LeaseKeepAlive(ctx, options...)
	if err != nil {
		return nil, err
	}
	return &timedStream{Lease_LeaseKeepAliveClient: stream, lease: c.lease}, nil
}

// timedStream matches each response with the oldest unanswered renewal. If a server skipped a renewal, the match is
// too early, which only weakens the promise.
type timedStream struct {
	pb.Lease_LeaseKeepAliveClient
	lease *lease

	mu         sync.Mutex
	unanswered []time.Time
}

func (s *timedStream) Send(renewal *pb.LeaseKeepAliveRequest) error {
	s.mu.Lock()
	s.unanswered = append(s.unanswered, time.Now())
	s.mu.Unlock()
	return s.Lease_LeaseKeepAliveClient.Send(renewal)
}

func (s *timedStream) Recv() (*pb.LeaseKeepAliveResponse, error) {
	response, err := s.Lease_LeaseKeepAliveClient.Recv()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil && len(s.unanswered) > 0 {
		s.lease.promise(s.unanswered[0], response.TTL)
		s.unanswered = s.unanswered[1:]
	}
	return response, err
}
