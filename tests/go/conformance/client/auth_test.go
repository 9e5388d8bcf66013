package client

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	epb "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	lpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

const (
	userEmpty    = "etcdserver: user name is empty"
	denied       = "etcdserver: permission denied"
	invalidToken = "etcdserver: invalid auth token"
	oldRevision  = "etcdserver: revision of auth store is old"
)

// authServer holds a member, its gRPC clients, and auth tokens for the two users that most tests
// need. These users are root and "u", who has the role "r".
type authServer struct {
	*member
	kv   pb.KVClient
	auth pb.AuthClient
	conn *grpc.ClientConn
	root string // The auth token of root.
	user string // The auth token of the user "u".
}

func as(t *testing.T, token string) context.Context {
	t.Helper()
	if token == "" {
		return ctx(t)
	}
	return metadata.AppendToOutgoingContext(ctx(t), "token", token)
}

func (s *authServer) login(name, password string) string {
	s.t.Helper()
	r, err := s.auth.Authenticate(ctx(s.t), &pb.AuthenticateRequest{Name: name, Password: password})
	must(s.t, err)
	return r.Token
}

func readwrite(key, end string) *authpb.Permission {
	return &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte(key), RangeEnd: []byte(end)}
}

func newAuthServer(m *member) *authServer {
	conn := m.rawConn()
	return &authServer{member: m, conn: conn, kv: pb.NewKVClient(conn), auth: pb.NewAuthClient(conn)}
}

// startAuthServer starts a member with authentication enabled. User u has the permissions `perms`.
func startAuthServer(t *testing.T, perms []*authpb.Permission, flags ...string) *authServer {
	t.Helper()
	s := newAuthServer(startMember(t, append([]string{"--bcrypt-cost", "4"}, flags...)...))
	s.setUp(perms)
	return s
}

func (s *authServer) setUp(perms []*authpb.Permission) {
	t := s.t
	t.Helper()
	for _, name := range []string{"root", "u"} {
		_, err := s.auth.UserAdd(ctx(t), &pb.AuthUserAddRequest{Name: name, Password: name + "-pw"})
		must(t, err)
	}
	_, err := s.auth.UserGrantRole(ctx(t), &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})
	must(t, err)
	_, err = s.auth.RoleAdd(ctx(t), &pb.AuthRoleAddRequest{Name: "r"})
	must(t, err)
	for _, p := range perms {
		_, err = s.auth.RoleGrantPermission(ctx(t), &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: p})
		must(t, err)
	}
	_, err = s.auth.UserGrantRole(ctx(t), &pb.AuthUserGrantRoleRequest{User: "u", Role: "r"})
	must(t, err)
	_, err = s.auth.AuthEnable(ctx(t), &pb.AuthEnableRequest{})
	must(t, err)
	s.root, s.user = s.login("root", "root-pw"), s.login("u", "u-pw")
}

func textOf(err error) string {
	if err == nil {
		return ""
	}
	return status.Convert(err).Message()
}

