package main

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"mainstay/tests/harness/cluster"
)

// scenario describes one fault, or two at once. The members are numbered from 0, and member 0 leads when the fault begins.
// The exported fields are printed by -list.
type scenario struct {
	Name       string `json:"name"`
	About      string `json:"about"`
	NotForEtcd string `json:"not_for_etcd,omitempty"` // Why the fault cannot be injected into etcd.

	size      int           // The number of members. The default is 3.
	length    time.Duration // How long the fault lasts. The default is 20 s.
	aftermath time.Duration // How long the load continues after the fault. The default is 6 s.
	mtu       int           // The default is 1,500.
	flags     []string      // Additional flags for every member.

	packets cluster.NetworkFault
	disk    *diskFault
	act     func(r *run, end time.Time) error // Stops or pauses members, or moves the leader until `end`.
	trigger func(r *run) error                // Sends the request that meets the fault. That request may fail.

	gone     string // The local client that shares the fate of its host. It is not reported.
	coldKeys bool   // The load also updates old keys, whose values are in no cache.
}

const (
	jumboMTU      = 9000
	tunnelHeader  = 50 // The bytes that a tunnel such as VXLAN adds to each packet.
	farRoundTrip  = 100 * time.Millisecond
	readsFromMmap = "etcd reads through mmap, which makes no system call that could be held"
)

