package floods

// These tests attack three members, each with 256 MiB of memory and a volume of 256 MB, as a user who may
// use one prefix. A quiet client must be served throughout, and all members must restart afterward.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"mainstay/tests/harness"
)

type siege struct {
	*member // The leader at the start. It gets the attack.
	all     []*member
	root    *clientv3.Client
	token   string // The attacker's.
}

// onVolume puts the data directory on a file system of its own. A tmpfs would count as the member's memory.
func (m *member) onVolume() *member {
	dir := m.t.TempDir()
	script := `truncate -s 256M "$0.img" && mkfs.ext4 -q -m 0 -b 4096 -J size=4 -N 2048 "$0.img" && mount -o loop "$0.img" "$0"`
	if out, err := exec.Command("sh", "-c", script, dir).CombinedOutput(); err != nil {
		m.t.Fatalf("this test needs root and loop devices: %v: %s", err, out)
	}
	m.t.Cleanup(func() { must(m.t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	m.DataDir = filepath.Join(dir, "data")
	return m
}

func besiege(t *testing.T, attack func(s *siege), flags ...string) {
	s := &siege{}
	for _, name := range []string{"a", "b", "c"} {
		s.all = append(s.all, newMember(t, name, append(flags, "--bcrypt-cost=4")...).onVolume().limit())
	}
	s.member = s.all[0]
	startCluster(s.all[0], s.all[1], s.all[2])
	s.lead(s.all[1:]...)
	s.enableAuth()
	func() {
		defer s.renewQuietly()()
		attack(s)
	}()
	for _, m := range s.all {
		if !m.Running() {
			t.Fatal(m.Name, "has died:", m.WaitExit(patience))
		}
		m.Kill()
	}
	must(t, harness.Start(patience, s.all[0].Member, s.all[1].Member, s.all[2].Member))
	must(t, harness.Eventually(patience, s.renew))
	t.Log("peaks in MiB:", s.all[0].peakMiB.Load(), s.all[1].peakMiB.Load(), s.all[2].peakMiB.Load())
}

func (s *siege) connect(user, password string) *clientv3.Client {
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{s.ClientAddr()}, Username: user, Password: password, Logger: zap.NewNop()})
	must(s.t, err)
	s.t.Cleanup(func() { c.Close() })
	return c
}

func (s *siege) enableAuth() {
	c, ctx := s.connect("", ""), s.t.Context()
	for _, name := range []string{"root", "tenant"} {
		must(s.t, errors.Join(errorOf(c.UserAdd(ctx, name, "pw")), errorOf(c.RoleAdd(ctx, name)), errorOf(c.UserGrantRole(ctx, name, name))))
	}
	must(s.t, errorOf(c.RoleGrantPermission(ctx, "tenant", "t/", "t0", clientv3.PermissionType(clientv3.PermReadWrite))))
	must(s.t, errorOf(c.AuthEnable(ctx)))
	login, err := c.Authenticate(ctx, "tenant", "pw")
	must(s.t, err)
	s.root, s.token = s.connect("root", "pw"), login.Token
}

// renew writes and reads a key as a leader election of Kubernetes does, with the same timeout.
func (s *siege) renew() error {
	const lock = "/registry/leases/kube-system/kube-scheduler"
	ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Second)
	defer cancel()
	return errors.Join(errorOf(s.root.Put(ctx, lock, "k8s\x00")), errorOf(s.root.Get(ctx, lock)))
}

func (s *siege) renewQuietly() (stop func()) {
	var stopped atomic.Bool
	var running sync.WaitGroup
	running.Go(func() {
		var longest time.Duration
		for ticks := time.Tick(200 * time.Millisecond); !stopped.Load(); <-ticks {
			began := time.Now()
			if err := s.renew(); err != nil {
				s.t.Error("the quiet client has failed:", err)
			}
			longest = max(longest, time.Since(began))
		}
		s.t.Log("the quiet client's longest wait:", longest)
	})
	return func() { stopped.Store(true); running.Wait() }
}

// repeat makes up to `calls` calls as the attacker, `width` at a time. It stops at the first error and returns it.
func (s *siege) repeat(width, calls int, do call) error {
	c, ctx := s.dial(), metadata.AppendToOutgoingContext(s.t.Context(), "token", s.token)
	var next atomic.Int64
	var first atomic.Pointer[error]
	var running sync.WaitGroup
	for range width {
		running.Go(func() {
			for i := int(next.Add(1)); i <= calls && first.Load() == nil; i = int(next.Add(1)) {
				if err := do(ctx, c, i); err != nil {
					first.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	running.Wait()
	first.CompareAndSwap(nil, new(error))
	s.t.Logf("%d calls, peak %d MiB, error %v", int(next.Load())-width, s.peakMiB.Load(), *first.Load())
	return *first.Load()
}

func (s *siege) untilFull(width int, do call) {
	err := rpctypes.Error(s.repeat(width, 2_000_000, do))
	if err != rpctypes.ErrNoSpace && err != rpctypes.ErrTooManyRequests {
		s.t.Fatal("the calls must end for lack of space, and not with", err)
	}
}

// atOnce makes calls as the attacker, who leaves after ten seconds. The members may refuse them.
func (s *siege) atOnce(name string, connections, calls int, do call) {
	s.abuse(name, connections, calls, func(ctx context.Context, c *grpc.ClientConn, i int) error {
		ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(ctx, "token", s.token), 10*time.Second)
		defer cancel()
		return do(ctx, c, i)
	})
}

// emptyByRunbook deletes the attacker's keys and compacts. The store must then take writes again.
func (s *siege) emptyByRunbook() {
	deleted, err := s.root.Delete(s.t.Context(), "t/", clientv3.WithPrefix())
	must(s.t, err)
	must(s.t, errorOf(s.root.Compact(s.t.Context(), deleted.Header.Revision)))
	must(s.t, harness.Eventually(patience, func() error { return errorOf(s.root.Put(s.t.Context(), "k", "v")) }))
}

func grant(ctx context.Context, c *grpc.ClientConn, i int) error {
	return errorOf(pb.NewLeaseClient(c).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: int64(i), TTL: 1e9}))
}

func revoke(ctx context.Context, c *grpc.ClientConn, i int) error {
	return errorOf(pb.NewLeaseClient(c).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: int64(i)}))
}