// User and role management returns etcd's error texts, and the auth revision increases only with actual changes.
func TestAuthManagement(t *testing.T) {
	t.Parallel()
	s := newAuthServer(startMember(t, "--bcrypt-cost", "4"))
	a, c := s.auth, ctx(t)
	revision := uint64(1)
	token := ""
	check := func(what string, err error, code codes.Code, text string, step uint64) {
		t.Helper()
		if code == codes.OK {
			if err != nil {
				t.Fatalf("%s: %v", what, err)
			}
		} else {
			wantStatus(t, err, code, text)
		}
		revision += step
		r, err := a.AuthStatus(c, &pb.AuthStatusRequest{})
		must(t, err)
		want(t, "revision after "+what, r.AuthRevision, revision)
	}
	fail := func(what string, err error, code codes.Code, text string) {
		t.Helper()
		check(what, err, code, "etcdserver: "+text, 0)
	}
	done := func(what string, err error, step uint64) {
		t.Helper()
		check(what, err, codes.OK, "", step)
	}
	userAdd := func(name, password string) error {
		_, err := a.UserAdd(as(t, token), &pb.AuthUserAddRequest{Name: name, Password: password})
		return err
	}
	grant := func(user, role string) error {
		_, err := a.UserGrantRole(as(t, token), &pb.AuthUserGrantRoleRequest{User: user, Role: role})
		return err
	}
	revoke := func(user, role string) error {
		_, err := a.UserRevokeRole(as(t, token), &pb.AuthUserRevokeRoleRequest{Name: user, Role: role})
		return err
	}
	userDelete := func(name string) error {
		_, err := a.UserDelete(as(t, token), &pb.AuthUserDeleteRequest{Name: name})
		return err
	}
	roleAdd := func(name string) error {
		_, err := a.RoleAdd(as(t, token), &pb.AuthRoleAddRequest{Name: name})
		return err
	}
	roleDelete := func(name string) error {
		_, err := a.RoleDelete(as(t, token), &pb.AuthRoleDeleteRequest{Role: name})
		return err
	}
	permit := func(role string, p *authpb.Permission) error {
		_, err := a.RoleGrantPermission(as(t, token), &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: p})
		return err
	}
	forbid := func(role, key, end string) error {
		_, err := a.RoleRevokePermission(as(t, token),
			&pb.AuthRoleRevokePermissionRequest{Role: role, Key: []byte(key), RangeEnd: []byte(end)})
		return err
	}
	enable := func() error {
		_, err := a.AuthEnable(as(t, token), &pb.AuthEnableRequest{})
		return err
	}
	_, err := a.Authenticate(c, &pb.AuthenticateRequest{Name: "x", Password: "y"})
	fail("login while off", err, codes.FailedPrecondition, "authentication is not enabled")
	fail("enable without root", enable(), codes.FailedPrecondition, "root user does not exist")
	fail("user without a name", userAdd("", "x"), codes.InvalidArgument, "user name is empty")
	done("user add", userAdd("root", "pw"), 1)
	fail("user add again", userAdd("root", "pw"), codes.FailedPrecondition, "user name already exists")
	err = userAdd("long", strings.Repeat("x", 73))
	check("long password", err, codes.Unknown, "bcrypt: password length exceeds 72 bytes", 0)
	fail("enable without the role", enable(), codes.FailedPrecondition, "root user does not have root role")
	fail("grant to nobody", grant("x", "root"), codes.FailedPrecondition, "user name not found")
	fail("grant nothing", grant("root", "x"), codes.FailedPrecondition, "role name not found")
	done("grant root", grant("root", "root"), 1)
	done("grant root again", grant("root", "root"), 0)
	fail("role without a name", roleAdd(""), codes.InvalidArgument, "role name is empty")
	done("role add", roleAdd("r"), 1)
	fail("role add again", roleAdd("r"), codes.FailedPrecondition, "role name already exists")
	fail("permit nothing", permit("r", nil), codes.InvalidArgument, "permission not given")
	fail("permit no key", permit("r", readwrite("", "b")), codes.InvalidArgument, "invalid auth management")
	fail("permit backwards", permit("r", readwrite("b", "a")), codes.InvalidArgument, "invalid auth management")
	fail("permit to nobody", permit("x", readwrite("a", "")), codes.FailedPrecondition, "role name not found")
	done("permit", permit("r", readwrite("b", "c")), 1)
	done("permit less", permit("r", &authpb.Permission{Key: []byte("b"), RangeEnd: []byte("c")}), 1)
	done("permit before", permit("r", readwrite("a", "\x00")), 1)
	r, err := a.RoleGet(c, &pb.AuthRoleGetRequest{Role: "r"})
	must(t, err)
	want(t, "permissions", fmt.Sprintf("%d: %s %v, %s %v", len(r.Perm), r.Perm[0].Key, r.Perm[0].PermType, r.Perm[1].Key,
		r.Perm[1].PermType), "2: a READWRITE, b READ")
	fail("forbid what was not permitted", forbid("r", "b", ""), codes.FailedPrecondition, "permission is not granted to the role")
	fail("forbid nobody", forbid("x", "b", ""), codes.FailedPrecondition, "role name not found")
	done("forbid", forbid("r", "b", "c"), 1)
	done("second user", userAdd("u", "pw"), 1)
	done("grant r", grant("u", "r"), 1)
	fail("revoke what is not granted", revoke("u", "x"), codes.FailedPrecondition, "role is not granted to the user")
	fail("revoke from nobody", revoke("x", "r"), codes.FailedPrecondition, "user name not found")
	done("role delete", roleDelete("r"), 1)
	fail("role delete again", roleDelete("r"), codes.FailedPrecondition, "role name not found")
	u, err := a.UserGet(c, &pb.AuthUserGetRequest{Name: "u"})
	must(t, err)
	want(t, "roles after the role is gone", len(u.Roles), 0)
	fail("nobody's password", func() error {
		_, err := a.UserChangePassword(c, &pb.AuthUserChangePasswordRequest{Name: "x", Password: "y"})
		return err
	}(), codes.FailedPrecondition, "user name not found")

	done("enable", enable(), 0)
	token = s.login("root", "pw")
	done("enable again", enable(), 0)
	fail("delete root", userDelete("root"), codes.InvalidArgument, "invalid auth management")
	fail("revoke root", revoke("root", "root"), codes.InvalidArgument, "invalid auth management")
	fail("delete role root", roleDelete("root"), codes.InvalidArgument, "invalid auth management")
	done("role root", roleAdd("root"), 1)
	all, err := a.RoleGet(as(t, token), &pb.AuthRoleGetRequest{Role: "root"})
	must(t, err)
	want(t, "what root may", fmt.Sprintf("%v %q %q", all.Perm[0].PermType, all.Perm[0].Key, all.Perm[0].RangeEnd),
		`READWRITE "" "\x00"`)
	users, err := a.UserList(as(t, token), &pb.AuthUserListRequest{})
	must(t, err)
	want(t, "users", strings.Join(users.Users, " "), "root u")
	done("user delete", userDelete("u"), 1)
	_, err = a.AuthDisable(as(t, token), &pb.AuthDisableRequest{})
	done("disable", err, 1)
	_, err = a.AuthDisable(c, &pb.AuthDisableRequest{})
	done("disable again", err, 0)
}

