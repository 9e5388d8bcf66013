// Package cluster runs the clusters of the fault tests. It adds to the package harness what needs more than the standard
// library: clients, changes of the leader and the membership, and a network that can drop and delay packets.
package cluster

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"mainstay/tests/harness"
)

// Config describes a cluster.
type Config struct {
	Binary   string
	Dir      string // An existing directory for the data, the logs and the certificates.
	Size     int
	Flags    []string        // Flags for every member.
	TLS      bool            // If true, peers and clients use mutual TLS.
	Network  *Network        // If set, each initial member has a host of its own on this network. Otherwise it uses loopback.
	Client   clientv3.Config // The timeouts of clients. The cluster fills in the endpoints and certificates.
	Patience time.Duration   // Limits each wait for the cluster.
}

// Cluster is a set of members, which are named m0, m1 and so on. Only one goroutine at a time may change it.
type Cluster struct {
	Config
	Members []*Member
	Certs   *harness.Certificates // nil without TLS.
	created int                   // The number of members so far, including the removed ones.
}

// Member is a server process that belongs to a Cluster.
type Member struct {
	*harness.Member
	Number  int // The number in the member's name, which is also that of its host on a Network.
	cluster *Cluster
}

// New creates the initial members without starting them.
func New(config Config) (c *Cluster, err error) {
	c = &Cluster{Config: config}
	c.Client.Logger = zap.NewNop()
	if c.TLS {
		hosts := []string{"127.0.0.1", "localhost"}
		for i := range c.Size {
			hosts = append(hosts, address(i))
		}
		if c.Certs, err = harness.NewCertificates(filepath.Join(c.Dir, "certs"), hosts); err != nil {
			return nil, err
		}
		c.Client.TLS = c.Certs.Client
	}
	var initial []*harness.Member
	for range c.Size {
		m, err := c.NewMember(c.Binary)
		if err != nil {
			return nil, err
		}
		c.Members, initial = append(c.Members, m), append(initial, m.Member)
	}
	if c.Network != nil {
		err = c.Network.start(initial)
	}
	harness.FormCluster(initial...)
	return c, err
}

// NewMember creates a member on loopback with a new name. Join adds it to the cluster.
func (c *Cluster) NewMember(binary string) (*Member, error) {
	process, err := harness.NewMember(binary, c.Dir, fmt.Sprint("m", c.created))
	m := &Member{Member: process, Number: c.created, cluster: c}
	c.created++
	if c.TLS {
		m.Scheme, m.Flags, m.Certificates = "https", c.Certs.Flags(), c.Certs.Client.Certificates
	}
	m.Flags = append(m.Flags, c.Flags...)
	return m, err
}

// Launch starts all members without waiting for them.
func (c *Cluster) Launch() (err error) {
	for _, m := range c.Members {
		err = errors.Join(err, m.Launch())
	}
	return err
}

// Kill kills all members and waits for them to exit.
func (c *Cluster) Kill() {
	for _, m := range c.Members {
		m.Kill()
	}
}

// Others returns all members except m.
func (c *Cluster) Others(m *Member) []*Member {
	return slices.DeleteFunc(slices.Clone(c.Members), func(other *Member) bool { return other == m })
}

// Connect returns a client that has the given members as its endpoints.
func (c *Cluster) Connect(members ...*Member) (*clientv3.Client, error) {
	config := c.Client
	for _, m := range members {
		config.Endpoints = append(config.Endpoints, m.ClientURL())
	}
	return clientv3.New(config)
}

// A Request uses a client that has one member as its only endpoint.
type Request func(context.Context, *clientv3.Client) error

// Ask calls `request` with a new connection to the member, and a context that ends after `limit`.
func (m *Member) Ask(limit time.Duration, request Request) error {
	client, err := m.cluster.Connect(m)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return request(ctx, client)
}

// Retry repeats Ask until it succeeds or the cluster's patience ends. `what` names the request in the error.
func (m *Member) Retry(what string, request Request) error {
	if err := harness.Eventually(m.cluster.Patience, func() error { return m.Ask(10*time.Second, request) }); err != nil {
		return fmt.Errorf("%s through %s: %w", what, m.Name, err)
	}
	return nil
}

