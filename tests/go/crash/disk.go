package main

import (
	"context"
	_ "embed"
	"encoding/binary"
	"math/rand"
	"os"
	"path/filepath"
	"time"
)

//go:embed shim/disk.c
var diskShim []byte

// buildDiskShim compiles the preloaded library that simulates slow and full disks.
func (c *cluster) buildDiskShim() error {
	source, library := filepath.Join(c.dir, "disk.c"), filepath.Join(c.dir, "disk.so")
	if err := os.WriteFile(source, diskShim, 0600); err != nil {
		return err
	}
	if err := command("cc", "-shared", "-fPIC", "-O1", "-o", library, source, "-ldl"); err != nil {
		return err
	}
	c.diskShim = library
	return nil
}

func (m *member) diskFaults() string { return m.DataDir + ".disk" }

// setDisk sets the member's simulated disk faults: a delay for each sync, and whether the disk is
// full.
func (m *member) setDisk(syncDelay time.Duration, full bool) error {
	var state [8]byte
	binary.NativeEndian.PutUint32(state[:], uint32(syncDelay.Milliseconds()))
	if full {
		state[4] = 1
	}
	// Overwrite the control file in place instead of replacing it. The preloaded library in the member
	// has mapped this file into memory and would not see a new file.
	f, err := os.OpenFile(m.diskFaults(), os.O_CREATE|os.O_WRONLY, 0600)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteAt(state[:], 0)
	return err
}

func slowDisk(_ *cluster, victim *member, rng *rand.Rand) (func() error, error) {
	repair := func() error { return victim.setDisk(0, false) }
	return repair, victim.setDisk(time.Duration(20+rng.Intn(1500))*time.Millisecond, false)
}

// fullDisk makes the victim's disk full. It also requests a defragmentation to force an allocation,
// because ordinary writes may still fit into preallocated space. The victim may then exit, so
// fullDisk sets `supervised`, which makes cluster.agree restart the victim.
func fullDisk(c *cluster, victim *member, _ *rand.Rand) (func() error, error) {
	victim.supervised = true
	if err := victim.setDisk(0, true); err != nil {
		return nil, err
	}
	cl, err := c.client(victim)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	// Ignore the result, because the defragmentation may well fail on the full disk.
	_, _ = cl.Defragment(ctx, victim.ClientURL())
	return func() error { return victim.setDisk(0, false) }, nil
}