// A permission for one key or one range does not cover requests that reach beyond it.
func TestPermissionsDoNotCoverLargerRanges(t *testing.T) {
	t.Parallel()
	s := startAuthServer(t, []*authpb.Permission{readwrite("k", ""), readwrite("x", "y")})
	for _, c := range []struct {
		key, end string
		allowed  bool
	}{
		{"k", "", true}, {"k", "\x00", false}, {"k", "l", false}, {"k", "k\x00", true}, {"k1", "", false},
		{"x", "y", true}, {"x", "\x00", false}, {"x", "z", false}, {"x5", "x7", true}, {"y", "", false}, {"", "\x00", false},
	} {
		expected := denied
		if c.allowed {
			expected = ""
		}
		key, end := []byte(c.key), []byte(c.end)
		if c.key != "" {
			_, err := s.kv.Range(as(t, s.user), &pb.RangeRequest{Key: key, RangeEnd: end})
			want(t, fmt.Sprintf("range %q %q", key, end), textOf(err), expected)
			_, err = s.kv.DeleteRange(as(t, s.user), &pb.DeleteRangeRequest{Key: key, RangeEnd: end})
			want(t, fmt.Sprintf("delete %q %q", key, end), textOf(err), expected)
		}
		w, err := pb.NewWatchClient(s.conn).Watch(as(t, s.user))
		must(t, err)
		must(t, w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
			CreateRequest: &pb.WatchCreateRequest{Key: key, RangeEnd: end}}}))
		r, err := w.Recv()
		must(t, err)
		want(t, "created", r.Created, true)
		want(t, fmt.Sprintf("watch %q %q refused", key, end), r.Canceled, !c.allowed)
		if !c.allowed {
			want(t, "watch id", r.WatchId, int64(-1))
			want(t, "reason", r.CancelReason, "rpc error: code = PermissionDenied desc = "+denied)
		}
	}
}

// A txn is denied if it touches a forbidden key, at any depth and in either branch.
func TestPermissionsAreCheckedInNestedTxns(t *testing.T) {
	t.Parallel()
	s := startAuthServer(t, []*authpb.Permission{readwrite("own", "")})
	foreign := map[string]*pb.TxnRequest{
		"put":     {Success: []*pb.RequestOp{put("foreign", "")}},
		"range":   {Success: []*pb.RequestOp{rng("foreign", 0)}},
		"delete":  {Success: []*pb.RequestOp{del("foreign", "")}},
		"compare": {Compare: []*pb.Compare{{Key: []byte("foreign")}}},
		"lease":   nil,
	}
	// Set up the "lease" case. Root attaches the forbidden key to a lease. The user's txn then
	// attaches the permitted key to the same lease, which must be denied.
	lease, err := pb.NewLeaseClient(s.conn).LeaseGrant(as(t, s.root), &pb.LeaseGrantRequest{TTL: 60})
	must(t, err)
	_, err = s.kv.Put(as(t, s.root), &pb.PutRequest{Key: []byte("foreign"), Lease: lease.ID})
	must(t, err)
	joined := put("own", "")
	joined.GetRequestPut().Lease = lease.ID
	foreign["lease"] = &pb.TxnRequest{Success: []*pb.RequestOp{joined}}
	for name, txn := range foreign {
		for depth := 0; depth <= 3; depth++ {
			for _, taken := range []bool{true, false} {
				request := txn
				for i := 0; i < depth; i++ {
					op := []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: request}}}
					if taken {
						request = &pb.TxnRequest{Success: op}
					} else {
						request = &pb.TxnRequest{Failure: op}
					}
				}
				// Send each txn with and without an extra permitted put. A txn that writes goes through the
				// Raft log, while a read-only txn takes a different path through the server.
				for _, writes := range []bool{false, true} {
					whole := &pb.TxnRequest{Compare: request.Compare, Success: request.Success, Failure: request.Failure}
					if writes && name != "lease" {
						whole.Success = append([]*pb.RequestOp{put("own", "")}, whole.Success...)
					}
					what := fmt.Sprintf("%s, depth %d, taken %v, writes %v", name, depth, taken, writes)
					_, err := s.kv.Txn(as(t, s.user), whole)
					want(t, what, textOf(err), denied)
					want(t, what, status.Code(err), codes.PermissionDenied)
				}
			}
		}
	}
	r, err := s.kv.Range(as(t, s.root), &pb.RangeRequest{Key: []byte("own")})
	must(t, err)
	want(t, "nothing was written", len(r.Kvs), 0)
	_, err = s.kv.Txn(as(t, s.user), &pb.TxnRequest{Success: []*pb.RequestOp{put("own", "")}})
	must(t, err)
}

