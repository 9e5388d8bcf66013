package main

import (
	"context"
	"errors"
	"fmt"
	"sort"
	"strings"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"mainstay/tests/harness"
	"mainstay/tests/harness/cluster"
)

const (
	snapshotCount, catchupEntries = 500, 200
	logKept                       = snapshotCount + catchupEntries // The number of Raft entries that a member retains for slow followers.
)

var mixedFlags = []string{fmt.Sprint("--snapshot-count=", snapshotCount), fmt.Sprint("--snapshot-catchup-entries=", catchupEntries),
	// Enable the members' own corruption checks, and lease checkpoints in the Raft log.
	"--feature-gates=InitialCorruptCheck=true,CompactHashCheck=true,LeaseCheckpoint=true,LeaseCheckpointPersist=true",
	"--corrupt-check-time=5s", "--compact-hash-check-time=5s"}

// mixture is a cluster in which members of two kinds join, leave, lead and restart while clients write.
type mixture struct {
	*run
	before, after string            // The two server binaries: etcd and Mainstay, or two versions of Mainstay.
	kinds         map[string]string // The name and version of each binary.
	turns         int64             // How often the leadership changes sides in together.
	load          *mixedLoad
	began         time.Time
}

func (p *mixture) kind(m *cluster.Member) string { return p.kinds[m.Binary] }

func (p *mixture) say(format string, args ...any) {
	fmt.Printf("%6.1f s, %6d operations: %s\n", time.Since(p.began).Seconds(), p.load.done.Load(), fmt.Sprintf(format, args...))
}

// join adds a new member, either directly as a voter or as a learner that is then promoted. `place`
// is nil or a removed member, whose ports the new member then reuses.
func (p *mixture) join(binary string, asLearner bool, place *cluster.Member) error {
	m, err := p.NewMember(binary)
	if err != nil {
		return err
	}
	if place != nil {
		m.ClientPort, m.PeerPort = place.ClientPort, place.PeerPort
	}
	via := p.anyOf(p.Members)
	if err := p.Join(m, via, asLearner); err != nil {
		return err
	}
	p.say("%s of %s joined through %s of %s (learner first: %v)", m.Name, p.kind(m), via.Name, p.kind(via), asLearner)
	return p.serves(m)
}

// leave removes a member, which must then exit by itself.
func (p *mixture) leave(m *cluster.Member) error {
	others := p.Others(m)
	p.load.follow(others)
	via := p.anyOf(others)
	if err := p.Remove(m, via); err != nil {
		return err
	}
	if err := m.WaitExit(30 * time.Second); err != nil {
		return fmt.Errorf("%s after its removal: %w", m.Name, err)
	}
	p.say("%s of %s was removed through %s of %s, and exited", m.Name, p.kind(m), via.Name, p.kind(via))
	return nil
}

// restart stops a member with SIGTERM or SIGKILL and starts it again.
func (p *mixture) restart(m *cluster.Member) error {
	signal := []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL}[p.rng.Intn(2)]
	p.load.follow(p.Others(m))
	if err := m.Stop(signal, time.Minute); err != nil {
		return err
	}
	if err := p.load.more(200); err != nil {
		return err
	}
	p.say("%s of %s was stopped (%v) and restarts", m.Name, p.kind(m), signal)
	return p.startAgain(m)
}

func (p *mixture) startAgain(m *cluster.Member) error {
	if err := m.Launch(); err != nil {
		return err
	}
	return p.serves(m)
}

// serves waits until the member responds, and then directs load to it.
func (p *mixture) serves(m *cluster.Member) error {
	if err := m.AwaitRead(); err != nil {
		return err
	}
	p.load.follow(p.Members)
	return nil
}

