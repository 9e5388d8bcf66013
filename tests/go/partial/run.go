package main

import (
	"context"
	"fmt"
	"log"
	"math/rand/v2"
	"sync"
	"time"

	"mainstay/tests/harness/cluster"
	"mainstay/tests/history"
)

// run is one execution of a scenario.
type run struct {
	scenario
	*cluster.Cluster
	ctl          string // The path of mainstayctl, or empty for etcd.
	check        *history.Checker
	clients      []*client // The local clients in the order of their members, and then the client "all".
	stopStreams  func()    // Ends the watches and the renewals of leases.
	oldRevisions []int64   // The revision at which each old key was written.
	termBefore   uint64    // The Raft term when the fault began.
	period       period
	result       *result
}

// period holds the times of a run.
type period struct{ faultBegan, faultEnded, loadEnded time.Time }

// note logs the failure of a request that is not part of the report. The checker knows the request nevertheless.
func (r *run) note(what string, err error) {
	if err != nil {
		log.Printf("%s failed: %v", what, err)
	}
}

// execute runs the scenario and fills in the result. It returns an error if the scenario could not be carried out.
func (r *run) execute() error {
	if err := r.startAll(); err != nil {
		return err
	}
	if r.coldKeys {
		if err := r.prepareColdKeys(); err != nil {
			return err
		}
	}
	if err := r.connectClients(); err != nil {
		return err
	}
	err := r.faultUnderLoad()
	r.result.Effects.DroppedPackets, r.result.Effects.DelayedPackets = r.Network.Dropped.Load(), r.Network.Delayed.Load()
	if err != nil {
		r.result.Violations = r.check.Failures()
		return err
	}
	if r.result.Violations = r.checkSafety(); len(r.result.Violations) > 0 {
		return nil
	}
	r.result.Acknowledged, r.result.Replayed = r.check.Counts()
	if err := r.result.Effects.prove(r.scenario); err != nil {
		return err
	}
	return r.report()
}

func (r *run) connectClients() error {
	add := func(name string, members ...*cluster.Member) error {
		connection, err := r.Connect(members...)
		r.clients = append(r.clients, &client{Client: connection, name: name, check: r.check})
		return err
	}
	for _, m := range r.Members {
		if err := add(m.Name, m); err != nil {
			return err
		}
	}
	return add(clientAll, r.Members...)
}

// startStreams gives each client a watch and two leases on each of its members.
func (r *run) startStreams() error {
	ctx, cancel := context.WithCancel(context.Background())
	r.stopStreams = cancel
	from := max(r.check.Known(), 1) + 1
	for i, m := range r.Members {
		id, err := m.ID()
		if err != nil {
			return err
		}
		for _, c := range []*client{r.clients[i], r.clients[len(r.Members)]} {
			if err := c.startWatch(ctx, id, from); err != nil {
				return err
			}
			for _, ttl := range []int64{shortLeaseTTL, longLeaseTTL} {
				if err := c.startLease(ctx, id, ttl); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// faultUnderLoad runs the steady load before, during and after the fault, and waits for its last request.
func (r *run) faultUnderLoad() error {
	if err := r.startStreams(); err != nil {
		return err
	}
	ctx, stopLoad := context.WithCancel(context.Background())
	var load sync.WaitGroup
	load.Go(func() { r.result.Stall = r.steadyLoad(ctx).Seconds() })
	defer load.Wait()
	defer stopLoad()
	// The random part varies where the fault falls between two renewals of a lease.
	time.Sleep(2*time.Second + rand.N(2*time.Second))
	if err := r.MakeLeader(r.Members[0]); err != nil {
		return err
	}
	var err error
	if _, r.termBefore, err = r.Leader(); err != nil {
		return err
	}
	if err := r.injectFault(&load); err != nil {
		return err
	}
	time.Sleep(r.aftermath)
	r.period.loadEnded = time.Now()
	return nil
}

// injectFault begins the fault, waits, and repairs it. It adds the work that may outlast the fault to `background`.
func (r *run) injectFault(background *sync.WaitGroup) (err error) {
	log.Print("the fault begins")
	r.period.faultBegan = time.Now()
	end := r.period.faultBegan.Add(r.length)
	r.Network.SetFault(&r.packets)
	if r.disk != nil {
		r.disk.begin()
	}
	if r.trigger != nil {
		background.Go(func() { r.note("the request that meets the fault", r.trigger(r)) })
	}
	if r.act != nil {
		err = r.act(r, end)
	} else {
		background.Go(func() {
			time.Sleep(r.length / 2)
			r.result.Health = r.askHealth()
		})
		time.Sleep(time.Until(end))
	}
	r.Network.SetFault(nil)
	if r.disk != nil {
		r.result.Effects.HeldDiskCalls = r.disk.end()
	}
	r.period.faultEnded = time.Now()
	log.Print("the fault ends")
	return err
}

// report adds to the result what the clients noticed. Call it after checkSafety.
func (r *run) report() error {
	leader, term, err := r.Leader()
	if err != nil {
		return fmt.Errorf("after the checks: %w", err)
	}
	r.result.Leader, r.result.Elections = leader.Name, term-r.termBefore
	r.result.FaultSeconds = r.period.faultEnded.Sub(r.period.faultBegan).Seconds()
	r.result.PeerBytesPerSecond = int64(float64(r.Network.PeerBytes.Load()) / r.result.FaultSeconds)
	for _, c := range r.clients {
		if c.name != r.gone {
			r.result.Clients = append(r.result.Clients, summarize(c, r.clients, r.period, r.check.Exists))
		}
	}
	r.result.Goals = judgeGoals(r.Name, r.result.Clients)
	return nil
}
