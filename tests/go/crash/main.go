// Command crash kills a server with SIGKILL at random moments under load. After each restart it replays every
// revision and checks that:
//
//   - each acknowledged write is present with its values, versions and revisions;
//   - each unacknowledged write is either present exactly once and complete, or absent;
//   - the history contains nothing else, and every read agrees with it;
//   - lease grants and revocations are durable;
//   - a watcher that runs through all restarts misses and repeats no event.
//
// Usage:
//
//	crash -server BINARY [-rounds 500] [-seed 1] [-dir DIR]
//
// The server can be Mainstay or etcd 3.7. With -members above 1, the command injects the faults of faults.go into a
// cluster. After a failure, it keeps the data and logs and prints the command that repeats the run.
package main

import (
	"flag"
	"fmt"
	"math/rand"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"mainstay/tests/harness/cluster"
	"mainstay/tests/history"
)

func execute() error {
	binary := flag.String("server", "", "the server binary")
	rounds := flag.Int("rounds", 500, "number of kills or faults")
	seed := flag.Int64("seed", 1, "seed of the random generator")
	dir := flag.String("dir", "", "working directory (a temporary one by default)")
	members := flag.Int("members", 1, "number of members; with more than one, see faults.go")
	namespaces := flag.Bool("namespaces", false, "run each member in its own network namespace (needs root)")
	secure := flag.Bool("tls", false, "use mutual TLS between members and with clients")
	hold := flag.String("hold", "", "run a cluster for external clients, and write its endpoints to this file")
	span := flag.Duration("for", 30*time.Minute, "with -hold: how long to inject faults")
	every := flag.Duration("every", 10*time.Second, "with -hold: time between faults")
	other := flag.String("other", "", "run this binary on every second member, to mix Mainstay with etcd or with another release")
	mixed := flag.Int64("mixed", 0, "replace -other by -server and back during this many operations; see mixed.go")
	short := flag.Bool("short", false, "with -mixed: use a light load, and do not change back")
	upgrade := flag.Bool("upgrade", false, "upgrade from -other to -server, with -rounds faults after each member")
	extra := flag.String("flags", "", "additional flags for every member, separated by spaces")
	flag.Parse()
	if *dir == "" {
		made, err := os.MkdirTemp("", "crash")
		if err != nil {
			return err
		}
		*dir = made
	}
	if err := os.MkdirAll(*dir, 0700); err != nil {
		return err
	}
	config := cluster.Config{Binary: *binary, Dir: *dir, Size: *members, TLS: *secure, Flags: strings.Fields(*extra), Patience: time.Minute,
		Client: clientv3.Config{DialTimeout: 2 * time.Second, DialKeepAliveTime: time.Second, DialKeepAliveTimeout: time.Second}}
	if *namespaces {
		config.Network = cluster.NewNetwork(1500)
	}
	switch {
	case *members == 1:
		config.Flags = append(config.Flags, "--snapshot-count=500", "--log-level=warn")
		config.Client = clientv3.Config{DialTimeout: 30 * time.Second}
	case *mixed > 0:
		config.Binary, config.Flags = *other, append(config.Flags, mixedFlags...)
	case *upgrade:
		config.Binary = *other
	}
	fmt.Printf("%d members, seed %d, %s\n", *members, *seed, *binary)
	err := withCluster(config, *other, *seed, func(r *run) error {
		switch {
		case *hold != "":
			return r.hold(*hold, *span, *every)
		case *mixed > 0:
			return r.mix(*other, *binary, *mixed, *short)
		case *upgrade:
			return r.upgrade(*binary, *rounds)
		}
		return r.injectFaults(*rounds)
	})
	if err != nil {
		return fmt.Errorf("%w\nkept: %s (data, logs)\nagain: %s", err, *dir, strings.Join(os.Args, " "))
	}
	return os.RemoveAll(*dir)
}

// withCluster starts a cluster, calls `test` and kills the cluster. If `other` is set, every second member runs that binary.
func withCluster(config cluster.Config, other string, seed int64, test func(*run) error) error {
	c, err := cluster.New(config)
	if err != nil {
		return err
	}
	defer c.Kill()
	r := &run{Cluster: c, rng: rand.New(rand.NewSource(seed)), check: history.NewChecker(c.Size > 1),
		diskShim: c.Size > 1 && other == "", supervised: map[*cluster.Member]bool{}, recovery: map[string][]time.Duration{}}
	for i, m := range c.Members {
		if i%2 == 1 && other != "" {
			m.Binary = other
		}
	}
	if r.diskShim {
		if err := r.installDiskShim(); err != nil {
			return err
		}
	}
	if err := r.start(); err != nil {
		return fmt.Errorf("starting the cluster: %w", err)
	}
	defer r.report()
	return test(r)
}

func main() {
	if err := execute(); err != nil {
		fmt.Fprintln(os.Stderr, "crash:", err)
		os.Exit(1)
	}
}
