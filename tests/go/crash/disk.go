package main

import (
	"context"
	_ "embed"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"mainstay/tests/harness/cluster"
)

//go:embed shim/disk.c
var diskShim []byte

// installDiskShim compiles the library that simulates slow and full disks, and makes the members preload it.
func (r *run) installDiskShim() error {
	source, library := filepath.Join(r.Dir, "disk.c"), filepath.Join(r.Dir, "disk.so")
	if err := os.WriteFile(source, diskShim, 0600); err != nil {
		return err
	}
	if out, err := exec.Command("cc", "-shared", "-fPIC", "-O1", "-o", library, source, "-ldl").CombinedOutput(); err != nil {
		return fmt.Errorf("cc: %w: %s", err, out)
	}
	for _, m := range r.Members {
		m.Env = []string{"LD_PRELOAD=" + library, "DISK_FAULTS=" + diskFaults(m)}
		if err := setDisk(m, 0, false); err != nil {
			return err
		}
	}
	return nil
}

func diskFaults(m *cluster.Member) string { return m.DataDir + ".disk" }

// setDisk sets the member's simulated disk faults: a delay for each sync, and whether the disk is
// full.
func setDisk(m *cluster.Member, syncDelay time.Duration, full bool) error {
	var state [8]byte
	binary.NativeEndian.PutUint32(state[:], uint32(syncDelay.Milliseconds()))
	if full {
		state[4] = 1
	}
	// Overwrite the control file in place instead of replacing it. The preloaded library in the member
	// has mapped this file into memory and would not see a new file.
	f, err := os.OpenFile(diskFaults(m), os.O_CREATE|os.O_WRONLY, 0600)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteAt(state[:], 0)
	return err
}

func slowDisk(r *run, victim *cluster.Member) (func() error, error) {
	repair := func() error { return setDisk(victim, 0, false) }
	return repair, setDisk(victim, time.Duration(20+r.rng.Intn(1500))*time.Millisecond, false)
}

// fullDisk makes the victim's disk full. It also requests a defragmentation to force an allocation,
// because ordinary writes may still fit into preallocated space. The victim may then exit, so
// fullDisk sets `supervised`, which makes agree restart the victim.
func fullDisk(r *run, victim *cluster.Member) (func() error, error) {
	r.supervised[victim] = true
	if err := setDisk(victim, 0, true); err != nil {
		return nil, err
	}
	err := victim.Ask(time.Second, func(ctx context.Context, client *clientv3.Client) error {
		// Ignore the result, because the defragmentation may well fail on the full disk.
		_, _ = client.Defragment(ctx, victim.ClientURL())
		return nil
	})
	return func() error { return setDisk(victim, 0, false) }, err
}
