package main

// The scenarios that ask more than a cluster may be able to give: two faults at once, saturated links and starved
// processors. No fixed limit suits them, so their goal is a comparison with etcd.

import (
	"cmp"
	"slices"
	"time"

	"mainstay/tests/harness/cluster"
)

const (
	megabit     = 1e6
	uplinkQueue = 100 * time.Millisecond // An uplink drops the packets that would wait longer than this.
)

// combinedScenarios returns the scenarios of the goal no-worse.
func combinedScenarios() []scenario {
	single := singleScenarios()
	named := func(name string) scenario {
		return single[slices.IndexFunc(single, func(s scenario) bool { return s.Name == name })]
	}
	crash := scenario{Name: "crash-relay", About: "the other follower is down for 2 s", gone: "m2", act: crashRelay}
	minority := scenario{Name: "snapshot5", About: "that follower needs a snapshot when two others of five members die", size: 5,
		flags: shortLog(50), act: needSnapshot(3, 4)}
	starved := scenario{Name: "starved", About: "each member runs for a tenth of the time, at irregular intervals", act: starveMembers}
	// The steady load needs about 2 Mbit/s of the leader's uplink.
	saturated := func() scenario {
		return scenario{Name: "saturated", About: "the load slightly exceeds uplinks of 1.8 Mbit/s", packets: uplinks(1.8 * megabit)}
	}
	return []scenario{
		pair(named("cut-link"), named("slow-disk-leader")),
		pair(named("cut-link"), crash),
		pair(named("cut-link"), minority),
		pair(named("lossy-leader"), named("slow-disk-follower")),
		pair(named("far-follower"), named("hang-sync-leader")),
		pair(named("mtu-leader"), named("hang-sync-follower")),
		pair(named("flap-link"), named("loss-5")),

		saturated(),
		pair(named("cut-link"), saturated()),
		{Name: "saturated-bursts", About: "each member in turn gets a write of 1 MB, with uplinks of 4 Mbit/s",
			packets: uplinks(4 * megabit), trigger: writeMegabytes},
		{Name: "saturated-snapshot", About: "a follower needs a snapshot, with uplinks of 2 Mbit/s", length: 15 * time.Second,
			gone: "m1", flags: shortLog(50), packets: uplinks(2 * megabit), act: needSnapshot()},

		starved,
		pair(named("cut-link"), starved),
		pair(named("star5"), starved),
	}
}

// pair returns a scenario with both faults at once. Only one of the two may have a disk fault, a delay or an act,
// and neither may have a trigger, cold keys or its own MTU.
func pair(a, b scenario) scenario {
	s := scenario{Name: a.Name + "+" + b.Name, About: a.About + "; " + b.About,
		size: max(a.size, b.size), length: max(a.length, b.length), flags: slices.Concat(a.flags, b.flags),
		disk: cmp.Or(a.disk, b.disk), gone: cmp.Or(a.gone, b.gone), packets: a.packets, act: a.act}
	if b.packets.Drop != nil {
		s.packets.Drop = func(p packet) bool { return a.packets.Drop != nil && a.packets.Drop(p) || b.packets.Drop(p) }
	}
	if b.packets.Delay != nil {
		s.packets.Delay = b.packets.Delay
	}
	if b.act != nil {
		s.act = b.act
	}
	return s
}

// uplinks limits the rate at which each member sends to its peers. The packets to all peers wait in one queue.
func uplinks(bitsPerSecond float64) cluster.NetworkFault {
	idleAt := map[int]time.Duration{} // When each member's queue will be empty, as a time since the fault began.
	return cluster.NetworkFault{
		Drop: func(p packet) bool { return p.Peer() && idleAt[p.From]-p.Elapsed > uplinkQueue },
		Delay: func(p packet) time.Duration {
			sending := time.Duration(float64(8*p.Size) * float64(time.Second) / bitsPerSecond)
			idleAt[p.From] = max(idleAt[p.From], p.Elapsed) + sending
			return idleAt[p.From] - p.Elapsed
		},
	}
}