// putKeys writes 128 keys with `size` random bytes. Consecutive keys with different leases share those bytes, so they
// compress when they are written, but not when their lease is revoked.
func putKeys(size, leases int) call {
	return func(ctx context.Context, c *grpc.ClientConn, i int) error {
		var txn pb.TxnRequest
		for k := i * 128; k < (i+1)*128; k++ {
			put := &pb.PutRequest{Key: fmt.Appendf(nil, "t/%s%d", randomPut("", k/leases, size).Value, k), Lease: int64(1 + k%leases)}
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		return errorOf(pb.NewKVClient(c).Txn(ctx, &txn))
	}
}

func nestedLists(widths ...int) call {
	op := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: all("t")}}
	for _, width := range widths {
		var txn pb.TxnRequest
		for range width {
			txn.Success = append(txn.Success, op)
		}
		op = &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &txn}}
	}
	return func(ctx context.Context, c *grpc.ClientConn, _ int) error {
		return errorOf(pb.NewKVClient(c).Txn(ctx, op.GetRequestTxn()))
	}
}

func TestHostileKeys(t *testing.T) {
	for _, keys := range []struct{ size, leases int }{{0, 1}, {1000, 1}, {4000, 16}} {
		t.Run(fmt.Sprint(keys.size), func(t *testing.T) {
			besiege(t, func(s *siege) {
				must(t, s.repeat(1, keys.leases, grant))
				s.untilFull(4, putKeys(keys.size, keys.leases))
				must(t, s.repeat(keys.leases, keys.leases, revoke))
				s.emptyByRunbook()
			})
		})
	}
}

func TestHostileLeases(t *testing.T) {
	besiege(t, func(s *siege) {
		s.untilFull(200, grant)
		s.untilFull(4, putKeys(0, 1))
		s.atOnce("keep-alives", 1, 3000, func(ctx context.Context, c *grpc.ClientConn, _ int) error {
			stream, err := pb.NewLeaseClient(c).LeaseKeepAlive(ctx)
			if err != nil {
				return err
			}
			return errors.Join(stream.Send(&pb.LeaseKeepAliveRequest{ID: 1}), errorOf(stream.Recv()))
		})
		s.atOnce("lists of keys", 10, 1000, func(ctx context.Context, c *grpc.ClientConn, _ int) error {
			return errorOf(pb.NewLeaseClient(c).LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: 1, Keys: true}))
		})
		s.atOnce("lists of leases", 10, 1000, func(ctx context.Context, c *grpc.ClientConn, _ int) error {
			return errorOf(pb.NewLeaseClient(c).LeaseLeases(ctx, &pb.LeaseLeasesRequest{}))
		})
	})
}

func TestHostileTransactions(t *testing.T) {
	besiege(t, func(s *siege) {
		must(t, s.repeat(1, 100, put("t", 1)))
		s.atOnce("30,720 ranges", 1, 32, nestedLists(64, 32, 15))
		s.atOnce("3,600 ranges", 10, 200, nestedLists(60, 60))
	})
}

func TestHostileNames(t *testing.T) {
	besiege(t, func(s *siege) {
		if err := s.repeat(1, 1, put("t/"+string(noise[:70_000]), 1)); rpctypes.Error(err) != rpctypes.ErrRequestTooLarge {
			t.Error("a huge key must be refused, but the result is", err)
		}
		s.atOnce("waiting locks", 16, 4000, func(ctx context.Context, c *grpc.ClientConn, _ int) error {
			return errorOf(v3lockpb.NewLockClient(c).Lock(ctx, &v3lockpb.LockRequest{Name: fmt.Appendf(nil, "t/%s", noise[:15_000])}))
		})
	})
}

func TestHostileCatchUp(t *testing.T) {
	for snapshot, flags := range map[bool][]string{false: nil, true: {"--snapshot-catchup-entries=100"}} {
		t.Run(fmt.Sprint("snapshot=", snapshot), func(t *testing.T) {
			besiege(t, func(s *siege) {
				must(t, s.repeat(2, 1100, put("t", 100_000)))
				behind := s.all[2]
				must(t, behind.Stop(syscall.SIGTERM, patience))
				must(t, s.repeat(20, 16_000, put("t/small", 10)))
				behind.start()
				if strings.Contains(behind.Log(), "does not fit beside it") != snapshot {
					t.Error("the follower has caught up in the wrong way:", behind.Log())
				}
			}, flags...)
		})
	}
}

func TestHostileInodes(t *testing.T) {
	besiege(t, func(s *siege) {
		for _, m := range s.all {
			for i := 0; os.WriteFile(fmt.Sprint(m.DataDir, i), nil, 0o600) == nil; i++ {
			}
		}
		must(t, s.repeat(2, 800, put("t", 100_000)))
	})
}
