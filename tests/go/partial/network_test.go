package main

import (
	"slices"
	"testing"
	"time"

	"mainstay/tests/harness/cluster"
)

// Each case opens connections before the fault, and then sends one packet on each of them in both directions.
func TestScenariosDropTheRightPackets(t *testing.T) {
	dialers := map[string][2]cluster.Socket{
		"0>1": {{Host: 0, Port: 40000}, {Host: 1, Port: 2380}},
		"1>0": {{Host: 1, Port: 40001}, {Host: 0, Port: 2380}},
		"1>2": {{Host: 1, Port: 40002}, {Host: 2, Port: 2380}},
		"c>1": {{Host: cluster.ClientHost, Port: 40003}, {Host: 1, Port: 2379}},
	}
	for name, want := range map[string][]string{
		"none":               nil,
		"cut-link":           {"0>1", "0>1 reply", "1>0", "1>0 reply"},
		"cut-link+saturated": {"0>1", "0>1 reply", "1>0", "1>0 reply"},
		"cut-one-way":        {"0>1 reply", "1>0"},
		"deaf-follower":      {"0>1", "1>0 reply", "1>2 reply"},
		"port-in-follower":   {"0>1", "0>1 reply"},
		"port-out-follower":  {"1>0", "1>0 reply", "1>2", "1>2 reply"},
		"isolate-follower":   {"0>1", "0>1 reply", "1>0", "1>0 reply", "1>2", "1>2 reply"},
		"vanish-follower":    {"0>1", "0>1 reply", "1>0", "1>0 reply", "1>2", "1>2 reply", "c>1", "c>1 reply"},
	} {
		n := cluster.NewNetwork(1500)
		for _, ends := range dialers {
			n.Route(ends[0], ends[1], 60)
		}
		n.SetFault(faultOf(name))
		var dropped []string
		for label, ends := range dialers {
			if deliver, _ := n.Route(ends[1], ends[0], 60); !deliver {
				dropped = append(dropped, label+" reply")
			}
			if deliver, _ := n.Route(ends[0], ends[1], 60); !deliver {
				dropped = append(dropped, label)
			}
		}
		if slices.Sort(dropped); !slices.Equal(dropped, want) || n.Dropped.Load() != int64(len(want)) {
			t.Errorf("%s drops %q and counts %d, wanted %q", name, dropped, n.Dropped.Load(), want)
		}
	}
}

func TestOnlyThePeerPacketsOfAFarMemberAreDelayed(t *testing.T) {
	n := cluster.NewNetwork(1500)
	n.SetFault(faultOf("far-follower"))
	for hosts, want := range map[[2]int]time.Duration{{0, 1}: farRoundTrip / 2, {0, 2}: 0, {cluster.ClientHost, 1}: 0} {
		if deliver, delay := n.Route(cluster.Socket{Host: hosts[0]}, cluster.Socket{Host: hosts[1]}, 60); !deliver || delay != want {
			t.Errorf("hosts %v: delivered %t after %v", hosts, deliver, delay)
		}
	}
	if n.Delayed.Load() != 1 {
		t.Errorf("counted %d delayed packets", n.Delayed.Load())
	}
}

func TestAnUplinkQueuesThePacketsOfOneMemberAndDropsTheRest(t *testing.T) {
	fault := faultOf("cut-link+saturated")
	first := packet{From: 0, To: 2, Size: 13500} // This packet takes 60 ms.
	if a, b := fault.Delay(first), fault.Delay(first); a != 60*time.Millisecond || b != 2*a {
		t.Errorf("two packets arrive after %v and %v", a, b)
	}
	for p, want := range map[packet]bool{first: true, {To: 2, Elapsed: uplinkQueue}: false, {From: 2}: false, {To: cluster.ClientHost}: false} {
		if fault.Drop(p) != want {
			t.Errorf("%+v: dropped is not %t", p, want)
		}
	}
}

func faultOf(name string) *cluster.NetworkFault {
	all := scenarios()
	return &all[slices.IndexFunc(all, func(s scenario) bool { return s.Name == name })].packets
}