// Calls every method anonymously, as a user who may only use the key "own", and as root.
func TestEveryMethodChecksAuthorization(t *testing.T) {
	t.Parallel()
	s := startAuthServer(t, []*authpb.Permission{readwrite("own", "")})
	kv, lease, cluster := s.kv, pb.NewLeaseClient(s.conn), pb.NewClusterClient(s.conn)
	maintenance, watch := pb.NewMaintenanceClient(s.conn), pb.NewWatchClient(s.conn)
	locks, elections := lpb.NewLockClient(s.conn), epb.NewElectionClient(s.conn)
	keyed, err := lease.LeaseGrant(as(t, s.root), &pb.LeaseGrantRequest{TTL: 600})
	must(t, err)
	bare, err := lease.LeaseGrant(as(t, s.root), &pb.LeaseGrantRequest{TTL: 600})
	must(t, err)
	_, err = kv.Put(as(t, s.root), &pb.PutRequest{Key: []byte("foreign"), Lease: keyed.ID})
	must(t, err)
	key := []byte("foreign")
	only := func(_ any, err error) error { return err }
	for _, c := range []struct {
		name       string
		nobody     string
		user, root string
		call       func(context.Context) error
	}{
		{"Range", userEmpty, denied, "", func(c context.Context) error { return only(kv.Range(c, &pb.RangeRequest{Key: key})) }},
		{"Range serializable", userEmpty, denied, "", func(c context.Context) error {
			return only(kv.Range(c, &pb.RangeRequest{Key: key, Serializable: true}))
		}},
		{"RangeStream", userEmpty, denied, "", func(c context.Context) error {
			r, err := kv.RangeStream(c, &pb.RangeRequest{Key: key})
			if err == nil {
				_, err = r.Recv()
			}
			return err
		}},
		{"Put", userEmpty, denied, "", func(c context.Context) error { return only(kv.Put(c, &pb.PutRequest{Key: key, Lease: keyed.ID})) }},
		{"Put with prev_kv", userEmpty, "", "", func(c context.Context) error {
			return only(kv.Put(c, &pb.PutRequest{Key: []byte("own"), PrevKv: true}))
		}},
		{"Put with a foreign lease", userEmpty, denied, "", func(c context.Context) error {
			return only(kv.Put(c, &pb.PutRequest{Key: []byte("own"), Lease: keyed.ID}))
		}},
		{"DeleteRange", userEmpty, denied, "", func(c context.Context) error {
			return only(kv.DeleteRange(c, &pb.DeleteRangeRequest{Key: []byte("none")}))
		}},
		{"Compact", userEmpty, denied, "etcdserver: mvcc: required revision is a future revision", func(c context.Context) error {
			return only(kv.Compact(c, &pb.CompactionRequest{Revision: 1 << 40}))
		}},
		{"Watch", "", "", "", func(c context.Context) error {
			w, err := watch.Watch(c)
			if err == nil {
				err = w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: key}}})
			}
			if err == nil {
				_, err = w.Recv()
			}
			return err
		}},
		{"LeaseGrant", userEmpty, "", "", func(c context.Context) error { return only(lease.LeaseGrant(c, &pb.LeaseGrantRequest{TTL: 60})) }},
		{"LeaseRevoke", userEmpty, denied, "", func(c context.Context) error {
			one, err := lease.LeaseGrant(as(t, s.root), &pb.LeaseGrantRequest{TTL: 600})
			must(t, err)
			_, err = kv.Put(as(t, s.root), &pb.PutRequest{Key: []byte("leased"), Lease: one.ID})
			must(t, err)
			return only(lease.LeaseRevoke(c, &pb.LeaseRevokeRequest{ID: one.ID}))
		}},
		{"LeaseRevoke without keys", userEmpty, "", "", func(c context.Context) error {
			one, err := lease.LeaseGrant(as(t, s.root), &pb.LeaseGrantRequest{TTL: 600})
			must(t, err)
			return only(lease.LeaseRevoke(c, &pb.LeaseRevokeRequest{ID: one.ID}))
		}},
		{"LeaseKeepAlive", userEmpty, denied, "", func(c context.Context) error { return keepAlive(c, lease, keyed.ID) }},
		{"LeaseKeepAlive without keys", userEmpty, "", "", func(c context.Context) error { return keepAlive(c, lease, bare.ID) }},
		{"LeaseTimeToLive", userEmpty, "", "", func(c context.Context) error {
			return only(lease.LeaseTimeToLive(c, &pb.LeaseTimeToLiveRequest{ID: keyed.ID}))
		}},
		{"LeaseTimeToLive with keys", userEmpty, denied, "", func(c context.Context) error {
			return only(lease.LeaseTimeToLive(c, &pb.LeaseTimeToLiveRequest{ID: keyed.ID, Keys: true}))
		}},
		{"LeaseLeases", userEmpty, denied, "", func(c context.Context) error { return only(lease.LeaseLeases(c, &pb.LeaseLeasesRequest{})) }},
		{"MemberList", userEmpty, "", "", func(c context.Context) error { return only(cluster.MemberList(c, &pb.MemberListRequest{})) }},
		{"MemberRemove", userEmpty, denied, "etcdserver: member not found", func(c context.Context) error {
			return only(cluster.MemberRemove(c, &pb.MemberRemoveRequest{ID: 1}))
		}},
		{"MemberAdd", userEmpty, denied, "?", func(c context.Context) error {
			return only(cluster.MemberAdd(c, &pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1:1"}, IsLearner: true}))
		}},
		{"MemberUpdate", userEmpty, denied, "etcdserver: member not found", func(c context.Context) error {
			return only(cluster.MemberUpdate(c, &pb.MemberUpdateRequest{ID: 1, PeerURLs: []string{"http://127.0.0.1:2"}}))
		}},
		{"MemberPromote", userEmpty, denied, "?", func(c context.Context) error {
			return only(cluster.MemberPromote(c, &pb.MemberPromoteRequest{ID: 1}))
		}},
		{"Status", userEmpty, "", "", func(c context.Context) error { return only(maintenance.Status(c, &pb.StatusRequest{})) }},
		{"Alarm GET", userEmpty, "", "", func(c context.Context) error { return only(maintenance.Alarm(c, &pb.AlarmRequest{})) }},
		{"Alarm DEACTIVATE", userEmpty, denied, "", func(c context.Context) error {
			return only(maintenance.Alarm(c, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, Alarm: pb.AlarmType_NOSPACE}))
		}},
		{"Defragment", userEmpty, denied, "", func(c context.Context) error { return only(maintenance.Defragment(c, &pb.DefragmentRequest{})) }},
		{"Hash", userEmpty, denied, "", func(c context.Context) error { return only(maintenance.Hash(c, &pb.HashRequest{})) }},
		{"HashKV", userEmpty, denied, "", func(c context.Context) error { return only(maintenance.HashKV(c, &pb.HashKVRequest{})) }},
		{"Snapshot", userEmpty, denied, "", func(c context.Context) error {
			r, err := maintenance.Snapshot(c, &pb.SnapshotRequest{})
			if err == nil {
				_, err = r.Recv()
			}
			return err
		}},
		{"MoveLeader", userEmpty, denied, "?", func(c context.Context) error {
			return only(maintenance.MoveLeader(c, &pb.MoveLeaderRequest{TargetID: 1}))
		}},
		{"Downgrade", userEmpty, denied, "?", func(c context.Context) error {
			return only(maintenance.Downgrade(c, &pb.DowngradeRequest{Version: "3.6"}))
		}},
		{"AuthStatus", "", "", "", func(c context.Context) error { return only(s.auth.AuthStatus(c, &pb.AuthStatusRequest{})) }},
		{"AuthEnable", userEmpty, denied, "", func(c context.Context) error { return only(s.auth.AuthEnable(c, &pb.AuthEnableRequest{})) }},
		{"UserGet of u", userEmpty, "", "", func(c context.Context) error { return only(s.auth.UserGet(c, &pb.AuthUserGetRequest{Name: "u"})) }},
		{"UserGet of root", userEmpty, denied, "", func(c context.Context) error {
			return only(s.auth.UserGet(c, &pb.AuthUserGetRequest{Name: "root"}))
		}},
		{"UserList", userEmpty, denied, "", func(c context.Context) error { return only(s.auth.UserList(c, &pb.AuthUserListRequest{})) }},
		{"RoleGet of r", userEmpty, "", "", func(c context.Context) error { return only(s.auth.RoleGet(c, &pb.AuthRoleGetRequest{Role: "r"})) }},
		{"RoleGet of another", userEmpty, denied, "etcdserver: role name not found", func(c context.Context) error {
			return only(s.auth.RoleGet(c, &pb.AuthRoleGetRequest{Role: "x"}))
		}},
		{"RoleList", userEmpty, denied, "", func(c context.Context) error { return only(s.auth.RoleList(c, &pb.AuthRoleListRequest{})) }},
		{"UserAdd", userEmpty, denied, "etcdserver: user name already exists", func(c context.Context) error {
			return only(s.auth.UserAdd(c, &pb.AuthUserAddRequest{Name: "u", Password: "x"}))
		}},
		{"UserDelete", userEmpty, denied, "etcdserver: user name not found", func(c context.Context) error {
			return only(s.auth.UserDelete(c, &pb.AuthUserDeleteRequest{Name: "x"}))
		}},
		{"UserChangePassword", userEmpty, denied, "etcdserver: user name not found", func(c context.Context) error {
			return only(s.auth.UserChangePassword(c, &pb.AuthUserChangePasswordRequest{Name: "x", Password: "y"}))
		}},
		{"UserGrantRole", userEmpty, denied, "etcdserver: user name not found", func(c context.Context) error {
			return only(s.auth.UserGrantRole(c, &pb.AuthUserGrantRoleRequest{User: "x", Role: "r"}))
		}},
		{"UserRevokeRole", userEmpty, denied, "etcdserver: user name not found", func(c context.Context) error {
			return only(s.auth.UserRevokeRole(c, &pb.AuthUserRevokeRoleRequest{Name: "x", Role: "r"}))
		}},
		{"RoleAdd", userEmpty, denied, "etcdserver: role name already exists", func(c context.Context) error {
			return only(s.auth.RoleAdd(c, &pb.AuthRoleAddRequest{Name: "r"}))
		}},
		{"RoleDelete", userEmpty, denied, "etcdserver: role name not found", func(c context.Context) error {
			return only(s.auth.RoleDelete(c, &pb.AuthRoleDeleteRequest{Role: "x"}))
		}},
		{"RoleGrantPermission", userEmpty, denied, "etcdserver: permission not given", func(c context.Context) error {
			return only(s.auth.RoleGrantPermission(c, &pb.AuthRoleGrantPermissionRequest{Name: "r"}))
		}},
		{"RoleRevokePermission", userEmpty, denied, "etcdserver: role name not found", func(c context.Context) error {
			return only(s.auth.RoleRevokePermission(c, &pb.AuthRoleRevokePermissionRequest{Role: "x", Key: key}))
		}},
		{"Lock", userEmpty, denied, "", func(c context.Context) error { return only(locks.Lock(c, &lpb.LockRequest{Name: key})) }},
		{"Unlock", userEmpty, denied, "", func(c context.Context) error { return only(locks.Unlock(c, &lpb.UnlockRequest{Key: key})) }},
		{"Leader", userEmpty, denied, "election: no leader", func(c context.Context) error {
			return only(elections.Leader(c, &epb.LeaderRequest{Name: []byte("e")}))
		}},
	} {
		for _, who := range []struct{ name, token, expected string }{
			{"nobody", "", c.nobody}, {"u", s.user, c.user}, {"root", s.root, c.root}} {
			got := textOf(c.call(as(t, who.token)))
			// The expected value "?" means that the call must pass authorization but may fail for another
			// reason.
			if who.expected == "?" {
				if got == userEmpty || got == denied {
					t.Errorf("%s by %s: %q", c.name, who.name, got)
				}
			} else if got != who.expected {
				t.Errorf("%s by %s: got %q, want %q", c.name, who.name, got, who.expected)
			}
		}
		// Every method except Watch must reject an invalid token before it checks anything else.
		if c.name != "Watch" {
			if got := textOf(c.call(as(t, "abcdefghijklmnop.1"))); got != invalidToken {
				t.Errorf("%s with a wrong token: %q", c.name, got)
			}
		}
	}
}

