// This file starts the two servers, sends each request to both, and compares the results.

package differential

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"mainstay/tests/harness"
)

const (
	// The servers run with low limits, so that small requests can exceed them.
	maxTxnOps       = 10
	maxRequestBytes = 32 << 10

	success = "success"
	timeout = 2 * time.Minute
)

// call is one request.
type call struct {
	method  string // The service and the method, such as "KV/Put".
	user    string // The user whose token the request carries. Empty for no token.
	request proto.Message
}

// result is a server's response or error. The messages of a stream are merged into one response.
type result struct {
	response proto.Message
	err      error
}

func (r result) String() string {
	if r.err != nil {
		return r.err.Error()
	}
	return fmt.Sprintf("{%v}", r.response)
}

// server is a running etcd or Mainstay.
type server struct {
	ctx    context.Context
	conn   *grpc.ClientConn
	tokens map[string]string // The token of each user's last successful login.
}

func startServer(t *testing.T, binary string) *server {
	t.Helper()
	m, err := harness.NewMember(binary, t.TempDir(), "m")
	if err != nil {
		t.Fatal(err)
	}
	m.Flags = []string{"--unsafe-no-fsync", "--bcrypt-cost=4", "--auth-token-ttl=86400", "--log-level=error",
		fmt.Sprint("--max-txn-ops=", maxTxnOps), fmt.Sprint("--max-request-bytes=", maxRequestBytes)}
	m.Env = []string{"GOGC=800"} // This saves etcd's processor time.
	if err := harness.Start(timeout, m); err != nil {
		t.Fatalf("cannot start %q; pass -etcd and -mainstay: %v", binary, err)
	}
	t.Cleanup(func() {
		if !m.Running() {
			t.Errorf("%s has exited:\n%s", binary, m.Log())
		}
		m.Kill()
	})
	conn, err := grpc.NewClient(m.ClientAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithStaticStreamWindowSize(1<<20)) // A dynamic window would cost a ping for each response.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return &server{ctx: t.Context(), conn: conn, tokens: map[string]string{}}
}

// contextOf returns the context for one call. A user who has never logged in gets an invalid token.
func (s *server) contextOf(user string) (context.Context, context.CancelFunc) {
	ctx := s.ctx
	if user != "" {
		token, found := s.tokens[user]
		if !found {
			token = "invalid"
		}
		ctx = metadata.AppendToOutgoingContext(ctx, "token", token)
	}
	return context.WithTimeout(ctx, timeout)
}

// newResponse returns an empty message of the method's response type.
func newResponse(method string) proto.Message {
	service, name, _ := strings.Cut(method, "/")
	output := pb.File_rpc_proto.Services().ByName(protoreflect.Name(service)).Methods().ByName(protoreflect.Name(name)).Output()
	messageType, err := protoregistry.GlobalTypes.FindMessageByName(output.FullName())
	if err != nil {
		panic(err)
	}
	return messageType.New().Interface()
}

// send sends one request and reads until the call ends. That works for unary and streaming methods.
func (s *server) send(c call) result {
	ctx, cancel := s.contextOf(c.user)
	defer cancel()
	stream, err := s.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/etcdserverpb."+c.method)
	if err != nil {
		return result{err: err}
	}
	if err := stream.SendMsg(c.request); err != nil {
		return result{err: err}
	}
	merged := newResponse(c.method)
	for {
		part := newResponse(c.method)
		if err := stream.RecvMsg(part); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return result{err: err}
		}
		proto.Merge(merged, part)
	}
	switch r := merged.(type) {
	case *pb.RangeStreamResponse:
		return result{response: r.RangeResponse}
	case *pb.AuthenticateResponse:
		s.tokens[c.request.(*pb.AuthenticateRequest).Name] = r.Token
	}
	return result{response: merged}
}

// watch is a stream with a single watcher.
type watch struct {
	stream pb.Watch_WatchClient
	cancel context.CancelFunc
}

// openWatch creates a watcher on a new stream, and returns the server's first response.
func (s *server) openWatch(user string, request *pb.WatchCreateRequest) (watch, result) {
	ctx, cancel := s.contextOf(user)
	stream, err := pb.NewWatchClient(s.conn).Watch(ctx)
	if err == nil {
		err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}})
	}
	var created *pb.WatchResponse
	if err == nil {
		created, err = stream.Recv()
	}
	return watch{stream, cancel}, result{created, err}
}

// finish reads until the server cancels the watcher or reports that it has sent all events. It returns
// that last response with all events added, because the servers may group events differently.
func (w watch) finish() result {
	defer w.cancel()
	go func() {
		// Repeat the progress request, because etcd drops it while the watcher is catching up.
		request := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
		for w.stream.Send(request) == nil {
			time.Sleep(20 * time.Millisecond)
		}
	}()
	all := &pb.WatchResponse{}
	for {
		r, err := w.stream.Recv()
		if err != nil {
			return result{err: err}
		}
		if len(r.Events) == 0 {
			r.Events = all.Events
			return result{response: r}
		}
		all.Events = append(all.Events, r.Events...)
	}
}

