package main

import (
	"slices"
	"testing"
	"time"
)

// Each case opens connections before the fault, and then sends one packet on each of them in both directions.
func TestScenariosDropTheRightPackets(t *testing.T) {
	dialers := map[string][2]socket{
		"0>1": {{0, 40000}, {1, peerPort}},
		"1>0": {{1, 40001}, {0, peerPort}},
		"1>2": {{1, 40002}, {2, peerPort}},
		"c>1": {{clientHost, 40003}, {1, clientPort}},
	}
	for name, want := range map[string][]string{
		"none":              nil,
		"cut-link":          {"0>1", "0>1 reply", "1>0", "1>0 reply"},
		"cut-one-way":       {"0>1 reply", "1>0"},
		"deaf-follower":     {"0>1", "1>0 reply", "1>2 reply"},
		"port-in-follower":  {"0>1", "0>1 reply"},
		"port-out-follower": {"1>0", "1>0 reply", "1>2", "1>2 reply"},
		"isolate-follower":  {"0>1", "0>1 reply", "1>0", "1>0 reply", "1>2", "1>2 reply"},
		"vanish-follower":   {"0>1", "0>1 reply", "1>0", "1>0 reply", "1>2", "1>2 reply", "c>1", "c>1 reply"},
	} {
		n := newNetwork(1500)
		for _, ends := range dialers {
			n.route(ends[0], ends[1], 60)
		}
		n.setFault(faultOf(name))
		var dropped []string
		for label, ends := range dialers {
			if deliver, _ := n.route(ends[1], ends[0], 60); !deliver {
				dropped = append(dropped, label+" reply")
			}
			if deliver, _ := n.route(ends[0], ends[1], 60); !deliver {
				dropped = append(dropped, label)
			}
		}
		if slices.Sort(dropped); !slices.Equal(dropped, want) || n.dropped.Load() != int64(len(want)) {
			t.Errorf("%s drops %q and counts %d, wanted %q", name, dropped, n.dropped.Load(), want)
		}
	}
}

func TestOnlyThePeerPacketsOfAFarMemberAreDelayed(t *testing.T) {
	n := newNetwork(1500)
	n.setFault(faultOf("far-follower"))
	for hosts, want := range map[[2]int]time.Duration{{0, 1}: farRoundTrip / 2, {0, 2}: 0, {clientHost, 1}: 0} {
		if deliver, delay := n.route(socket{hosts[0], 1}, socket{hosts[1], 2}, 60); !deliver || delay != want {
			t.Errorf("hosts %v: delivered %t after %v", hosts, deliver, delay)
		}
	}
	if n.delayed.Load() != 1 {
		t.Errorf("counted %d delayed packets", n.delayed.Load())
	}
}

func faultOf(name string) *networkFault {
	all := scenarios()
	return &all[slices.IndexFunc(all, func(s scenario) bool { return s.Name == name })].packets
}
