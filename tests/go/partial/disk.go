package main

// A seccomp filter makes a member's disk calls wait for this program's permission. Unlike the preloaded library of the
// crash test, this also works for etcd, because Go makes system calls without the C library. See seccomp_unotify(2).

import (
	"fmt"
	"maps"
	"os"
	"strings"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"mainstay/tests/harness/cluster"
)

// callKinds is a set of kinds of system calls.
type callKinds int

const (
	syncs callKinds = 1 << iota
	reads
	writes
)

var diskCalls = map[uint32]struct {
	name string
	kind callKinds
}{
	unix.SYS_FSYNC:           {"fsync", syncs},
	unix.SYS_FDATASYNC:       {"fdatasync", syncs},
	unix.SYS_SYNC_FILE_RANGE: {"sync_file_range", syncs},
	unix.SYS_PREAD64:         {"pread", reads},
	unix.SYS_PREADV2:         {"preadv2", reads},
	unix.SYS_PWRITE64:        {"pwrite", writes},
	unix.SYS_FALLOCATE:       {"fallocate", writes},
}

// diskFault holds one member's calls on the files in its data directory.
type diskFault struct {
	member int
	calls  callKinds
	delay  time.Duration // 0 holds the calls until the fault ends.

	mu       sync.Mutex       // Guards the fields below.
	repaired chan struct{}    // Closed when the fault ends. It is nil outside the fault.
	held     map[string]int64 // The number of held calls, by system call and thread name.
}

// notification is the kernel's struct seccomp_notif.
type notification struct {
	id                   uint64
	thread, _, number, _ uint32
	_                    uint64
	args                 [6]uint64
}

// notificationResponse is the kernel's struct seccomp_notif_resp.
type notificationResponse struct {
	id, value    uint64
	errno, flags int32
}

// install applies the filter to the calling thread, and thereby to every process that this thread starts.
func (f *diskFault) install(dataDir string) error {
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // Loads the number of the call.
	for number, call := range diskCalls {
		if f.calls&call.kind != 0 {
			filter = append(filter, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ, Jf: 1, K: number},
				unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF})
		}
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW})
	// With WAIT_KILLABLE_RECV, only a fatal signal interrupts a held call, as with a real disk.
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER,
		unix.SECCOMP_FILTER_FLAG_NEW_LISTENER|unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV,
		uintptr(unsafe.Pointer(&unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})))
	if errno != 0 {
		return cluster.Missing("seccomp notifications; use Linux 5.19 or later with CONFIG_SECCOMP_FILTER, outside another seccomp listener",
			errno)
	}
	go f.listen(listener, dataDir)
	return nil
}

func (f *diskFault) listen(listener uintptr, dataDir string) {
	for {
		var call notification
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&call)))
		if errno == unix.EINTR || errno == unix.ENOENT { // ENOENT means that a signal has interrupted the caller.
			continue
		} else if errno != 0 {
			panic(fmt.Errorf("receiving a disk call: %w", errno))
		}
		go func() {
			response := f.decide(call, dataDir)
			_, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&response)))
			for errno == unix.EINTR {
				_, _, errno = unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&response)))
			}
			if errno != 0 && errno != unix.ENOENT {
				panic(fmt.Errorf("releasing a disk call: %w", errno))
			}
		}()
	}
}

// decide returns the response to a call, after holding the call for as long as the fault demands.
func (f *diskFault) decide(call notification, dataDir string) notificationResponse {
	proceed := notificationResponse{id: call.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	f.mu.Lock()
	repaired := f.repaired
	f.mu.Unlock()
	if repaired == nil {
		return proceed
	}
	file, err := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", call.thread, call.args[0]))
	if err != nil || !strings.HasPrefix(file, dataDir) {
		return proceed
	}
	if call.number == unix.SYS_PREADV2 && call.args[5]&unix.RWF_NOWAIT != 0 {
		// The caller wants only what the page cache has. Report a miss, so that it goes to the disk.
		return notificationResponse{id: call.id, errno: -int32(unix.EAGAIN)}
	}
	thread, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", call.thread))
	if err != nil {
		return proceed // The caller has been killed.
	}
	f.mu.Lock()
	f.held[diskCalls[call.number].name+" by "+strings.TrimSpace(string(thread))]++
	f.mu.Unlock()
	if f.delay > 0 {
		time.Sleep(f.delay)
	} else {
		<-repaired
	}
	return proceed
}

func (f *diskFault) begin() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.repaired, f.held = make(chan struct{}), map[string]int64{}
}

// end releases the held calls, and returns their number by system call and thread name.
func (f *diskFault) end() map[string]int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	close(f.repaired)
	f.repaired = nil
	return maps.Clone(f.held)
}
