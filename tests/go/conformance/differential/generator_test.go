// This file generates the random requests. They use few keys, leases, users and roles, so that they
// often affect each other.

package differential

import (
	"bytes"
	"math"
	"math/rand"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

const (
	longTTL          = 100000 // In seconds. No lease may expire, because the servers would not agree on the moment.
	requestsPerRound = 500
)

// There must be no more than stableSortMax keys.
var keys = []string{"\x00", "a", "a\x00", "a/1", "a/2", "a0", "b", "b/1", "c", "é", "\xff", "\xff\xff"}

type generator struct {
	*rand.Rand
	p           *pair
	rounds      int
	authEnabled bool
	grants      map[string]int // For each role, an upper bound on the number of its permissions.
	ranges      grantedRanges
}

func newGenerator(seed int64, p *pair) *generator {
	return &generator{Rand: rand.New(rand.NewSource(seed)), p: p, grants: map[string]int{}, ranges: grantedRanges{}}
}

func pick[T any](g *generator, choices ...T) T { return choices[g.Intn(len(choices))] }

func (g *generator) oneIn(n int) bool { return g.Intn(n) == 0 }

// round sends a batch of requests. Every third round runs with authentication enabled.
func (g *generator) round() error {
	g.rounds++
	if err := g.setAuth(g.rounds%3 == 0); err != nil {
		return err
	}
	for range requestsPerRound {
		if err := g.step(); err != nil {
			return err
		}
	}
	return g.p.finishWatches()
}

// setAuth enables or disables authentication. The random requests never lock root out.
func (g *generator) setAuth(enabled bool) error {
	calls := []call{{"Auth/AuthDisable", "root", &pb.AuthDisableRequest{}}}
	if enabled {
		calls = []call{
			{"Auth/UserAdd", "", &pb.AuthUserAddRequest{Name: "root", Password: "right"}},
			{"Auth/UserGrantRole", "", &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}},
			{"Auth/AuthEnable", "", &pb.AuthEnableRequest{}},
		}
		for _, name := range []string{"root", "alice", "bob"} {
			calls = append(calls, call{"Auth/Authenticate", "", &pb.AuthenticateRequest{Name: name, Password: "right"}})
		}
	}
	g.authEnabled = enabled
	for _, c := range calls {
		if err := g.p.send(c); err != nil {
			return err
		}
	}
	return nil
}

// step sends one random request.
func (g *generator) step() error {
	user := ""
	if g.authEnabled {
		user = pick(g, "root", "root", "root", "alice", "alice", "alice", "bob", "bob", "stranger", "")
	}
	var method string
	var request proto.Message
	switch n := g.Intn(100); {
	case n < 22:
		method, request = "KV/Put", g.put()
	case n < 37:
		method, request = "KV/Range", g.read()
	case n < 41:
		method, request = "KV/RangeStream", g.read()
	case n < 45:
		method, request = "KV/DeleteRange", g.deleteRange()
	case n < 68:
		txn := g.txn(2)
		for mayCrashEtcd(txn) {
			txn = g.txn(2)
		}
		method, request = "KV/Txn", txn
	case n < 69:
		// A watcher that is catching up would race with the compaction. So would HashKV, unless the
		// compaction is physical.
		if err := g.p.finishWatches(); err != nil {
			return err
		}
		revision := g.revision()
		if slices.Contains(g.p.changedTwice, revision) {
			return nil
		}
		method, request = "KV/Compact", &pb.CompactionRequest{Revision: revision, Physical: true}
	case n < 72:
		method, request = "Maintenance/HashKV", &pb.HashKVRequest{Revision: g.revision()}
	case n < 77:
		return g.p.watch(user, g.watch())
	case n < 86:
		method, request = g.leaseRequest()
	default:
		method, request = g.authRequest()
		if grant, ok := request.(*pb.AuthRoleGrantPermissionRequest); ok {
			if g.grants[grant.Name]++; g.grants[grant.Name] > stableSortMax {
				delete(g.grants, grant.Name)
				method, user, request = "Auth/RoleDelete", "root", &pb.AuthRoleDeleteRequest{Role: grant.Name}
			}
		}
	}
	if g.authEnabled && mayEndWatches(request) {
		if err := g.p.finishWatches(); err != nil {
			return err
		}
	}
	if grant, ok := request.(*pb.AuthRoleGrantPermissionRequest); ok && g.ranges.mayDuplicate(grant) {
		revoke := &pb.AuthRoleRevokePermissionRequest{Role: grant.Name, Key: grant.Perm.Key, RangeEnd: grant.Perm.RangeEnd}
		if err := g.p.send(call{"Auth/RoleRevokePermission", "root", revoke}); err != nil {
			return err
		}
	}
	return g.p.send(call{method, user, request})
}

func (g *generator) key() []byte {
	if g.oneIn(80) {
		return nil
	}
	return []byte(pick(g, keys...))
}

