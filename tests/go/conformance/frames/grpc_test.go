package frames

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"golang.org/x/net/http2"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
)

const (
	putPath       = "/etcdserverpb.KV/Put"
	rangePath     = "/etcdserverpb.KV/Range"
	watchPath     = "/etcdserverpb.Watch/Watch"
	keepAlivePath = "/etcdserverpb.Lease/LeaseKeepAlive"
	snapshotPath  = "/etcdserverpb.Maintenance/Snapshot"
	campaignPath  = "/v3electionpb.Election/Campaign"
	leaseID       = 7
)

var (
	empty   = &emptypb.Empty{}
	put     = &pb.PutRequest{Key: []byte("written")}
	renewal = &pb.LeaseKeepAliveRequest{ID: leaseID}
)

// fillStore creates what the cases read: two leases, an election with a leader, a small key and 480 kB under "large/".
func (p *probe) fillStore(socket net.Conn) {
	c := p.startHTTP2(socket)
	write := func(path string, request proto.Message) {
		if c.call(path).last(request).awaitEnd().messages != 1 {
			p.must(errors.New("failed to fill the store"))
		}
	}
	write("/etcdserverpb.Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: leaseID, TTL: 3600})
	write("/etcdserverpb.Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: leaseID + 1, TTL: 3600})
	write(campaignPath, &v3electionpb.CampaignRequest{Name: []byte("taken"), Lease: leaseID + 1})
	write(putPath, &pb.PutRequest{Key: []byte("small")})
	for i := range 40 {
		write(putPath, &pb.PutRequest{Key: fmt.Appendf(nil, "large/%d", i), Value: make([]byte, 12000)})
	}
}

// watchPast returns a request that is followed by two responses: the confirmation, and the past events.
func watchPast(key, end string) proto.Message {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: []byte(key), RangeEnd: []byte(end), StartRevision: 1}}}
}

// once returns a script that sends one request and reads to the end of the call.
func once(path string, request proto.Message, fields ...string) func(*connection) {
	return func(c *connection) { c.call(path, fields...).last(request).awaitEnd() }
}

// refused returns a script for a call that fails because of its headers.
func refused(path string, fields ...string) func(*connection) {
	return func(c *connection) { c.call(path, fields...).awaitEnd() }
}

// withBody returns a script that sends `body` in place of a request.
func withBody(path string, body ...byte) func(*connection) {
	return func(c *connection) { c.call(path).data(true, body).awaitEnd() }
}

