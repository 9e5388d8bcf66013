package main

import "slices"

// goal says what clients may notice in a group of scenarios. run.py fails if Mainstay misses a goal.
type goal struct {
	Name      string   `json:"name"`
	About     string   `json:"about"`
	Scenarios []string `json:"scenarios"`
	metBy     func(clients []experience) bool
}

// goals begins with the two groups into which the report divides the scenarios.
var goals = []goal{
	{
		// In these faults, every member keeps some path to a majority, or gets it back within two seconds.
		Name:  "hidden",
		About: "the client with every endpoint has no failed or hung request and loses no lease",
		Scenarios: slices.Concat(
			[]string{"blip", "flap-link", "cut-link", "cut-one-way", "star5", "firewall-peers", "bad-path", "loss-1", "loss-5", "loss-10",
				"rolling", "move-leader"},
			bothRoles("flap", "port-in", "port-out", "slow-disk", "far")),
		metBy: forClientAll(experience.noticedOnlyDelay),
	},
	{
		// In these faults, one member is useless but reachable. The writes that it has already forwarded may fail.
		Name:      "contained",
		About:     "the client with every endpoint has at most 15 failed requests, gets no event over 4 s late, and loses no lease of 10 s",
		Scenarios: bothRoles("isolate", "deaf", "mtu", "jumbo", "lossy", "hang-sync", "hang-disk", "hang-read", "hang-apply"),
		metBy: forClientAll(func(e experience) bool {
			return e.failed() <= 15 && e.WatchDelay <= 4 && !slices.Contains(e.LostLeases, longLeaseTTL)
		}),
	},
	{
		Name:      "local",
		About:     "no local client has a failed or hung request or loses a lease",
		Scenarios: append(bothRoles("port-in", "port-out"), "cut-link", "cut-one-way", "blip"),
		metBy:     forLocalClients(experience.noticedOnlyDelay),
	},
	{
		Name:      "survivors",
		About:     "no request to a surviving member fails",
		Scenarios: []string{"kill-leader", "vanish-leader"},
		metBy:     forLocalClients(func(e experience) bool { return e.failed() == 0 }),
	},
	{
		// This goal needs two runs, so report.py judges it.
		Name:      "no-worse",
		About:     "the client with every endpoint has at most 1.5 times as many failed requests as on etcd, plus 10",
		Scenarios: namesOf(combinedScenarios()),
	},
}

func namesOf(list []scenario) (names []string) {
	for _, s := range list {
		names = append(names, s.Name)
	}
	return names
}

func bothRoles(faults ...string) (names []string) {
	for _, fault := range faults {
		names = append(names, fault+"-leader", fault+"-follower")
	}
	return names
}

func forClientAll(good func(experience) bool) func([]experience) bool {
	return func(clients []experience) bool {
		return slices.ContainsFunc(clients, func(e experience) bool { return e.Client == clientAll && good(e) })
	}
}

func forLocalClients(good func(experience) bool) func([]experience) bool {
	return func(clients []experience) bool {
		return !slices.ContainsFunc(clients, func(e experience) bool { return e.Client != clientAll && !good(e) })
	}
}

// judgeGoals returns, for each goal that includes the scenario, whether the clients' experience meets it.
func judgeGoals(scenario string, clients []experience) map[string]bool {
	met := map[string]bool{}
	for _, g := range goals {
		if g.metBy != nil && slices.Contains(g.Scenarios, scenario) {
			met[g.Name] = g.metBy(clients)
		}
	}
	return met
}