func keepAlive(c context.Context, leases pb.LeaseClient, id int64) error {
	s, err := leases.LeaseKeepAlive(c)
	if err != nil {
		return err
	}
	if err := s.Send(&pb.LeaseKeepAliveRequest{ID: id}); err != nil && err != io.EOF {
		return err
	}
	_, err = s.Recv()
	return err
}

// The gateway accepts tokens with and without "Bearer". It rejects an invalid token with 401 and keeps the
// connection.
func TestTokensOnTheGateway(t *testing.T) {
	t.Parallel()
	s := startAuthServer(t, []*authpb.Permission{readwrite("own", "")})
	// All requests use one connection, which must survive the errors. http.Transport would replace it under load.
	conn, err := net.Dial("tcp", s.ClientAddr())
	must(t, err)
	defer conn.Close()
	must(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	responses := bufio.NewReader(conn)
	key := base64.StdEncoding.EncodeToString([]byte("own"))
	for _, c := range []struct {
		header  string
		status  int
		code    float64
		message string
	}{
		{"", 400, 3, userEmpty}, {"none", 401, 16, invalidToken}, {"Bearer abcdefghijklmnop.3", 401, 16, invalidToken},
		{s.user, 200, 0, ""}, {"Bearer " + s.user, 200, 0, ""},
	} {
		r, err := http.NewRequest("POST", "http://"+s.ClientAddr()+"/v3/kv/range", strings.NewReader(`{"key":"`+key+`"}`))
		must(t, err)
		if c.header != "" {
			r.Header.Set("Authorization", c.header)
		}
		must(t, r.Write(conn))
		got, err := http.ReadResponse(responses, r)
		must(t, err)
		text, _ := io.ReadAll(got.Body)
		got.Body.Close()
		var response map[string]any
		if err := json.Unmarshal(text, &response); err != nil {
			t.Fatalf("%q: %s", c.header, text)
		}
		want(t, fmt.Sprintf("status with %q", c.header), got.StatusCode, c.status)
		if c.status != 200 {
			want(t, "code", response["code"].(float64), c.code)
			want(t, "message", response["message"].(string), c.message)
		}
		want(t, "the server closes the connection", got.Close, false)
	}
	login := s.postJSON("/v3/auth/authenticate", `{"name":"u","password":"u-pw"}`)
	want(t, "the login returns a token", login["token"] != nil, true)
}

// A simple token becomes invalid after its TTL, a password change, a restart, the deletion of its user, and when
// authentication is disabled. Users survive the restart.
func TestSimpleTokensAreInvalidated(t *testing.T) {
	t.Parallel()
	s := startAuthServer(t, []*authpb.Permission{readwrite("own", "")}, "--auth-token-ttl", "6")
	read := func(token string) string {
		t.Helper()
		_, err := s.kv.Range(as(t, token), &pb.RangeRequest{Key: []byte("own")})
		return textOf(err)
	}
	_, err := s.auth.Authenticate(ctx(t), &pb.AuthenticateRequest{Name: "u", Password: "wrong"})
	wantStatus(t, err, codes.InvalidArgument, "etcdserver: authentication failed, invalid user ID or password")
	_, err = s.auth.Authenticate(ctx(t), &pb.AuthenticateRequest{Name: "x", Password: "wrong"})
	wantStatus(t, err, codes.InvalidArgument, "etcdserver: authentication failed, invalid user ID or password")
	for i := 0; i < 8; i++ { // Each use resets the TTL of the token.
		time.Sleep(time.Second)
		want(t, "read", read(s.user), "")
	}
	time.Sleep(9 * time.Second)
	want(t, "read after its time", read(s.user), invalidToken)

	s.root, s.user = s.login("root", "root-pw"), s.login("u", "u-pw")
	_, err = s.auth.UserChangePassword(as(t, s.root), &pb.AuthUserChangePasswordRequest{Name: "u", Password: "new"})
	must(t, err)
	want(t, "read after a new password", read(s.user), invalidToken)
	_, err = s.auth.Authenticate(ctx(t), &pb.AuthenticateRequest{Name: "u", Password: "u-pw"})
	wantStatus(t, err, codes.InvalidArgument, "etcdserver: authentication failed, invalid user ID or password")
	s.user = s.login("u", "new")
	want(t, "read with the new one", read(s.user), "")

	s.restart()
	s.reconnect()
	want(t, "anonymous after a restart", read(""), userEmpty)
	want(t, "tokens after a restart", read(s.user), invalidToken)
	s.root, s.user = s.login("root", "root-pw"), s.login("u", "new")
	want(t, "read after a restart", read(s.user), "")
	_, err = s.auth.UserDelete(as(t, s.root), &pb.AuthUserDeleteRequest{Name: "u"})
	must(t, err)
	want(t, "read after the user is gone", read(s.user), invalidToken)
	_, err = s.auth.AuthDisable(as(t, s.root), &pb.AuthDisableRequest{})
	must(t, err)
	want(t, "read while off", read(s.root), "")
	_, err = s.auth.AuthEnable(ctx(t), &pb.AuthEnableRequest{})
	must(t, err)
	want(t, "tokens of before", read(s.root), invalidToken)
}

func (s *authServer) reconnect() {
	again := newAuthServer(s.member)
	s.kv, s.auth, s.conn = again.kv, again.auth, again.conn
}

// A user who was created without a password cannot log in by sending a password.
func TestUsersWithoutAPassword(t *testing.T) {
	t.Parallel()
	s := startAuthServer(t, nil)
	_, err := s.auth.UserAdd(as(t, s.root), &pb.AuthUserAddRequest{Name: "c", Options: &authpb.UserAddOptions{NoPassword: true}})
	must(t, err)
	_, err = s.auth.Authenticate(ctx(t), &pb.AuthenticateRequest{Name: "c", Password: "x"})
	wantStatus(t, err, codes.Unknown, "auth: authentication failed, password was given for no password user")
}

// JSON web tokens survive a restart. Any change to users or roles makes them stale.
func TestJwt(t *testing.T) {
	t.Parallel()
	key := filepath.Join(t.TempDir(), "key")
	must(t, os.WriteFile(key, []byte("a secret of some length"), 0o600))
	s := startAuthServer(t, []*authpb.Permission{readwrite("own", "")}, "--auth-token", "jwt,sign-method=HS256,priv-key="+key+",ttl=10m")
	if parts := strings.Split(s.user, "."); len(parts) != 3 {
		t.Fatalf("token %q", s.user)
	}
	read := func() string {
		_, err := s.kv.Range(as(t, s.user), &pb.RangeRequest{Key: []byte("own")})
		return textOf(err)
	}
	want(t, "read", read(), "")
	s.restart()
	s.reconnect()
	want(t, "read after a restart", read(), "")
	_, err := s.auth.RoleAdd(as(t, s.root), &pb.AuthRoleAddRequest{Name: "another"})
	must(t, err)
	want(t, "read with an old token", read(), oldRevision)
	_, err = s.kv.Put(as(t, s.user), &pb.PutRequest{Key: []byte("own")})
	wantStatus(t, err, codes.InvalidArgument, oldRevision)
	s.user = s.login("u", "u-pw")
	want(t, "read with a new token", read(), "")
}

// etcd checks the permissions of a watch only at its creation. Mainstay ends the stream of a deleted user.
func TestWatchOfADeletedUser(t *testing.T) {
	t.Parallel()
	s := startAuthServer(t, []*authpb.Permission{readwrite("own", "")})
	w, err := pb.NewWatchClient(s.conn).Watch(as(t, s.user))
	must(t, err)
	must(t, w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: []byte("own")}}}))
	_, err = w.Recv()
	must(t, err)
	_, err = s.auth.UserDelete(as(t, s.root), &pb.AuthUserDeleteRequest{Name: "u"})
	must(t, err)
	_, err = s.kv.Put(as(t, s.root), &pb.PutRequest{Key: []byte("own"), Value: []byte("v")})
	must(t, err)
	r, err := w.Recv()
	if isMainstay(t) {
		wantStatus(t, err, codes.Unavailable, "mainstay: the credentials of this watch are no longer valid; log in again")
		return
	}
	must(t, err)
	want(t, "event", r.Events[0].Type, mvccpb.PUT)
}