// install makes `leader` send a snapshot to member m.
func (p *mixture) install(m, leader *cluster.Member) error {
	// A Mainstay leader retains its Raft log for 30 seconds after it has sent a snapshot, for example to
	// a member that has just joined. A restart ends that retention.
	if strings.HasPrefix(p.kind(leader), "Mainstay") {
		if err := p.restart(leader); err != nil {
			return err
		}
	}
	// An attempt can fail, because the leader truncates its log in the background and can lose an election.
	const attempts = 10
	for range attempts {
		logSize := len(m.Log())
		if err := p.fallBehind(m, leader); err != nil {
			return err
		}
		current, _, err := p.Leader()
		if err != nil {
			return err
		}
		// m has served a linearizable read, so it has caught up in one way or the other.
		if strings.Contains(m.Log()[logSize:], `"applying snapshot"`) && current == leader {
			p.say("%s of %s installed a snapshot from %s of %s", m.Name, p.kind(m), leader.Name, p.kind(leader))
			return p.equal()
		}
		p.say("%s caught up without a snapshot from %s", m.Name, leader.Name)
	}
	return fmt.Errorf("%s sent no snapshot to %s in %d attempts", leader.Name, m.Name, attempts)
}

// fallBehind keeps m stopped until `leader` can discard the Raft entries that m needs. It then starts m
// and waits until m has caught up.
func (p *mixture) fallBehind(m, leader *cluster.Member) error {
	if err := p.MakeLeader(leader); err != nil {
		return err
	}
	p.load.follow(p.Others(m))
	if err := m.Stop(syscall.SIGTERM, time.Minute); err != nil {
		return err
	}
	if err := p.load.more(2 * logKept); err != nil {
		return err
	}
	// Defragment the leader, so that a Mainstay leader can truncate its Raft log. Mainstay truncates
	// the log only after it has flushed its store, and a defragmentation forces a flush.
	err := leader.Retry("defragmenting", func(ctx context.Context, cl *clientv3.Client) error {
		_, err := cl.Defragment(ctx, leader.ClientURL())
		return err
	})
	if err != nil {
		return err
	}
	if err := p.load.more(logKept); err != nil {
		return err
	}
	return p.startAgain(m)
}

// memberState is the part of a member's state that a client can read.
type memberState struct {
	revision, compacted int64
	hashes              []uint32
	leases, members     string
	alarms              int
}

// memberState reads the state of m, with its hashes at the revisions `at`.
func (p *mixture) memberState(m *cluster.Member, at []int64) (h memberState, err error) {
	err = m.Ask(5*time.Second, func(ctx context.Context, cl *clientv3.Client) error {
		// Make a linearizable read first, so that the member has applied every acknowledged write before
		// its state is read.
		g, err := cl.Get(ctx, "ready")
		if err != nil {
			return err
		}
		h.revision = g.Header.Revision
		for _, revision := range at {
			r, err := cl.HashKV(ctx, m.ClientURL(), revision)
			if err != nil {
				return fmt.Errorf("hash at %d: %w", revision, err)
			}
			h.hashes = append(h.hashes, r.Hash)
			h.compacted = r.CompactRevision
		}
		l, err := cl.Leases(ctx)
		if err != nil {
			return err
		}
		var ids []string
		for _, s := range l.Leases {
			ids = append(ids, fmt.Sprintf("%x", int64(s.ID)))
		}
		sort.Strings(ids)
		h.leases = strings.Join(ids, " ")
		a, err := cl.AlarmList(ctx)
		if err != nil {
			return err
		}
		h.alarms = len(a.Alarms)
		list, err := cl.MemberList(ctx)
		if err != nil {
			return err
		}
		var members []string
		for _, one := range list.Members {
			members = append(members, one.String())
		}
		sort.Strings(members)
		h.members = strings.Join(members, "; ")
		return nil
	})
	return h, err
}