var calls = map[string]func(*connection){
	"put":            once(putPath, put),
	"failed put":     once(putPath, empty),
	"range":          once(rangePath, &pb.RangeRequest{Key: []byte("large/1")}),
	"large range":    once(rangePath, &pb.RangeRequest{Key: []byte("large/"), RangeEnd: []byte("large0")}),
	"transaction":    once("/etcdserverpb.KV/Txn", empty),
	"time to live":   once("/etcdserverpb.Lease/LeaseTimeToLive", renewal),
	"member list":    once("/etcdserverpb.Cluster/MemberList", empty),
	"status":         once("/etcdserverpb.Maintenance/Status", empty),
	"failed login":   once("/etcdserverpb.Auth/Authenticate", empty),
	"health":         once("/grpc.health.v1.Health/Check", empty),
	"lock":           once("/v3lockpb.Lock/Lock", &v3lockpb.LockRequest{Name: []byte("lock"), Lease: leaseID}),
	"campaign":       once(campaignPath, &v3electionpb.CampaignRequest{Name: []byte("free"), Lease: leaseID}),
	"range stream":   once(rangePath+"Stream", &pb.RangeRequest{Key: []byte("small")}),
	"failed stream":  once(rangePath+"Stream", empty),
	"subtype":        once(putPath, put, "content-type", "application/grpc+proto"),
	"failed subtype": once(putPath, empty, "content-type", "application/grpc+proto"),
	"metadata":       once(putPath, put, "hasleader", "true", "grpc-accept-encoding", "gzip", "grpc-timeout", "1M"),

	"unknown method":   refused("/etcdserverpb.KV/Unknown"),
	"unknown service":  refused("/unknown.Service/Put"),
	"malformed path":   refused("/put"),
	"unknown encoding": refused(putPath, "grpc-encoding", "unknown"),
	"bad timeout":      refused(putPath, "grpc-timeout", "soon"),
	"bad HTTP method":  refused(putPath, ":method", "PUT"),
	"bad content type": refused(putPath, "content-type", "application/grpcx"),

	"no request":               withBody(putPath),
	"no request for stream":    withBody(snapshotPath),
	"no keep-alive":            withBody(keepAlivePath),
	"truncated request":        withBody(putPath, 0, 0, 0, 0, 9, 1),
	"oversized request":        func(c *connection) { c.call(putPath).data(false, []byte{0, 1, 0, 0, 0}).awaitEnd() },
	"bad compression flag":     func(c *connection) { c.call(putPath).data(false, []byte{1, 0, 0, 0, 0}).awaitEnd() },
	"reset of a future stream": func(c *connection) { c.must(c.WriteRSTStream(99, http2.ErrCodeCancel)) },
	"two requests":             func(c *connection) { c.call(putPath).last(put, put).awaitEnd() },
	"request in pieces": func(c *connection) {
		body := c.encode(put)
		c.call(putPath).data(false, nil).data(false, body[:2]).data(false, body[2:7]).data(true, body[7:]).awaitEnd()
	},
	"late end of request": func(c *connection) {
		s := c.call(rangePath).send(&pb.RangeRequest{Key: []byte("small"), Serializable: true})
		c.settle()
		c.record("the client ends its request")
		s.last().awaitEnd()
	},
	"gzip": func(c *connection) {
		var packed bytes.Buffer
		writer := gzip.NewWriter(&packed)
		_, err := writer.Write(c.encode(put)[prefixBytes:])
		c.must(errors.Join(err, writer.Close()))
		body := append(binary.BigEndian.AppendUint32([]byte{1}, uint32(packed.Len())), packed.Bytes()...)
		c.call(putPath, "grpc-encoding", "gzip").data(true, body).awaitEnd()
	},

	"snapshot": func(c *connection) {
		c.call(snapshotPath).last(empty).awaitEnd()
		// The files differ in size, and thus in their number of messages.
		c.transcript = strings.Join(slices.Compact(strings.Split(c.transcript, "\n")), "\n")
	},
	"observe": func(c *connection) {
		c.call("/v3electionpb.Election/Observe").last(&v3electionpb.LeaderRequest{Name: []byte("taken")}).await(1)
	},
	"idle watch":        func(c *connection) { c.call(watchPath) },
	"watch":             func(c *connection) { c.call(watchPath).send(watchPast("small", "")).await(2) },
	"large watch":       func(c *connection) { c.call(watchPath).send(watchPast("large/", "large0")).await(2) },
	"half-closed watch": func(c *connection) { c.call(watchPath).last(watchPast("small", "")).await(2) },
	"expired watch":     refused(watchPath, "grpc-timeout", "200m"),
	"keep-alive":        func(c *connection) { c.call(keepAlivePath).send(renewal).await(1).last().awaitEnd() },
	"pipelined keep-alives": func(c *connection) {
		c.call(keepAlivePath).last(slices.Repeat([]proto.Message{renewal}, 10)...).awaitEnd()
	},
	"responses behind a closed window": func(c *connection) {
		c.must(c.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 10}))
		s := c.call(watchPath).send(watchPast("large/1", ""), watchPast("large/2", ""), watchPast("small", ""))
		c.readUntil(func() bool { return s.frames > 0 })
		c.must(c.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: wideWindow}))
		s.await(6)
	},
}

// Each of the lateFrames is sent twice on a stream in each of the streamStates.
var streamStates = map[string]func(*connection) *stream{
	"reset before its request": func(c *connection) *stream { return c.call(putPath).reset() },
	"reset after its request":  func(c *connection) *stream { return c.call(putPath).mute().last(put).reset() },
	"completed":                func(c *connection) *stream { return c.call(putPath).last(put).awaitEnd() },
	"refused":                  func(c *connection) *stream { return c.call("/unknown.Service/Put").awaitEnd() },
	"reset watch":              func(c *connection) *stream { return c.call(watchPath).send(watchPast("small", "")).await(2).reset() },
	"half-closed":              func(c *connection) *stream { return c.call(watchPath).last(watchPast("small", "")).await(2) },
}

var lateFrames = map[string]func(*stream){
	"DATA":          func(s *stream) { s.send(put) },
	"last DATA":     func(s *stream) { s.last(put) },
	"empty DATA":    func(s *stream) { s.last() },
	"RST_STREAM":    func(s *stream) { s.reset() },
	"WINDOW_UPDATE": func(s *stream) { s.widen(100) },
	"PRIORITY":      func(s *stream) { _ = s.WritePriority(s.id, http2.PriorityParam{Weight: 1}) },
	"HEADERS":       func(s *stream) { s.headers(true, requestFields(putPath)...) },
}

func grpcCases() (cases []testCase) {
	scripts := maps.Clone(calls)
	for state, reach := range streamStates {
		for frame, send := range lateFrames {
			scripts[fmt.Sprintf("late %s/%s", frame, state)] = func(c *connection) {
				s := reach(c)
				send(s)
				send(s)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(scripts)) {
		cases = append(cases, testCase{"grpc/" + name, func(p *probe) {
			c := p.startHTTP2(p.dial(p.plainAddr))
			c.settle() // etcd chooses a connection's protocol from its first request.
			scripts[name](c)
			c.settle()
		}})
	}
	// On a TLS port that also serves HTTP, etcd uses another HTTP/2 server.
	for _, name := range []string{"put", "failed put", "watch", "pipelined keep-alives"} {
		cases = append(cases, testCase{"tls/" + name, func(p *probe) {
			c := p.startHTTP2(p.dialTLS())
			scripts[name](c)
			c.settle()
		}})
	}
	return cases
}