// keyRange returns a single key, an open-ended range, a prefix, or a range between two keys.
func (g *generator) keyRange() (key, end []byte) {
	key = g.key()
	switch n := g.Intn(10); {
	case n < 4:
	case n < 6:
		end = []byte{0}
	case n < 7 && len(key) > 0:
		end = bytes.Clone(key)
		end[len(end)-1]++
	default:
		end = g.key()
		if isEmptyRange(key, end) && !g.oneIn(5) {
			key, end = end, key
		}
	}
	if g.authEnabled && isEmptyRange(key, end) {
		return g.keyRange()
	}
	return key, end
}

func (g *generator) value() []byte {
	if g.oneIn(20) {
		value := make([]byte, g.Intn(600))
		g.Read(value)
		return value
	}
	return []byte(pick(g, "", "x", "y", "z", "xy", "\x00", "\xff"))
}

func (g *generator) lease() int64 { return pick[int64](g, 1, 2, 3, -1, math.MaxInt64) }

// revision returns a revision. It prefers those near the compact revision and the current revision.
func (g *generator) revision() int64 {
	compacted, current := g.p.compacted, g.p.revision
	between := compacted + g.Int63n(current-compacted+1)
	if g.oneIn(15) {
		return pick[int64](g, 0, 1, -1, -2, math.MinInt64, math.MaxInt64)
	}
	return pick(g, compacted-1, compacted, compacted+1, between, between, between, between, current-1, current, current+1)
}

// rarelyRevision returns a revision once in n calls, and otherwise 0, which leaves a field unset.
func (g *generator) rarelyRevision(n int) int64 {
	if g.oneIn(n) {
		return g.revision()
	}
	return 0
}

func (g *generator) put() *pb.PutRequest {
	r := &pb.PutRequest{Key: g.key(), Value: g.value(), PrevKv: g.oneIn(2), IgnoreValue: g.oneIn(15), IgnoreLease: g.oneIn(15)}
	if g.oneIn(4) {
		r.Lease = g.lease()
	}
	if r.IgnoreValue && !g.oneIn(4) {
		r.Value = nil
	}
	if g.oneIn(150) {
		r.Value = make([]byte, 2*maxRequestBytes)
	}
	return r
}

func (g *generator) read() *pb.RangeRequest {
	r := &pb.RangeRequest{Revision: g.rarelyRevision(3), Serializable: g.oneIn(4), KeysOnly: g.oneIn(4), CountOnly: g.oneIn(8),
		Limit:          pick[int64](g, 0, 0, 0, 1, 2, 3, 5, -1, math.MaxInt64),
		MinModRevision: g.rarelyRevision(12), MaxModRevision: g.rarelyRevision(12),
		MinCreateRevision: g.rarelyRevision(12), MaxCreateRevision: g.rarelyRevision(12)}
	r.Key, r.RangeEnd = g.keyRange()
	if g.oneIn(2) {
		r.SortOrder, r.SortTarget = pb.RangeRequest_SortOrder(g.Intn(3)), pb.RangeRequest_SortTarget(g.Intn(5))
	}
	if g.oneIn(100) {
		r.SortOrder, r.SortTarget = pick[pb.RangeRequest_SortOrder](g, 1, 3, -1), pick[pb.RangeRequest_SortTarget](g, 1, 5, -1)
	}
	return r
}

func (g *generator) deleteRange() *pb.DeleteRangeRequest {
	r := &pb.DeleteRangeRequest{Key: g.key(), PrevKv: g.oneIn(2)}
	if g.oneIn(2) {
		r.Key, r.RangeEnd = g.keyRange()
	}
	return r
}

func (g *generator) compare() *pb.Compare {
	c := &pb.Compare{Result: pb.Compare_CompareResult(g.Intn(4)), Target: pb.Compare_CompareTarget(g.Intn(5))}
	c.Key, c.RangeEnd = g.keyRange()
	operand := c.Target
	if g.oneIn(15) { // The operand does not match the target, or is missing.
		operand = pb.Compare_CompareTarget(g.Intn(6))
	}
	switch operand {
	case pb.Compare_VERSION:
		c.TargetUnion = &pb.Compare_Version{Version: g.Int63n(5) - 1}
	case pb.Compare_CREATE:
		c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: g.rarelyRevision(2)}
	case pb.Compare_MOD:
		c.TargetUnion = &pb.Compare_ModRevision{ModRevision: g.rarelyRevision(2)}
	case pb.Compare_VALUE:
		c.TargetUnion = &pb.Compare_Value{Value: g.value()}
	case pb.Compare_LEASE:
		c.TargetUnion = &pb.Compare_Lease{Lease: pick(g, 0, g.lease())}
	}
	if g.oneIn(50) { // The result or the target is not a value of its enum.
		c.Result, c.Target = pick(g, c.Result, 4), pick(g, c.Target, 5)
	}
	return c
}

