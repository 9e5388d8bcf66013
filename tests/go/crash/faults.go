package main

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"mainstay/tests/harness/cluster"
)

// An injector starts a fault, and returns the function that repairs it.
type injector func(r *run, victim *cluster.Member) (repair func() error, err error)

// fault is one kind of failure.
type fault struct {
	name   string
	inject injector
}

var kill = fault{"kill", stopWith(syscall.SIGKILL)}

var processFaults = []fault{kill, {"stop", stopWith(syscall.SIGTERM)}, {"pause", pause}, {"crash-all", crashAll}}

// possibleFaults returns the faults that the cluster supports.
func (r *run) possibleFaults() []fault {
	faults := append(slices.Clone(processFaults), fault{"replace", replace})
	if r.Network != nil {
		faults = append(faults, fault{"partition", cut(false)}, fault{"one-way", cut(true)},
			fault{"lossy-link", lossyLink}, fault{"slow-link", slowLink})
	}
	if r.diskShim {
		faults = append(faults, fault{"slow-disk", slowDisk}, fault{"full-disk", fullDisk})
	}
	if r.TLS {
		faults = append(faults, fault{"certificates", renewCertificates})
	}
	return faults
}

// chooseVictim returns the leader in half of the calls, and otherwise any member. `role` is "leader" or "member".
func (r *run) chooseVictim() (victim *cluster.Member, role string, err error) {
	leader, _, err := r.Leader()
	if victim = r.anyOf(r.Members); r.rng.Intn(2) == 0 || victim == leader {
		return leader, "leader", err
	}
	return victim, "member", err
}

func noRepair() error { return nil }

func stopWith(signal syscall.Signal) injector {
	return func(_ *run, victim *cluster.Member) (func() error, error) {
		return victim.Launch, victim.Stop(signal, time.Minute)
	}
}

func pause(_ *run, victim *cluster.Member) (func() error, error) {
	victim.Pause()
	return func() error { victim.Resume(); return nil }, nil
}

func crashAll(r *run, _ *cluster.Member) (func() error, error) {
	r.Kill()
	return r.Launch, nil
}

func renewCertificates(r *run, _ *cluster.Member) (func() error, error) {
	return noRepair, r.Certs.Renew()
}

// replace removes the victim from the cluster, and lets it join again as a learner with an empty data directory.
func replace(r *run, victim *cluster.Member) (func() error, error) {
	via := r.anyOf(r.Others(victim))
	if err := r.Remove(victim, via); err != nil {
		return nil, err
	}
	victim.Kill()
	if err := os.RemoveAll(victim.DataDir); err != nil {
		return nil, err
	}
	// The victim may have been the leader. etcd would forward the addition to it, and then wait in vain for a response.
	if err := via.AwaitRead(); err != nil {
		return nil, err
	}
	return noRepair, r.Join(victim, via, true)
}

// dropPackets discards those of the victim's peer packets that `drop` selects. Clients can still reach the victim.
func (r *run) dropPackets(victim *cluster.Member, drop func(cluster.Packet) bool) (repair func() error) {
	r.Network.SetFault(&cluster.NetworkFault{Drop: func(p cluster.Packet) bool { return p.PeerOf(victim.Number) && drop(p) }})
	return func() error { r.Network.SetFault(nil); return nil }
}

// cut discards the packets that the victim receives from its peers and, unless `oneWay`, those that it sends to them.
// One time in three, it affects only the link to one peer.
func cut(oneWay bool) injector {
	return func(r *run, victim *cluster.Member) (func() error, error) {
		allLinks, peer := r.rng.Intn(3) > 0, r.anyOf(r.Others(victim))
		return r.dropPackets(victim, func(p cluster.Packet) bool {
			return (allLinks || p.At(peer.Number)) && (!oneWay || p.To == victim.Number)
		}), nil
	}
}

func lossyLink(r *run, victim *cluster.Member) (func() error, error) {
	return r.dropPackets(victim, func(cluster.Packet) bool { return rand.Intn(100) < 15 }), nil
}

// slowLink limits the rate in each direction of each of the victim's links, by dropping the excess.
func slowLink(r *run, victim *cluster.Member) (func() error, error) {
	const bytesPerSecond, burst = 200_000, 20_000
	delivered := map[[2]int]int{}
	return r.dropPackets(victim, func(p cluster.Packet) bool {
		link := [2]int{p.From, p.To}
		if delivered[link] > burst+int(bytesPerSecond*p.Elapsed.Seconds()) {
			return true
		}
		delivered[link] += p.Size
		return false
	}), nil
}

// writeEndpoints writes the endpoints and the paths of the certificates to `file`, as JSON.
func (r *run) writeEndpoints(file string) error {
	where := map[string]string{}
	var endpoints []string
	for _, m := range r.Members {
		endpoints = append(endpoints, m.ClientURL())
	}
	where["endpoints"] = strings.Join(endpoints, ",")
	if r.TLS {
		for _, name := range []string{"ca", "cert", "key"} {
			where[name] = r.Certs.Path(name)
		}
	}
	text, err := json.Marshal(where)
	if err != nil {
		return err
	}
	if err := os.WriteFile(file+".new", text, 0600); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}

// hold runs the cluster for external clients, and writes its endpoints to `file`. At intervals of
// `every`, it injects a fault into one member and prints a line. After the duration `span`, it
// prints "quiet" and keeps the cluster running until standard input is closed.
func (r *run) hold(file string, span, every time.Duration) error {
	if err := r.writeEndpoints(file); err != nil {
		return err
	}
	ended := make(chan struct{})
	go func() { _, _ = io.Copy(io.Discard, os.Stdin); close(ended) }()
	faults := slices.DeleteFunc(r.possibleFaults(), func(f fault) bool {
		return f.name == "crash-all" || f.name == "full-disk" || f.name == "certificates"
	})
	for end := time.Now().Add(span); time.Now().Before(end); {
		select {
		case <-ended:
			return nil
		case <-time.After(every):
		}
		f := faults[r.rng.Intn(len(faults))]
		victim, role, err := r.chooseVictim()
		if err != nil {
			return err
		}
		fmt.Printf("%.3f %s %s %s\n", float64(time.Now().UnixMicro())/1e6, f.name, role, victim.Name)
		repair, err := f.inject(r, victim)
		if err == nil {
			time.Sleep(time.Duration(1+r.rng.Intn(8)) * time.Second)
			err = repair()
		}
		if err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
		if err := r.agree(time.Minute); err != nil {
			return fmt.Errorf("the members do not agree: %w", err)
		}
	}
	fmt.Println("quiet")
	<-ended
	return nil
}
