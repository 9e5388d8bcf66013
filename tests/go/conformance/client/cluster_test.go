package client

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"mainstay/tests/harness"
)

// cluster is a set of member processes.
type cluster struct {
	t       *testing.T
	flags   []string
	members []*member
}

func (c *cluster) newMember() *member {
	m := newMember(c.t, c.flags...)
	m.Name = fmt.Sprint("m", len(c.members))
	c.members = append(c.members, m)
	return m
}

func startCluster(t *testing.T, size int, flags ...string) *cluster {
	t.Helper()
	// A long election timeout keeps the leader in place on a loaded machine.
	c := &cluster{t: t, flags: append([]string{"--heartbeat-interval", "200", "--election-timeout", "3000"}, flags...)}
	var initial []*harness.Member
	for i := 0; i < size; i++ {
		initial = append(initial, c.newMember().Member)
	}
	harness.FormCluster(initial...)
	for _, m := range c.members {
		m.launch()
	}
	for _, m := range c.members {
		m.waitReady()
	}
	return c
}

// Leases must expire while authentication is enabled. The test makes this harder in two ways: it
// moves the leadership to a new member that received its state in a snapshot, and it changes root's
// password before the leases expire.
func TestLeasesExpireWhileAuthenticationIsEnabled(t *testing.T) {
	t.Parallel()
	const ttl = 10
	c := startCluster(t, 3, "--bcrypt-cost", "4", "--snapshot-count", "10", "--snapshot-catchup-entries", "5")
	s := newAuthServer(c.members[0])
	s.setUp([]*authpb.Permission{readwrite("own", "")})
	leases := pb.NewLeaseClient(s.conn)
	members := pb.NewClusterClient(s.conn)
	for i := 0; i < 40; i++ {
		_, err := s.kv.Put(as(t, s.root), &pb.PutRequest{Key: []byte(fmt.Sprint("k", i))})
		must(t, err)
	}

	list, err := members.MemberList(as(t, s.root), &pb.MemberListRequest{})
	must(t, err)
	var initial []string
	for _, m := range list.Members {
		if m.Name == "m2" {
			eventually(t, "a member is removed", func() bool {
				_, err = members.MemberRemove(as(t, s.root), &pb.MemberRemoveRequest{ID: m.ID})
				return err == nil
			})
		} else {
			initial = append(initial, m.Name+"="+m.PeerURLs[0])
		}
	}
	late := c.newMember()
	var added *pb.MemberAddResponse
	eventually(t, "a member is added", func() bool {
		added, err = members.MemberAdd(as(t, s.root), &pb.MemberAddRequest{PeerURLs: []string{late.PeerURL()}})
		return err == nil
	})
	late.InitialCluster, late.Joins = append(initial, late.ClusterEntry()), true
	late.start()
	n := newAuthServer(late)
	_, err = n.kv.Range(ctx(t), &pb.RangeRequest{Key: []byte("own")})
	want(t, "the new member requires authentication", textOf(err), userEmpty)
	n.root = n.login("root", "root-pw")

	for name, token := range map[string]string{"own": s.user, "foreign": s.root} {
		lease, err := leases.LeaseGrant(as(t, token), &pb.LeaseGrantRequest{TTL: ttl})
		must(t, err)
		_, err = s.kv.Put(as(t, token), &pb.PutRequest{Key: []byte(name), Lease: lease.ID})
		must(t, err)
	}
	eventually(t, "the newcomer leads", func() bool {
		for _, m := range c.members {
			one := newAuthServer(m)
			if m == c.members[2] {
				continue // This member was removed from the cluster above.
			}
			pb.NewMaintenanceClient(one.conn).MoveLeader(as(t, one.login("root", "root-pw")),
				&pb.MoveLeaderRequest{TargetID: added.Member.ID})
		}
		r, err := pb.NewMaintenanceClient(n.conn).Status(as(t, n.root), &pb.StatusRequest{})
		return err == nil && r.Leader == added.Member.ID
	})
	led := time.Now()
	_, err = s.auth.UserChangePassword(as(t, s.root), &pb.AuthUserChangePasswordRequest{Name: "root", Password: "new"})
	must(t, err)
	n.root = n.login("root", "new")
	eventually(t, "the leases have ended", func() bool {
		r, err := n.kv.Range(as(t, n.root), &pb.RangeRequest{Key: []byte("foreign"), RangeEnd: []byte("p")})
		must(t, err)
		for _, kv := range r.Kvs {
			if kv.Lease != 0 {
				return false
			}
		}
		return true
	})
	t.Logf("gone %v after the newcomer led", time.Since(led))
	eventually(t, "no lease is left anywhere", func() bool {
		// Ask the first member, with a token that the new member issued.
		r, err := leases.LeaseLeases(as(t, n.root), &pb.LeaseLeasesRequest{})
		must(t, err)
		return len(r.Leases) == 0
	})
}

// snapshotEntries returns the entries of these buckets from a snapshot. A linearizable read first lets the member
// catch up.
func (s *authServer) snapshotEntries(buckets ...string) map[string]string {
	t := s.t
	t.Helper()
	s.root = s.login("root", "root-pw")
	_, err := s.kv.Range(as(t, s.root), &pb.RangeRequest{Key: []byte("own")})
	must(t, err)
	stream, err := pb.NewMaintenanceClient(s.conn).Snapshot(as(t, s.root), &pb.SnapshotRequest{})
	must(t, err)
	var snapshot []byte
	for {
		r, err := stream.Recv()
		if err == io.EOF {
			break
		}
		must(t, err)
		snapshot = append(snapshot, r.Blob...)
	}
	path := filepath.Join(t.TempDir(), "db")
	must(t, os.WriteFile(path, snapshot[:len(snapshot)-32], 0o600))
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true})
	must(t, err)
	defer db.Close()
	out := map[string]string{}
	must(t, db.View(func(tx *bbolt.Tx) error {
		for _, bucket := range buckets {
			must(t, tx.Bucket([]byte(bucket)).ForEach(func(key, value []byte) error {
				out[bucket+"/"+string(key)] = string(value)
				return nil
			}))
		}
		return nil
	}))
	return out
}

