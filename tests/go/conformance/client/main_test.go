// Package client checks that the official Go client 3.7.4 and raw gRPC see the same behavior from etcd and
// Mainstay.
//
// CONFORMANCE_SERVER names the server binary, and CONFORMANCE_CTL names etcdctl or mainstayctl. The
// tests that share one server run one at a time. The tests that start their own members run in
// parallel. Run a new test against etcd 3.7 first: a failure there means that the expectation is wrong.
//
// The package differential covers ordinary requests and their errors. The tests here cover what its random
// requests reach rarely or never, such as restarts, timing, large messages and the default limits.
package client

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"mainstay/tests/harness"
)

// patience limits every wait for something that must happen. It is long, because no test asserts speed.
const patience = 2 * time.Minute

// endpoint is the client address (host:port) of the shared server.
var endpoint string

func TestMain(m *testing.M) {
	if err := runWithSharedServer(m); err != nil {
		fmt.Println("cannot run the server that CONFORMANCE_SERVER must name:", err)
		os.Exit(2)
	}
}

func runWithSharedServer(m *testing.M) error {
	dir, err := os.MkdirTemp("", "conformance")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	shared, err := harness.NewMember(serverBinary(), dir, "shared")
	if err != nil {
		return err
	}
	shared.Flags = []string{"--unsafe-no-fsync"} // No test restarts this server.
	if err := harness.Start(patience, shared); err != nil {
		return err
	}
	defer shared.Kill()
	endpoint = shared.ClientAddr()
	m.Run() // The test binary exits with the result of this call when TestMain returns.
	return nil
}

// workload returns `full` if CONFORMANCE_FULL is set, and otherwise `short`.
func workload(short, full int) int {
	if os.Getenv("CONFORMANCE_FULL") != "" {
		return full
	}
	return short
}

func newClient(t *testing.T) *clientv3.Client {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, DialTimeout: patience})
	must(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

func rawConn(t *testing.T) *grpc.ClientConn { return connect(t, endpoint) }

func connect(t *testing.T, address string) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30)))
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn
}

func ctx(t *testing.T) context.Context {
	t.Helper()
	c, cancel := context.WithTimeout(context.Background(), patience)
	t.Cleanup(cancel)
	return c
}

// prefix returns a key prefix that is unique to this test, so that tests can share a server.
func prefix(t *testing.T) string {
	return fmt.Sprintf("conf/%s/%d/", t.Name(), time.Now().UnixNano())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func mustPut(t *testing.T, c *clientv3.Client, k, v string, opts ...clientv3.OpOption) *clientv3.PutResponse {
	t.Helper()
	r, err := c.Put(ctx(t), k, v, opts...)
	if err != nil {
		t.Fatalf("put %q: %v", k, err)
	}
	return r
}

func mustGet(t *testing.T, c *clientv3.Client, k string, opts ...clientv3.OpOption) *clientv3.GetResponse {
	t.Helper()
	r, err := c.Get(ctx(t), k, opts...)
	if err != nil {
		t.Fatalf("get %q: %v", k, err)
	}
	return r
}

func mustCompact(t *testing.T, c *clientv3.Client, revision int64, opts ...clientv3.CompactOption) {
	t.Helper()
	_, err := c.Compact(ctx(t), revision, opts...)
	must(t, err)
}

func keysOf(r *clientv3.GetResponse, p string) string {
	var out []string
	for _, kv := range r.Kvs {
		out = append(out, strings.TrimPrefix(string(kv.Key), p))
	}
	return strings.Join(out, " ")
}

func wantStatus(t *testing.T, err error, code codes.Code, text string) {
	t.Helper()
	s, ok := status.FromError(err)
	if !ok || s.Code() != code || s.Message() != text {
		t.Fatalf("got %v, want %v %q", err, code, text)
	}
}

func want[T comparable](t *testing.T, what string, got, wanted T) {
	t.Helper()
	if got != wanted {
		t.Fatalf("%s: got %v, want %v", what, got, wanted)
	}
}

func kvClient(t *testing.T) pb.KVClient { return pb.NewKVClient(rawConn(t)) }
