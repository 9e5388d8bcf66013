// Makes sure that a fault takes effect. The suite assumes that it does, and would pass a run in which nothing happened.

package robustness

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/pkg/v3/proxy"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/failpoint"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
)

// A member reaches this failpoint after it has dropped old Raft entries. The spelling is etcd's.
const snapshotRecordFailpoint = "raftBeforeWALSaveSnaphot"

const failpointSleep = time.Second // The duration of each sleep in the suite's faults.

// confirmedFault is a fault of the suite whose injection fails unless the fault took effect.
type confirmedFault struct {
	failpoint.Failpoint
	relays *relays
}

// Inject injects the fault, and returns once it has taken effect and all members serve again. Otherwise it exits.
func (f confirmedFault) Inject(ctx context.Context, t *testing.T, logger *zap.Logger, cluster *e2e.EtcdProcessCluster,
	baseTime time.Time, ids identity.Provider,
) ([]report.ClientReport, error) {
	if slices.Contains(snapshotFaults, f.Failpoint) {
		// The suite's fault gets its own copy of the cluster, because the traffic generator reads the original.
		members := cluster.Procs
		cluster = &e2e.EtcdProcessCluster{Cfg: cluster.Cfg}
		for _, member := range members {
			cluster.Procs = append(cluster.Procs, partitionedMember{member, partition{
				Server: member.PeerProxy(), ctx: ctx, t: t, relays: f.relays, member: member, members: members,
			}})
		}
	}
	group, ctx := errgroup.WithContext(ctx)
	name, sleeps := strings.CutSuffix(f.Name(), "=sleep")
	if sleeps {
		// Poll during the injection, because disabling a failpoint discards its count.
		group.Go(func() error { return waitForFailpoint(ctx, name, cluster.Procs...) })
	}
	var reports []report.ClientReport
	group.Go(func() (err error) {
		if reports, err = f.Failpoint.Inject(ctx, t, logger, cluster, baseTime, ids); err != nil {
			return err
		}
		if sleeps {
			time.Sleep(failpointSleep) // A sleep that began just before the failpoint was disabled can still stall the disk.
		}
		if f.Failpoint == failpoint.BlackholeUntilSnapshot {
			if err := waitForSnapshot(ctx, cluster.Procs); err != nil {
				return err
			}
		}
		return waitUntilServing(ctx, cluster.Procs)
	})
	if err := group.Wait(); err != nil {
		// After an error from Inject, the suite's watchers wait forever for a last revision. End the run at once instead.
		t.Errorf("the fault %s failed: %v", f.Name(), err)
		os.Exit(1)
	}
	return reports, nil
}

// partitionedMember is a member whose peer proxy is replaced by a partition.
type partitionedMember struct {
	e2e.EtcdProcess
	partition partition
}

func (m partitionedMember) PeerProxy() proxy.Server { return m.partition }

// partition extends the blackhole of a member's peer proxy, so that the member needs a snapshot afterward.
type partition struct {
	proxy.Server
	ctx     context.Context
	t       *testing.T
	relays  *relays
	member  e2e.EtcdProcess
	members []e2e.EtcdProcess
}

// BlackholeTx also stops the connections that the member itself has opened.
func (p partition) BlackholeTx() {
	p.relays.hold(p.member)
	p.Server.BlackholeTx()
}

// UnblackholeTx ends the partition once the other members have dropped the entries that the member lacks.
func (p partition) UnblackholeTx() {
	for _, other := range p.members {
		if other != p.member && !*isEtcd {
			assert.NoError(p.t, dropOldEntries(p.ctx, other))
		}
	}
	p.Server.UnblackholeTx()
	p.relays.release()
}

// dropOldEntries makes a Mainstay member apply --snapshot-count now. The member keeps all Raft entries until it flushes
// its store, which can take a minute. A defragmentation begins with a flush.
func dropOldEntries(ctx context.Context, member e2e.EtcdProcess) error {
	if err := member.Failpoints().SetupHTTP(ctx, snapshotRecordFailpoint, "off"); err != nil {
		return err
	}
	client, err := connect(member)
	if err != nil {
		return err
	}
	defer client.Close()
	if _, err := client.Defragment(ctx, client.Endpoints()[0]); err != nil {
		return err
	}
	return waitForFailpoint(ctx, snapshotRecordFailpoint, member)
}

// waitForFailpoint waits until one of the members has reached the enabled failpoint.
func waitForFailpoint(ctx context.Context, name string, members ...e2e.EtcdProcess) error {
	client := http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	reached := func(member e2e.EtcdProcess) bool {
		response, err := client.Get(fmt.Sprintf("http://127.0.0.1:%d/%s/count", member.Config().GoFailPort, name))
		if err != nil {
			return false // The member is restarting.
		}
		defer response.Body.Close()
		body, _ := io.ReadAll(response.Body)
		count, err := strconv.Atoi(strings.TrimSpace(string(body)))
		return err == nil && count > 0
	}
	return poll(ctx, "a member to reach "+name, func() bool { return slices.ContainsFunc(members, reached) })
}

// waitForSnapshot waits until one of the members has installed a snapshot.
func waitForSnapshot(ctx context.Context, members []e2e.EtcdProcess) error {
	installed := func(member e2e.EtcdProcess) bool {
		return slices.ContainsFunc(member.Logs().Lines(), func(line string) bool {
			return strings.Contains(line, `"applied snapshot"`)
		})
	}
	return poll(ctx, "a member to install a snapshot", func() bool { return slices.ContainsFunc(members, installed) })
}

// waitUntilServing waits until the health service of each member reports SERVING. The suite asks only once, directly
// after a fault. etcd always reports SERVING, but Mainstay does not while it has no leader or its disk is stalled.
func waitUntilServing(ctx context.Context, members []e2e.EtcdProcess) error {
	for _, member := range members {
		client, err := connect(member)
		if err != nil {
			return err
		}
		health := healthpb.NewHealthClient(client.ActiveConnection())
		err = poll(ctx, member.Config().Name+" to serve", func() bool {
			response, err := health.Check(ctx, &healthpb.HealthCheckRequest{})
			return err == nil && response.Status == healthpb.HealthCheckResponse_SERVING
		})
		client.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

func connect(member e2e.EtcdProcess) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: member.EndpointsGRPC(), Logger: zap.NewNop()})
}

// poll waits until the condition is true. If the context ends first, it returns an error that contains `what`.
func poll(ctx context.Context, what string, condition func() bool) error {
	for !condition() {
		select {
		case <-ctx.Done():
			return fmt.Errorf("waiting for %s: %w", what, ctx.Err())
		case <-time.After(50 * time.Millisecond):
		}
	}
	return nil
}