// Users, roles and tokens are identical on all members, whichever member received the request. The stored bytes are
// identical too.
func TestAuthAcrossMembers(t *testing.T) {
	t.Parallel()
	t.Run("simple", func(t *testing.T) { authAcrossMembers(t) })
	t.Run("jwt", func(t *testing.T) {
		authAcrossMembers(t, "--auth-token", "jwt,sign-method=ES256,priv-key="+newAuthority(t).path("ca.key"))
	})
}

func authAcrossMembers(t *testing.T, flags ...string) {
	t.Helper()
	c := startCluster(t, 3, append([]string{"--bcrypt-cost", "4"}, flags...)...)
	servers := make([]*authServer, len(c.members))
	for i, m := range c.members {
		servers[i] = newAuthServer(m)
	}
	servers[0].setUp([]*authpb.Permission{readwrite("own", "")})
	for i, s := range servers {
		s.root = s.login("root", "root-pw")
		s.user = s.login("u", "u-pw")
		for j, other := range servers {
			// Log in at one member and use the token immediately at another member, which may not have
			// applied the login yet. Mainstay must accept the token. etcd 3.7.1 may reject it at first, so
			// with etcd the test retries the put.
			token := s.login("u", "u-pw")
			put := func() string {
				_, err := other.kv.Put(as(t, token), &pb.PutRequest{Key: []byte("own")})
				return textOf(err)
			}
			got := put()
			if got == invalidToken && !isMainstay(t) {
				eventually(t, "an etcd knows the token", func() bool { got = put(); return got == "" })
			}
			want(t, fmt.Sprintf("put at %d with a token of %d", j, i), got, "")
			_, err := other.kv.Range(as(t, token), &pb.RangeRequest{Key: []byte("foreign")})
			want(t, "foreign key", textOf(err), denied)
		}
		role := fmt.Sprint("role", i)
		_, err := s.auth.RoleAdd(as(t, s.root), &pb.AuthRoleAddRequest{Name: role})
		must(t, err)
		for _, p := range []*authpb.Permission{readwrite("b", "c"), readwrite("a", ""), {Key: []byte("c"), RangeEnd: []byte{0}},
			{PermType: authpb.Permission_WRITE, Key: []byte("b"), RangeEnd: []byte("c")}} {
			_, err = s.auth.RoleGrantPermission(as(t, s.root), &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: p})
			must(t, err)
		}
		_, err = s.auth.RoleRevokePermission(as(t, s.root), &pb.AuthRoleRevokePermissionRequest{Role: role, Key: []byte("a")})
		must(t, err)
		name := fmt.Sprint("user", i)
		_, err = s.auth.UserAdd(as(t, s.root), &pb.AuthUserAddRequest{Name: name, Password: name})
		must(t, err)
		_, err = s.auth.UserAdd(as(t, s.root), &pb.AuthUserAddRequest{Name: name + "c", Options: &authpb.UserAddOptions{NoPassword: true}})
		must(t, err)
		for _, r := range []string{"r", role} {
			_, err = s.auth.UserGrantRole(as(t, s.root), &pb.AuthUserGrantRoleRequest{User: name, Role: r})
			must(t, err)
		}
		_, err = s.auth.UserRevokeRole(as(t, s.root), &pb.AuthUserRevokeRoleRequest{Name: name, Role: "r"})
		must(t, err)
		_, err = s.auth.UserChangePassword(as(t, s.root), &pb.AuthUserChangePasswordRequest{Name: name, Password: "new"})
		must(t, err)
	}
	_, err := servers[1].auth.RoleDelete(as(t, servers[1].root), &pb.AuthRoleDeleteRequest{Role: "role0"})
	must(t, err)
	_, err = servers[2].auth.UserDelete(as(t, servers[2].root), &pb.AuthUserDeleteRequest{Name: "user2"})
	must(t, err)
	_, err = servers[0].kv.Compact(as(t, servers[0].root), &pb.CompactionRequest{Revision: 3, Physical: true})
	must(t, err)

	first := servers[0].snapshotEntries("auth", "authRoles", "authUsers")
	want(t, "entries", len(first), 2+3+7)
	for _, s := range servers[1:] {
		entries := s.snapshotEntries("auth", "authRoles", "authUsers")
		want(t, "entries", len(entries), len(first))
		for key, value := range first {
			want(t, key, fmt.Sprintf("%q", entries[key]), fmt.Sprintf("%q", value))
		}
	}
	for _, s := range servers {
		s.login("user0", "new")
		users, err := s.auth.UserList(as(t, s.root), &pb.AuthUserListRequest{})
		must(t, err)
		want(t, "users", strings.Join(users.Users, " "), "root u user0 user0c user1 user1c user2c")
		r, err := s.auth.AuthStatus(ctx(t), &pb.AuthStatusRequest{})
		must(t, err)
		want(t, "revision", r.AuthRevision, uint64(7+3*12+2))
	}
}