// scenarios returns all scenarios with their defaults filled in, sorted by name.
func scenarios() []scenario {
	all := slices.Concat(singleScenarios(), combinedScenarios())
	for i := range all {
		s := &all[i]
		s.size, s.mtu = cmp.Or(s.size, 3), cmp.Or(s.mtu, 1500)
		s.length, s.aftermath = cmp.Or(s.length, 20*time.Second), cmp.Or(s.aftermath, 6*time.Second)
	}
	slices.SortFunc(all, func(a, b scenario) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// singleScenarios returns the scenarios with one fault of the network, a disk or a process.
func singleScenarios() []scenario {
	return slices.Concat(linkScenarios(), processScenarios(),
		memberScenarios(0, "leader"), memberScenarios(1, "follower"), diskScenarios(0, "leader"), diskScenarios(1, "follower"))
}

type packet = cluster.Packet

func dropping(drop func(packet) bool) cluster.NetworkFault { return cluster.NetworkFault{Drop: drop} }

// during reports whether the packet was sent in the first `span` of a period of 4 s.
func during(p packet, span time.Duration) bool { return p.Elapsed%(4*time.Second) < span }

func chance(percent int) bool { return rand.IntN(100) < percent }

// linkScenarios returns the network faults that do not exist for both a leader and a follower.
func linkScenarios() []scenario {
	link := func(p packet) bool { return p.At(0) && p.At(1) }
	isolated := func(p packet) bool { return p.PeerOf(1) }
	star := func(p packet) bool { return p.Peer() && !p.At(1) }
	all := []scenario{
		{Name: "none", About: "no fault, as a control"},
		{Name: "cut-link", About: "the link between the leader and one follower is down", packets: dropping(link)},
		{Name: "cut-one-way", About: "packets from one follower to the leader are lost",
			packets: dropping(func(p packet) bool { return p.From == 1 && p.To == 0 })},
		{Name: "flap-link", About: "the link between the leader and one follower is down for 2 s of every 4 s",
			packets: dropping(func(p packet) bool { return link(p) && during(p, 2*time.Second) })},
		{Name: "blip", About: "one follower is cut off from its peers for 0.7 s of every 4 s", length: 24 * time.Second,
			packets: dropping(func(p packet) bool { return isolated(p) && during(p, 700*time.Millisecond) })},
		{Name: "firewall-peers", About: "a firewall forgets all peer connections, and allows new ones",
			packets: dropping(func(p packet) bool { return p.Peer() && p.Old })},
		{Name: "firewall-all", About: "a firewall forgets all peer and client connections", length: 30 * time.Second,
			packets: dropping(func(p packet) bool { return p.Old })},
		{Name: "bad-path", About: "every fourth peer connection takes a route that loses everything",
			packets: dropping(func(p packet) bool { return p.Peer() && p.Ordinal%4 == 1 })},
		{Name: "heal-60", About: "one follower is cut off from its peers for a minute",
			length: time.Minute, aftermath: 12 * time.Second, packets: dropping(isolated)},
		{Name: "heal-60-all", About: "all members are cut off from each other for a minute",
			length: time.Minute, aftermath: 12 * time.Second, packets: dropping(packet.Peer)},
		{Name: "vanish-leader5", About: "the host of the leader of five members stops responding", size: 5, gone: "m0",
			packets: dropping(func(p packet) bool { return p.At(0) })},
		{Name: "star5", About: "four of five members reach only the fifth, which is a follower", size: 5, packets: dropping(star)},
		{Name: "star5-stale", About: "like star5, but the fifth member's log is behind and the leader is cut off", size: 5, gone: "m0",
			packets: dropping(func(p packet) bool {
				if p.Elapsed < 500*time.Millisecond {
					return isolated(p)
				}
				return star(p) || p.PeerOf(0)
			})},
	}
	for _, percent := range []int{1, 5, 10} {
		all = append(all, scenario{Name: fmt.Sprint("loss-", percent), About: fmt.Sprintf("%d%% of all peer packets are lost", percent),
			packets: dropping(func(p packet) bool { return p.Peer() && chance(percent) })})
	}
	return all
}

// memberScenarios returns the network faults of the member m, which has the given role.
func memberScenarios(m int, role string) []scenario {
	return forRole(role, []scenario{
		{Name: "vanish", About: "the %s's host stops responding to peers and clients", gone: memberName(m),
			packets: dropping(func(p packet) bool { return p.At(m) })},
		{Name: "isolate", About: "the %s is cut off from its peers, but not from clients",
			packets: dropping(func(p packet) bool { return p.PeerOf(m) })},
		{Name: "deaf", About: "the %s receives no packets from its peers",
			packets: dropping(func(p packet) bool { return p.Peer() && p.To == m })},
		{Name: "port-in", About: "a firewall blocks the connections that peers make to the %s",
			packets: dropping(func(p packet) bool { return p.PeerOf(m) && p.Dialer != m })},
		{Name: "port-out", About: "a firewall blocks the connections that the %s makes to its peers",
			packets: dropping(func(p packet) bool { return p.Peer() && p.Dialer == m })},
		{Name: "flap", About: "the %s is cut off from its peers for 2 s of every 4 s",
			packets: dropping(func(p packet) bool { return p.PeerOf(m) && during(p, 2*time.Second) })},
		{Name: "mtu", About: "the %s's peer links lose full packets, which every write needs",
			packets: dropping(func(p packet) bool { return p.PeerOf(m) && p.Size > 1500-tunnelHeader })},
		{Name: "jumbo", About: "the %s's peer links lose full jumbo frames, which only one large write needs", mtu: jumboMTU,
			packets: dropping(func(p packet) bool { return p.PeerOf(m) && p.Size > jumboMTU-tunnelHeader }), trigger: writeLargeValue},
		{Name: "lossy", About: "the %s's peer links lose one packet in five",
			packets: dropping(func(p packet) bool { return p.PeerOf(m) && chance(20) })},
		{Name: "far", About: "a round trip between the %s and its peers takes 100 ms", packets: farAway(m)},
	})
}

// diskScenarios returns the disk faults of the member m, which has the given role.
func diskScenarios(m int, role string) []scenario {
	return forRole(role, []scenario{
		{Name: "slow-disk", About: "each sync of the %s takes 300 ms", disk: &diskFault{member: m, calls: syncs, delay: 300 * time.Millisecond}},
		{Name: "hang-sync", About: "the %s's syncs hang", disk: &diskFault{member: m, calls: syncs}},
		{Name: "hang-disk", About: "the %s's syncs, reads and writes hang", coldKeys: true,
			disk: &diskFault{member: m, calls: syncs | reads | writes}},
		{Name: "hang-read", About: "the %s's reads hang, and its watches need old values", coldKeys: true,
			disk: &diskFault{member: m, calls: reads}, NotForEtcd: readsFromMmap},
		{Name: "hang-apply", About: "the %s's reads hang, and a transaction needs an old value", coldKeys: true,
			disk: &diskFault{member: m, calls: reads}, NotForEtcd: readsFromMmap,
			trigger: func(r *run) error { return updateWithConflict(r, m) }},
	})
}

// forRole appends the role to the name of each scenario, and inserts it into the description.
func forRole(role string, list []scenario) []scenario {
	for i := range list {
		list[i].Name += "-" + role
		list[i].About = fmt.Sprintf(list[i].About, role)
	}
	return list
}

func processScenarios() []scenario {
	return []scenario{
		{Name: "kill-leader", About: "the leader is killed, and restarted when the fault ends", length: 10 * time.Second, gone: "m0",
			act: killLeader},
		{Name: "move-leader", About: "the leadership is transferred every second", act: moveLeaderAround},
		{Name: "rolling", About: "the members are restarted one after another", act: restartInTurn},
		{Name: "far-snapshot", About: "a follower that is 100 ms away catches up by snapshot", length: 10 * time.Second, gone: "m1",
			flags: shortLog(200), packets: farAway(1), act: catchUpBySnapshot},
	}
}

// shortLog returns the flags with which a member keeps only so many Raft entries for a follower that is behind.
func shortLog(entries int) []string {
	return []string{fmt.Sprint("--snapshot-count=", entries), fmt.Sprint("--snapshot-catchup-entries=", entries)}
}

// farAway delays the peer packets of one member.
func farAway(m int) cluster.NetworkFault {
	return cluster.NetworkFault{Delay: func(p packet) time.Duration {
		if p.At(m) {
			return farRoundTrip / 2
		}
		return 0
	}}
}
