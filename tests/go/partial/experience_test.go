package main

import (
	"errors"
	"reflect"
	"slices"
	"testing"
	"time"
)

func TestSummarize(t *testing.T) {
	timeout := errors.New("timeout")
	c := &client{
		name: clientAll,
		requests: []request{
			{write: true, start: second(-2), end: second(-1), err: timeout}, // This one ends before the fault.
			{write: true, start: second(0), end: second(0.5), revision: 2},
			{start: second(1), end: second(2), err: timeout},
			{write: true, key: "stored", start: second(2), end: second(7), err: timeout},
			{write: true, start: second(5), end: second(7.5), revision: 3},
		},
		watches: []*watch{{cancellations: 2, arrived: map[int64]time.Time{2: second(3.5), 3: second(7)},
			deleted: map[string]time.Time{"expired": second(6)}}},
		leases: []*lease{{key: "expired", ttl: 10}, {key: "alive", ttl: 10}, {key: "abandoned", ttl: 5, abandoned: true}},
	}
	got := summarize(c, []*client{c}, period{second(0), second(4), second(8)}, func(key string) bool { return key == "stored" })
	want := experience{Client: clientAll, Writes: 3, FailedWrites: 1, Reads: 1, FailedReads: 1, Hung: 1, WriteP50: 0.5, WriteP99: 0.5,
		Pause: 7, Recovery: 3.5, WatchDelay: 3, WatchCancellations: 2, LostLeases: []int64{5, 10},
		Errors: map[string]int{"read: timeout": 1, "applied write: timeout": 1}, Timeline: ".xx..s..."}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("\n got %+v\nwant %+v", got, want)
	}
}

func TestGoals(t *testing.T) {
	for _, test := range []struct {
		scenario   string
		local, all experience
		want       map[string]bool
	}{
		{"none", experience{}, experience{}, map[string]bool{}},
		{"cut-link", experience{}, experience{Pause: 3}, map[string]bool{"hidden": true, "local": true}},
		{"cut-link", experience{Hung: 1}, experience{}, map[string]bool{"hidden": true, "local": false}},
		{"loss-1", experience{}, experience{FailedReads: 1}, map[string]bool{"hidden": false}},
		{"loss-1", experience{}, experience{LostLeases: []int64{5}}, map[string]bool{"hidden": false}},
		{"deaf-leader", experience{FailedWrites: 99}, experience{FailedWrites: 15, WatchDelay: 4, LostLeases: []int64{5}},
			map[string]bool{"contained": true}},
		{"deaf-leader", experience{}, experience{FailedWrites: 8, FailedReads: 8}, map[string]bool{"contained": false}},
		{"deaf-leader", experience{}, experience{WatchDelay: 4.1}, map[string]bool{"contained": false}},
		{"deaf-leader", experience{}, experience{LostLeases: []int64{10}}, map[string]bool{"contained": false}},
		{"kill-leader", experience{}, experience{FailedWrites: 9}, map[string]bool{"survivors": true}},
		{"kill-leader", experience{FailedWrites: 1}, experience{}, map[string]bool{"survivors": false}},
	} {
		test.local.Client, test.all.Client = "m1", clientAll
		if got := judgeGoals(test.scenario, []experience{test.local, test.all}); !reflect.DeepEqual(got, test.want) {
			t.Errorf("%+v: got %v", test, got)
		}
	}
}

func TestTheGoalsNameExistingScenarios(t *testing.T) {
	names := namesOf(scenarios())
	if distinct := len(slices.Compact(slices.Clone(names))); distinct != len(names) {
		t.Errorf("%d scenarios have only %d names", len(names), distinct)
	}
	sizes := map[string]int{"hidden": 22, "contained": 18, "local": 7, "survivors": 2, "no-worse": 14}
	for _, g := range goals {
		if len(g.Scenarios) != sizes[g.Name] {
			t.Errorf("the goal %s has %d scenarios, but %d are documented", g.Name, len(g.Scenarios), sizes[g.Name])
		}
		for _, name := range g.Scenarios {
			if !slices.Contains(names, name) {
				t.Errorf("the goal %s names the unknown scenario %s", g.Name, name)
			}
		}
	}
}