// txn returns a txn whose operations are nested at most `depth` deep.
func (g *generator) txn(depth int) *pb.TxnRequest {
	r := &pb.TxnRequest{Success: g.ops(depth), Failure: g.ops(depth)}
	count := g.Intn(3)
	if g.oneIn(30) { // A nested txn may use only what its parents have left of the limit.
		count = maxTxnOps - 3 + g.Intn(5)
	}
	for range count {
		r.Compare = append(r.Compare, g.compare())
	}
	return r
}

func (g *generator) ops(depth int) (ops []*pb.RequestOp) {
	for range g.Intn(4) {
		op := &pb.RequestOp{}
		switch n := g.Intn(200); {
		case n == 0: // An operation without a request is invalid.
		case n < 70:
			op.Request = &pb.RequestOp_RequestPut{RequestPut: g.put()}
		case n < 100:
			op.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: g.deleteRange()}
		case n < 135 && depth > 0:
			op.Request = &pb.RequestOp_RequestTxn{RequestTxn: g.txn(depth - 1)}
		default:
			op.Request = &pb.RequestOp_RequestRange{RequestRange: g.read()}
		}
		ops = append(ops, op)
	}
	return ops
}

func (g *generator) watch() *pb.WatchCreateRequest {
	r := &pb.WatchCreateRequest{StartRevision: pick(g, 0, g.revision(), g.revision(), g.revision()), PrevKv: g.oneIn(2),
		WatchId: pick[int64](g, 0, 7)}
	r.Key, r.RangeEnd = g.keyRange()
	for g.oneIn(4) {
		r.Filters = append(r.Filters, pb.WatchCreateRequest_FilterType(g.Intn(3)))
	}
	return r
}

func (g *generator) leaseRequest() (method string, request proto.Message) {
	switch n := g.Intn(10); {
	case n < 4:
		return "Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: g.lease(), TTL: pick[int64](g, longTTL, 2*longTTL, 9000000000, 9000000001)}
	case n < 5:
		return "Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: pick(g, 0, g.lease(), g.lease(), g.lease())}
	case n < 8:
		return "Lease/LeaseTimeToLive", &pb.LeaseTimeToLiveRequest{ID: g.lease(), Keys: !g.oneIn(3)}
	case n < 9:
		return "Lease/LeaseKeepAlive", &pb.LeaseKeepAliveRequest{ID: g.lease()}
	default:
		return "Lease/LeaseLeases", &pb.LeaseLeasesRequest{}
	}
}

func (g *generator) authRequest() (method string, request proto.Message) {
	user, role := pick(g, "alice", "alice", "bob", "bob", "carol", ""), pick(g, "one", "one", "two", "two", "three", "")
	password := pick(g, "right", "right", "right", "right", "wrong")
	key, end := g.keyRange()
	switch n := g.Intn(40); {
	case n < 7:
		return "Auth/Authenticate", &pb.AuthenticateRequest{Name: user, Password: password}
	case n < 11:
		return "Auth/UserAdd", &pb.AuthUserAddRequest{Name: user, Password: password, Options: &authpb.UserAddOptions{NoPassword: g.oneIn(10)}}
	case n < 12:
		return "Auth/UserDelete", &pb.AuthUserDeleteRequest{Name: user}
	case n < 13:
		return "Auth/UserChangePassword", &pb.AuthUserChangePasswordRequest{Name: user, Password: password}
	case n < 17:
		return "Auth/UserGrantRole", &pb.AuthUserGrantRoleRequest{User: user, Role: role}
	case n < 18:
		return "Auth/UserRevokeRole", &pb.AuthUserRevokeRoleRequest{Name: user, Role: role}
	case n < 21:
		return "Auth/RoleAdd", &pb.AuthRoleAddRequest{Name: role}
	case n < 22:
		return "Auth/RoleDelete", &pb.AuthRoleDeleteRequest{Role: role}
	case n < 30:
		return "Auth/RoleGrantPermission", &pb.AuthRoleGrantPermissionRequest{Name: role,
			Perm: &authpb.Permission{PermType: authpb.Permission_Type(g.Intn(3)), Key: key, RangeEnd: end}}
	case n < 34:
		return "Auth/RoleRevokePermission", &pb.AuthRoleRevokePermissionRequest{Role: role, Key: key, RangeEnd: end}
	case n < 35:
		return "Auth/UserGet", &pb.AuthUserGetRequest{Name: user}
	case n < 37:
		return "Auth/RoleGet", &pb.AuthRoleGetRequest{Role: role}
	case n < 38:
		return "Auth/UserList", &pb.AuthUserListRequest{}
	case n < 39:
		return "Auth/RoleList", &pb.AuthRoleListRequest{}
	default:
		return "Auth/AuthStatus", &pb.AuthStatusRequest{}
	}
}