// authority is a CA that writes certificates into a temporary directory.
type authority struct {
	t    *testing.T
	dir  string
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newAuthority(t *testing.T) *authority {
	a := &authority{t: t, dir: t.TempDir()}
	a.cert, a.key = a.sign("ca", nil)
	return a
}

// sign writes <name>.crt and <name>.key, with `name` as the common name.
func (a *authority) sign(name string, usage []x509.ExtKeyUsage) (*x509.Certificate, *ecdsa.PrivateKey) {
	a.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(a.t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: name},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), ExtKeyUsage: usage,
		KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		BasicConstraintsValid: true, IsCA: a.cert == nil}
	parent, signer := a.cert, a.key
	if parent == nil {
		parent, signer = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
	must(a.t, err)
	keyDER, err := x509.MarshalECPrivateKey(key)
	must(a.t, err)
	must(a.t, os.WriteFile(a.path(name+".crt"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
	must(a.t, os.WriteFile(a.path(name+".key"), pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: keyDER}), 0o600))
	cert, err := x509.ParseCertificate(der)
	must(a.t, err)
	return cert, key
}

func (a *authority) path(file string) string { return filepath.Join(a.dir, file) }

func (a *authority) client(name string) []tls.Certificate {
	a.t.Helper()
	a.sign(name, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth})
	pair, err := tls.LoadX509KeyPair(a.path(name+".crt"), a.path(name+".key"))
	must(a.t, err)
	return []tls.Certificate{pair}
}

