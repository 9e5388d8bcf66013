package harness

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
)

// Cgroup limits the memory of a member as a container does, with cgroup v1 or v2. It allows no swap.
type Cgroup struct{ dir string }

// NewCgroup creates a cgroup with `limit` bytes. That needs root and a writable cgroup file system.
func NewCgroup(limit int64) (*Cgroup, error) {
	const mount = "/sys/fs/cgroup"
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return nil, err
	}
	var parent, limitFile, swapFile string
	if v1 := regexp.MustCompile(`(?m)^\d+:memory:(.*)`).FindSubmatch(own); v1 != nil {
		parent = filepath.Join(mount, "memory", string(v1[1]))
		limitFile, swapFile = "memory.limit_in_bytes", "memory.swappiness"
	} else if v2 := regexp.MustCompile(`(?m)^0::(.*)`).FindSubmatch(own); v2 != nil {
		// In version 2, a cgroup with processes cannot limit its children, so ours gets a sibling.
		parent = filepath.Join(mount, filepath.Dir(string(v2[1])))
		limitFile, swapFile = "memory.max", "memory.swap.max"
	} else {
		return nil, errors.New("this host has no memory cgroups")
	}
	dir, err := os.MkdirTemp(parent, "mainstay-test")
	if err != nil {
		return nil, err
	}
	c := &Cgroup{dir}
	if err := c.set(limitFile, limit); err != nil {
		return nil, errors.Join(err, c.Remove())
	}
	// A kernel without swap lacks the file.
	if err := c.set(swapFile, 0); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, errors.Join(err, c.Remove())
	}
	return c, nil
}

// set writes to a file that must exist, because any directory would accept a new file.
func (c *Cgroup) set(name string, value int64) error {
	file, err := os.OpenFile(filepath.Join(c.dir, name), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = fmt.Fprint(file, value)
	return errors.Join(err, file.Close())
}

// CommandPrefix returns the Member.CommandPrefix that starts a member in this cgroup.
func (c *Cgroup) CommandPrefix() []string {
	return []string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, c.dir}
}

var anonymousLine = regexp.MustCompile(`(?m)^(?:rss|anon) (\d+)`)

// AnonymousBytes returns the anonymous memory of the processes in this cgroup.
func (c *Cgroup) AnonymousBytes() (int64, error) {
	stat, err := os.ReadFile(filepath.Join(c.dir, "memory.stat"))
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(string(anonymousLine.FindSubmatch(stat)[1]), 10, 64)
}

// Remove deletes the cgroup. Its processes must have exited.
func (c *Cgroup) Remove() error { return os.Remove(c.dir) }