// equal pauses the load and compares all members: the revision, hashes at several revisions, leases and the member
// list.
func (p *mixture) equal() error {
	p.load.pause()
	defer p.load.resume()
	first := p.Members[0]
	err := harness.Eventually(time.Minute, func() error {
		// Get the current revision and the compact revision from the first member. All members are then
		// hashed at the current revision and at three random revisions between the two.
		h, err := p.memberState(first, []int64{0})
		if err != nil {
			return fmt.Errorf("%s: %w", first.Name, err)
		}
		at := []int64{h.revision}
		for span := h.revision - h.compacted; len(at) < 4 && span > 1; {
			at = append(at, h.revision-p.rng.Int63n(span))
		}
		if h.alarms > 0 {
			return errors.New("an alarm is active: the members' own checks found a difference")
		}
		var all []memberState
		for _, m := range p.Members {
			h, err := p.memberState(m, at)
			if err != nil {
				return fmt.Errorf("%s of %s: %w", m.Name, p.kind(m), err)
			}
			all = append(all, h)
			if got, want := fmt.Sprintf("%+v", h), fmt.Sprintf("%+v", all[0]); got != want {
				return fmt.Errorf("at %v %s of %s holds\n  %s\nwhere %s of %s holds\n  %s", at, m.Name, p.kind(m), got, first.Name,
					p.kind(first), want)
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("the members differ: %w", err)
	}
	p.say("%d members have the same state", len(p.Members))
	return nil
}

// leases renews and queries a lease through a follower, and then lets it expire.
func (p *mixture) leases(follower, leader *cluster.Member) error {
	if err := p.MakeLeader(leader); err != nil {
		return err
	}
	return follower.Ask(time.Minute, func(ctx context.Context, cl *clientv3.Client) error {
		// Use a TTL of 8 seconds. That is long enough to renew the lease in time on a busy machine. It is
		// also above the server's minimum TTL, so the server grants it unchanged.
		const ttl = 8
		l, err := cl.Grant(ctx, ttl)
		if err != nil {
			return err
		}
		if _, err := cl.Put(ctx, "leased", "v", clientv3.WithLease(l.ID)); err != nil {
			return err
		}
		var renewed time.Time
		for began := time.Now(); time.Since(began) < (ttl+2)*time.Second; time.Sleep(time.Second) {
			renewed = time.Now()
			r, err := cl.KeepAliveOnce(ctx, l.ID)
			if err != nil || r.TTL != ttl {
				return fmt.Errorf("keep-alive through %s: TTL %+v, %w", follower.Name, r, err)
			}
		}
		t, err := cl.TimeToLive(ctx, l.ID, clientv3.WithAttachedKeys())
		if err != nil || t.GrantedTTL != ttl || t.TTL > ttl || len(t.Keys) != 1 || string(t.Keys[0]) != "leased" {
			return fmt.Errorf("time to live through %s: %+v, %v", follower.Name, t, err)
		}
		var readErr error
		err = harness.Eventually(time.Minute, func() error {
			g, err := cl.Get(ctx, "leased")
			if err == nil && len(g.Kvs) > 0 {
				return errors.New("the lease has not expired")
			}
			readErr = err
			return nil
		})
		if err = errors.Join(err, readErr); err != nil {
			return err
		}
		if took := time.Since(renewed); took < (ttl-1)*time.Second {
			return fmt.Errorf("a lease of %d s, renewed through %s, ended after %v", ttl, follower.Name, took)
		}
		p.say("a lease was kept alive through %s of %s to %s of %s", follower.Name, p.kind(follower), leader.Name, p.kind(leader))
		return nil
	})
}

// alarm raises an alarm through one member (`by`) and clears it through another (`back`), while
// clients write. It then compares the members' hashes. The hashes are equal only if all members
// rejected the same writes.
func (p *mixture) alarm(which pb.AlarmType, by, back *cluster.Member) error {
	set := func(m *cluster.Member, action pb.AlarmRequest_AlarmAction) error {
		id, err := by.ID()
		if err != nil {
			return err
		}
		return m.Ask(time.Minute, func(ctx context.Context, cl *clientv3.Client) error {
			_, err := pb.NewMaintenanceClient(cl.ActiveConnection()).Alarm(ctx, &pb.AlarmRequest{Action: action, MemberID: id, Alarm: which})
			return err
		})
	}
	if err := set(by, pb.AlarmRequest_ACTIVATE); err != nil {
		return err
	}
	time.Sleep(time.Second) // Give the background load time to send writes while the alarm is active.
	for _, m := range p.Members {
		err := m.Ask(time.Minute, func(ctx context.Context, cl *clientv3.Client) error {
			_, err := cl.Put(ctx, "x/alarm", "v")
			return err
		})
		if err == nil {
			return fmt.Errorf("%s of %s accepts a put during the alarm %v", m.Name, p.kind(m), which)
		}
	}
	if err := set(back, pb.AlarmRequest_DEACTIVATE); err != nil {
		return err
	}
	p.say("the alarm %v was raised through %s and cleared through %s", which, p.kind(by), p.kind(back))
	return p.equal()
}

// auth sends read-only auth requests. etcd puts such requests into the Raft log, so this checks
// that the Mainstay members can apply those entries.
func (p *mixture) auth() error {
	for _, m := range p.Members {
		err := m.Ask(time.Minute, func(ctx context.Context, cl *clientv3.Client) error {
			s, err := cl.AuthStatus(ctx)
			if err == nil && s.Enabled {
				err = errors.New("authentication is enabled")
			}
			if err != nil || m.Binary != p.before {
				return err
			}
			if _, err = cl.UserList(ctx); err == nil {
				_, err = cl.RoleList(ctx)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("the state of authentication through %s of %s: %w", m.Name, p.kind(m), err)
		}
	}
	return p.equal()
}

// oneOf returns a random member that runs this binary.
func (p *mixture) oneOf(binary string) *cluster.Member {
	for _, i := range p.rng.Perm(len(p.Members)) {
		if m := p.Members[i]; m.Binary == binary {
			return m
		}
	}
	return nil
}

// together tests a cluster that has members of both kinds. It repeatedly moves the
// leadership from one kind to the other and restarts members of both kinds. It stops when the load
// has completed `operations` requests.
func (p *mixture) together(operations int64) error {
	for _, way := range [][2]string{{p.before, p.after}, {p.after, p.before}} {
		follower, leader := p.oneOf(way[0]), p.oneOf(way[1])
		if err := p.leases(follower, leader); err != nil {
			return err
		}
		if err := p.install(follower, leader); err != nil {
			return err
		}
		for _, which := range []pb.AlarmType{pb.AlarmType_NOSPACE, pb.AlarmType_CORRUPT} {
			if err := p.alarm(which, follower, leader); err != nil {
				return err
			}
		}
	}
	if err := p.auth(); err != nil {
		return err
	}
	for turn := int64(1); turn <= p.turns; turn++ {
		leader := p.oneOf([]string{p.before, p.after}[turn%2])
		if err := p.MakeLeader(leader); err != nil {
			return err
		}
		p.say("%s of %s leads", leader.Name, p.kind(leader))
		if err := p.load.until(operations * turn / p.turns); err != nil {
			return err
		}
		if err := p.equal(); err != nil {
			return err
		}
		if err := p.restart(p.oneOf([]string{p.before, p.after}[turn/2%2])); err != nil {
			return err
		}
	}
	return p.equal()
}

// replace replaces all three members, one at a time, with members that run the binary `by`. Each of
// the first two new members joins before an old one leaves. Right after the second join, the
// cluster has two old and two new members, and replace calls `half`. The last old member leaves
// before its successor joins, so that the successor can reuse its ports.
func (p *mixture) replace(by string, half func() error) error {
	old := append([]*cluster.Member(nil), p.Members...)
	for i, m := range old {
		if i == 2 {
			if err := p.leave(m); err != nil {
				return err
			}
			if err := p.join(by, true, m); err != nil {
				return err
			}
		} else {
			if err := p.join(by, i == 0, nil); err != nil {
				return err
			}
			if i == 1 {
				if err := half(); err != nil {
					return err
				}
			}
			if err := p.leave(m); err != nil {
				return err
			}
		}
		if err := p.equal(); err != nil {
			return err
		}
	}
	return nil
}

// mix replaces three members that run the binary `before` with members that run `after`, and back, one member at a
// time and under load. While the cluster is mixed, it sends `operations` requests and tests every interaction between the
// two kinds of members. With `short`, it uses a light load and does not change back.
func (r *run) mix(before, after string, operations int64, short bool) error {
	kinds, err := describeBinaries(before, after)
	if err != nil {
		return err
	}
	p := &mixture{run: r, before: before, after: after, kinds: kinds, turns: 10, began: time.Now()}
	workers, idlePause, directions := 100, time.Duration(0), []string{after, before}
	if short {
		workers, idlePause, directions, p.turns = 16, 200*time.Millisecond, []string{after}, 4
	}
	p.load = newMixedLoad(r.Cluster, int64(r.rng.Int31()), workers, idlePause)
	defer p.load.stop()
	p.load.follow(r.Members)
	if err := p.load.more(1000); err != nil {
		return err
	}
	for i, binary := range directions {
		goal := operations * int64(i+1) / int64(len(directions))
		if err := p.replace(binary, func() error { return p.together(goal) }); err != nil {
			return err
		}
	}
	p.say("done; %s", p.load.summary())
	return nil
}