// With --client-cert-auth, a gRPC request without a token runs as the user that the client
// certificate's common name identifies. The JSON gateway does not use the common name and requires
// a token.
func TestCertificateNamesAreUsers(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	a.sign("server", []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth})
	m := newMember(t, "--bcrypt-cost", "4", "--peer-auto-tls", "--cert-file", a.path("server.crt"), "--key-file", a.path("server.key"),
		"--trusted-ca-file", a.path("ca.crt"), "--client-cert-auth")
	m.Scheme = "https"
	m.Certificates = a.client("")
	m.start()
	dial := func(own []tls.Certificate) *authServer {
		conn, err := grpc.NewClient(m.ClientAddr(), grpc.WithTransportCredentials(credentials.NewTLS(
			&tls.Config{InsecureSkipVerify: true, Certificates: own})))
		must(t, err)
		t.Cleanup(func() { conn.Close() })
		return &authServer{member: m, conn: conn, kv: pb.NewKVClient(conn), auth: pb.NewAuthClient(conn)}
	}
	s := dial(m.Certificates)
	s.setUp([]*authpb.Permission{readwrite("own", "")})
	range_ := func(s *authServer, token, key string) string {
		_, err := s.kv.Range(as(t, token), &pb.RangeRequest{Key: []byte(key)})
		return textOf(err)
	}
	u, stranger, root := dial(a.client("u")), dial(a.client("stranger")), dial(a.client("root"))
	want(t, "u by certificate", range_(u, "", "own"), "")
	want(t, "u by certificate, a foreign key", range_(u, "", "foreign"), denied)
	want(t, "u by certificate with root's token", range_(u, s.root, "foreign"), "")
	want(t, "u by certificate with a wrong token", range_(u, "abcdefghijklmnop.1", "own"), invalidToken)
	want(t, "a stranger", range_(stranger, "", "own"), denied)
	want(t, "without a name", range_(s, "", "own"), denied)
	want(t, "root by certificate", range_(root, "", "foreign"), "")
	_, err := u.kv.Put(ctx(t), &pb.PutRequest{Key: []byte("own")})
	must(t, err)
	_, err = u.kv.Put(ctx(t), &pb.PutRequest{Key: []byte("foreign")})
	want(t, "put of a foreign key", textOf(err), denied)
	_, err = root.auth.UserAdd(ctx(t), &pb.AuthUserAddRequest{Name: "x", Options: &authpb.UserAddOptions{NoPassword: true}})
	must(t, err)

	m.Certificates = a.client("u")
	code, text := m.Get("/v3/kv/range")
	want(t, "gateway with a name", fmt.Sprint(code, " ", text),
		"400 CommonName of client sending a request against gateway will be ignored and not used as expected\n")
	code, _ = m.Get("/version")
	want(t, "other pages", code, 200)
}