// outcome is a kind of result, such as a certain error of a certain method.
type outcome struct{ method, text string }

type watchOnBoth struct {
	call
	etcd, mainstay watch
}

// pair is an etcd and a Mainstay that have received the same requests.
type pair struct {
	etcd, mainstay      *server
	sent                int
	revision, compacted int64 // The current revision and the compact revision of both servers.
	watches             []watchOnBoth
	reached             map[outcome]int
	// The revisions at which a txn may have both put and deleted one key.
	changedTwice []int64
}

func startPair(t *testing.T) *pair {
	t.Helper()
	return &pair{etcd: startServer(t, *etcdBinary), mainstay: startServer(t, *mainstayBinary), revision: 1, reached: map[outcome]int{}}
}

// send sends the call to both servers. It returns an error if their results differ.
func (p *pair) send(c call) error {
	p.sent++
	etcd := p.etcd.send(forEtcd(c))
	if compaction, ok := c.request.(*pb.CompactionRequest); ok && etcd.err == nil {
		p.compacted = compaction.Revision
	}
	if txn, ok := c.request.(*pb.TxnRequest); ok && etcd.err == nil && mayChangeKeyTwice(txn) {
		p.changedTwice = append(p.changedTwice, etcd.response.(*pb.TxnResponse).Header.Revision)
	}
	return p.compare(c, etcd, p.mainstay.send(c))
}

// watch creates a watcher on both servers. Its events are compared by finishWatches.
func (p *pair) watch(user string, request *pb.WatchCreateRequest) error {
	p.sent++
	w := watchOnBoth{call: call{"Watch/Watch", user, request}}
	var etcd, mainstay result
	w.etcd, etcd = p.etcd.openWatch(user, request)
	w.mainstay, mainstay = p.mainstay.openWatch(user, request)
	if etcd.err != nil || etcd.response.(*pb.WatchResponse).Canceled {
		w.etcd.cancel()
		w.mainstay.cancel()
	} else {
		p.watches = append(p.watches, w)
	}
	return p.compare(w.call, etcd, mainstay)
}

// finishWatches closes all watchers. It returns an error if the servers sent them different events.
func (p *pair) finishWatches() error {
	watches := p.watches
	p.watches = nil
	for _, w := range watches {
		if w.request.(*pb.WatchCreateRequest).StartRevision > p.revision {
			// This watcher has not started, so etcd would not report its progress.
			w.etcd.cancel()
			w.mainstay.cancel()
		} else if err := p.compare(w.call, w.etcd.finish(), w.mainstay.finish()); err != nil {
			return err
		}
	}
	return nil
}

func (p *pair) compare(c call, etcd, mainstay result) error {
	code := status.Code(etcd.err)
	if !sameResult(c.request, etcd, mainstay) || code == codes.DeadlineExceeded || code == codes.Unavailable {
		return fmt.Errorf("the servers differ or do not respond at request %d (revision %d, compacted at %d)\n"+
			"%s as %q: {%v}\netcd:     %v\nMainstay: %v", p.sent, p.revision, p.compacted, c.method, c.user, c.request, etcd, mainstay)
	}
	if r, ok := etcd.response.(interface{ GetHeader() *pb.ResponseHeader }); ok {
		p.revision = max(p.revision, r.GetHeader().GetRevision())
	}
	_, method, _ := strings.Cut(c.method, "/")
	for text, applies := range describe(etcd) {
		if applies {
			p.reached[outcome{method, text}]++
		}
	}
	return nil
}

// describe returns the texts of possible outcomes, and whether each one applies to the result.
func describe(r result) map[string]bool {
	if r.err != nil {
		return map[string]bool{status.Convert(r.err).Message(): true}
	}
	texts := map[string]bool{success: true}
	switch r := r.response.(type) {
	case *pb.RangeResponse:
		texts["several keys"], texts["more keys"] = len(r.Kvs) > 1, r.More
	case *pb.DeleteRangeResponse:
		texts["several keys"] = r.Deleted > 1
	case *pb.TxnResponse:
		texts["success branch"], texts["failure branch"] = r.Succeeded, !r.Succeeded
		visit(r, func(inner *pb.TxnResponse) { texts["nested txn"] = inner != r })
	case *pb.LeaseTimeToLiveResponse:
		texts["attached keys"] = len(r.Keys) > 0
	case *pb.WatchResponse:
		texts["canceled as compacted"], texts[r.CancelReason] = r.CompactRevision > 0, r.CancelReason != ""
		for _, event := range r.Events {
			texts[event.Type.String()+" event"] = true
			texts["prev_kv"] = texts["prev_kv"] || event.PrevKv != nil
		}
	}
	return texts
}