// AwaitRead waits until the member serves a linearizable read. It has then caught up with a live leader.
func (m *Member) AwaitRead() error {
	return m.Retry("reading", func(ctx context.Context, client *clientv3.Client) error {
		_, err := client.Get(ctx, "ready")
		return err
	})
}

// status asks once. Unlike the client's method Status, it does not open a second connection.
func (m *Member) status() (status *pb.StatusResponse, err error) {
	err = m.Ask(5*time.Second, func(ctx context.Context, client *clientv3.Client) (err error) {
		status, err = pb.NewMaintenanceClient(client.ActiveConnection()).Status(ctx, &pb.StatusRequest{})
		return err
	})
	return status, err
}

// ID asks the member for its ID until it responds.
func (m *Member) ID() (id uint64, err error) {
	err = harness.Eventually(m.cluster.Patience, func() error {
		status, err := m.status()
		id = status.GetHeader().GetMemberId()
		return err
	})
	return id, err
}

// Leader waits until a majority reports the same running member as the leader. It returns that member and its Raft term.
func (c *Cluster) Leader() (leader *Member, term uint64, err error) {
	err = harness.Eventually(c.Patience, func() error {
		failure := errors.New("there is no leader")
		statuses, votes := map[*Member]*pb.StatusResponse{}, map[uint64]int{}
		for _, m := range c.Members {
			if !m.Running() || m.Paused() {
				continue
			}
			if status, err := m.status(); err != nil {
				failure = errors.Join(failure, err)
			} else {
				statuses[m] = status
				votes[status.Leader]++
			}
		}
		for m, status := range statuses {
			if votes[status.Header.MemberId] > len(c.Members)/2 {
				leader, term = m, status.RaftTerm
				return nil
			}
		}
		time.Sleep(100 * time.Millisecond) // Each attempt may cost several TLS handshakes.
		return failure
	})
	return leader, term, err
}

// MakeLeader transfers the leadership to m, and waits until that has happened.
func (c *Cluster) MakeLeader(m *Member) error {
	id, err := m.ID()
	if err != nil {
		return err
	}
	return harness.Eventually(c.Patience, func() error {
		old, _, err := c.Leader()
		if err != nil || old == m {
			return err
		}
		err = old.Ask(5*time.Second, func(ctx context.Context, client *clientv3.Client) error {
			_, err := client.MoveLeader(ctx, id)
			return err
		})
		return errors.Join(fmt.Errorf("%s leads instead of %s", old.Name, m.Name), err)
	})
}

// Join adds m to the cluster through the member `via`, and launches it. A learner is promoted when it has caught up.
// Join and Remove retry, because a cluster rejects membership changes until its members have been connected for a while.
func (c *Cluster) Join(m, via *Member, asLearner bool) error {
	var added *clientv3.MemberAddResponse
	err := via.Retry("adding "+m.Name, func(ctx context.Context, client *clientv3.Client) (err error) {
		add := client.MemberAdd
		if asLearner {
			add = client.MemberAddAsLearner
		}
		added, err = add(ctx, []string{m.PeerURL()})
		return err
	})
	if err != nil {
		return err
	}
	c.Members = append(c.Members, m)
	m.Joins, m.InitialCluster = true, []string{m.ClusterEntry()}
	for _, other := range added.Members {
		if other.ID != added.Member.ID {
			m.InitialCluster = append(m.InitialCluster, other.Name+"="+other.PeerURLs[0])
		}
	}
	if err := m.Launch(); err != nil || !asLearner {
		return err
	}
	return via.Retry("promoting "+m.Name, func(ctx context.Context, client *clientv3.Client) error {
		_, err := client.MemberPromote(ctx, added.Member.ID)
		return err
	})
}

// Remove removes the running member m from the cluster through the member `via`. It does not wait for m to exit.
func (c *Cluster) Remove(m, via *Member) error {
	id, err := m.ID()
	if err != nil {
		return err
	}
	c.Members = c.Others(m)
	return via.Retry("removing "+m.Name, func(ctx context.Context, client *clientv3.Client) error {
		_, err := client.MemberRemove(ctx, id)
		if errors.Is(err, rpctypes.ErrMemberNotFound) {
			return nil // An earlier attempt succeeded, but its response was lost.
		}
		return err
	})
}
