package main

import (
	"fmt"
	"os/exec"
	"regexp"
	"syscall"
	"time"

	"mainstay/tests/harness/cluster"
)

// describeBinaries returns the name and version of each server binary, such as "etcd 3.7.4" or "Mainstay 0.4.0 (COMMIT)".
func describeBinaries(binaries ...string) (map[string]string, error) {
	kinds := map[string]string{}
	for _, binary := range binaries {
		out, err := exec.Command(binary, "--version").Output()
		if err != nil {
			return nil, fmt.Errorf("%s --version: %w", binary, err)
		}
		fields := map[string]string{}
		for _, line := range regexp.MustCompile(`(?m)^(.*): (.*)$`).FindAllStringSubmatch(string(out), -1) {
			fields[line[1]] = line[2]
		}
		kinds[binary] = "etcd " + fields["etcd Version"]
		if version, ok := fields["Mainstay Version"]; ok {
			kinds[binary] = fmt.Sprintf("Mainstay %s (%s)", version, fields["Git SHA"])
		}
	}
	return kinds, nil
}

// changeBinary returns a fault that ends m with the signal. Its repair starts m with `binary`.
func changeBinary(m *cluster.Member, binary string, signal syscall.Signal) fault {
	return fault{name: "new binary", inject: func(*run, *cluster.Member) (func() error, error) {
		return func() error { m.Binary = binary; return m.Launch() }, m.Stop(signal, time.Minute)
	}}
}

// upgrade restarts the members one at a time under load, with the binary `after`. They
// keep their data directories. After each member, it injects `rounds` other faults. The members are stopped with SIGTERM
// and SIGKILL in turn, so that `after` opens both kinds of data directories.
func (r *run) upgrade(after string, rounds int) error {
	kinds, err := describeBinaries(after)
	if err != nil {
		return err
	}
	for turn, i := range r.rng.Perm(len(r.Members)) {
		m, signal := r.Members[i], []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM}[turn%2]
		plan := []fault{changeBinary(m, after, signal)}
		for round := range rounds {
			plan = append(plan, processFaults[round%len(processFaults)])
		}
		for _, f := range plan {
			if err := r.faultRound(f); err != nil {
				return fmt.Errorf("%s, when %s changed to %s: %w", f.name, m.Name, kinds[after], err)
			}
		}
		acked, replayed := r.check.Counts()
		fmt.Printf("%s was %v and runs %s: %d writes acknowledged, %d revisions replayed\n", m.Name, signal, kinds[after],
			acked, replayed)
	}
	return nil
}
