package sockets

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

type field struct{ name, value string }

// request is what a wave asks for, in the forms that the protocols need.
type request struct {
	method, path string
	fields       []field
	body         []byte
	token        string // Empty before a login.
	// The same call in gRPC. The path is empty if there is none.
	grpcPath string
	message  []byte
}

func newRequest(d *dice, m *target, port string, bytesMax int) *request {
	r := &request{method: "GET"}
	switch {
	case port == "peer":
		r.choosePeerCall(d, m, bytesMax)
	case port == "metrics" || d.oneIn(5, "page"):
		r.path = pick(d, "path", "/metrics", "/metrics", "/health", "/readyz?verbose", "/version", "/debug/vars", "/can-stop", "/none")
	default:
		r.chooseClientCall(d, bytesMax)
		if m.userToken != "" && !d.oneIn(3, "no-login") {
			r.token = m.userToken
		}
	}
	switch pick(d, "head", "usual", "usual", "usual", "usual", "long-path", "long-field", "many-fields", "gzip") {
	case "long-path":
		suffix := pick(d, "separator", "?", "/", "?exclude=") + strings.Repeat("%", d.size("path-bytes", 64_000))
		r.path += suffix
		if r.grpcPath != "" {
			r.grpcPath += suffix
		}
	case "long-field":
		name := pick(d, "field", "x", "origin", "cookie", "authorization", "grpc-timeout", "grpc-encoding", "user-agent")
		r.fields = append(r.fields, field{name, strings.Repeat("0", d.size("field-bytes", 64_000))})
	case "many-fields":
		one := field{"x", strings.Repeat("0", pick(d, "field-bytes", 0, 300, 4000))}
		r.fields = append(r.fields, slices.Repeat([]field{one}, d.size("fields", 64_000/(len(one.value)+33)))...)
	case "gzip":
		r.fields = append(r.fields, field{"accept-encoding", "gzip"})
	}
	return r
}

func (r *request) choosePeerCall(d *dice, m *target, bytesMax int) {
	r.method, r.path, _ = strings.Cut(pick(d, "call", "GET /members", "GET /version", "GET /raft/probing",
		"GET /raft/stream/message/1", "GET /members/hashkv", "POST /raft", "POST /raft/snapshot", "POST /leases",
		"POST /mainstay/segments", "POST /mainstay/v2/envelopes", "POST /mainstay/store"), " ")
	r.fields = []field{{"x-etcd-cluster-id", fmt.Sprintf("%x", m.clusterID)}, {"x-server-from", "1"},
		{"x-server-version", "3.7.0"}, {"x-min-cluster-version", "3.0.0"}}
	if r.method == "POST" {
		// Several of these bodies begin with a length.
		announced := number(pick(d, "length-bytes", 0, 4, 8), d.size("length", 1<<30))
		r.body = append(announced, make([]byte, d.size("body-bytes", bytesMax))...)
	}
}

func (r *request) chooseClientCall(d *dice, bytesMax int) {
	sizeMax := min(bytesMax, 4<<20)
	var message proto.Message
	set := func(path, grpcPath string, m proto.Message) {
		r.method, r.path, r.grpcPath, message = "POST", "/v3/"+path, "/etcdserverpb."+grpcPath, m
	}
	switch pick(d, "call", "range", "range", "put", "txn", "txn", "watch", "watch", "keep-alive", "authenticate") {
	case "range":
		set("kv/range", "KV/Range", &pb.RangeRequest{Key: []byte(pick(d, "key", largeKey, smallKey, "t/none"))})
	case "put":
		set("kv/put", "KV/Put", &pb.PutRequest{Key: []byte(putKey), Value: make([]byte, d.size("value-bytes", sizeMax/2))})
	case "txn":
		read := &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte(pick(d, "key", largeKey, smallKey))}}
		set("kv/txn", "KV/Txn", &pb.TxnRequest{Success: slices.Repeat([]*pb.RequestOp{{Request: read}}, d.size("reads", 128))})
	case "watch":
		create := &pb.WatchCreateRequest{Key: []byte(pick(d, "key", largeKey, smallKey, putKey)), StartRevision: pick[int64](d, "from", 0, 1)}
		set("watch", "Watch/Watch", &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
	case "keep-alive":
		set("lease/keepalive", "Lease/LeaseKeepAlive", &pb.LeaseKeepAliveRequest{ID: 1})
	case "authenticate":
		set("auth/authenticate", "Auth/Authenticate", &pb.AuthenticateRequest{Name: "user", Password: strings.Repeat("p", d.size("password-bytes", sizeMax/2))})
	}
	r.message, r.body = must(proto.Marshal(message)), must(protojson.Marshal(message))
	if d.oneIn(2, "hostile-json") {
		r.body = hostileJSON(d, r.path, d.size("json-bytes", sizeMax))
	}
}

// hostileJSON returns a document of about `size` bytes that is expensive to decode or to refuse.
func hostileJSON(d *dice, path string, size int) []byte {
	wrap := func(before, item, after string) []byte {
		return slices.Concat([]byte(before), fill(item, size), []byte(after))
	}
	shapes := []string{"deep", "unknown-list", "wrong-type", "unfinished", "spaces", "documents"}
	if path == "/v3/kv/txn" || path == "/v3/watch" {
		shapes = append(shapes, slices.Repeat([]string{"long-list"}, len(shapes))...)
	}
	switch pick(d, "json", shapes...) {
	case "long-list":
		if path == "/v3/watch" {
			return wrap(`{"create_request":{"filters":[`, "1,", "1]}}")
		}
		key := base64.StdEncoding.EncodeToString([]byte(smallKey))
		item := pick(d, "item", "{}", `{"key":"`+key+`"}`, `{"request_txn":{}}`, `{"request_range":{}}`)
		return wrap(`{"`+pick(d, "list", "compare", "success")+`":[`, item+",", "{}]}")
	case "deep":
		return wrap("", pick(d, "level", "[", `{"success":[{"request_txn":`), "")
	case "unknown-list":
		return wrap(`{"x":[`, "[],", "0]}")
	case "wrong-type": // The error repeats the value.
		return wrap(`"`, pick(d, "character", "a", "<", `\"`, "\u2028"), `" `)
	case "unfinished":
		return wrap(`{"key":"`, "a", "")
	case "spaces":
		return wrap("", " ", "")
	default:
		return wrap("", "{}", "")
	}
}
