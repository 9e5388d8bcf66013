// Relays that can stop the peer connections that one member has opened.
//
// The suite's peer proxy sees only the connections to a member. Behind its blackhole, the member still reads the
// streams that it has opened itself, and can still send POST requests. etcd falls back to those after five seconds, and
// lags until then. Mainstay falls back within one election timeout, so it does not lag far enough to need a snapshot.

package robustness

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/pkg/v3/expect"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"golang.org/x/sys/unix"
)

// relays forwards the peer connections of a cluster to the suite's peer proxies.
type relays struct {
	current atomic.Pointer[hold] // nil while no member is held.
}

// hold is a period in which the connections that one member has opened carry no data.
type hold struct {
	pid      int
	released chan struct{}
}

// startRelays puts a relay in front of each member's peer proxy. The cluster must not have started yet.
func startRelays(t *testing.T, cluster *e2e.EtcdProcessCluster) *relays {
	r := &relays{}
	for i, member := range cluster.Procs {
		config := member.Config().Proxy
		if config == nil {
			continue
		}
		listener, err := net.Listen("tcp4", config.From.Host)
		require.NoError(t, err)
		t.Cleanup(func() { listener.Close() })
		// The run has its own network namespace, and the suite uses no ports below its base port.
		config.From.Host = fmt.Sprintf("127.0.0.1:%d", e2e.EtcdProcessBasePort-1-i)
		go r.serve(listener, config.From.Host)
	}
	return r
}

// hold stops the data on all connections that the member opens or has opened, until release is called.
func (r *relays) hold(member e2e.EtcdProcess) {
	r.current.Store(&hold{member.Logs().(*expect.ExpectProcess).Pid(), make(chan struct{})})
}

// release ends the current hold.
func (r *relays) release() {
	close(r.current.Swap(nil).released)
}

func (r *relays) serve(listener net.Listener, target string) {
	for {
		accepted, err := listener.Accept()
		if err != nil {
			return // The test has ended.
		}
		go func() {
			defer accepted.Close()
			onward, err := net.Dial("tcp4", target)
			if err != nil {
				return // The proxy has not started yet. The member will connect again.
			}
			port := accepted.RemoteAddr().(*net.TCPAddr).Port
			go r.forward(accepted, onward, port)
			r.forward(onward, accepted, port)
		}()
	}
}

// forward copies the data of a connection that was opened from `port`, until either side ends. The connection of a held
// member stays silent until the release, and is then closed. Its data would let the member catch up without a snapshot.
func (r *relays) forward(from, to net.Conn, port int) {
	defer to.Close()
	var unaffected *hold // The last hold that does not apply to this connection.
	buffer := make([]byte, 32<<10)
	for {
		length, err := from.Read(buffer)
		if current := r.current.Load(); current != nil && current != unaffected {
			if hasSocket(current.pid, port) {
				<-current.released
				return
			}
			unaffected = current
		}
		if err != nil {
			return
		}
		if _, err := to.Write(buffer[:length]); err != nil {
			return
		}
	}
}

// hasSocket returns whether the process has an IPv4 socket with this local port. It asks the process's own sockets,
// because reading /proc/net/tcp is so slow on a busy machine that the members' connections time out.
func hasSocket(pid, port int) bool {
	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return false // The member has crashed at its failpoint.
	}
	defer unix.Close(process)
	descriptors, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	return slices.ContainsFunc(descriptors, func(descriptor os.DirEntry) bool {
		number, _ := strconv.Atoi(descriptor.Name())
		copied, err := unix.PidfdGetfd(process, number, 0)
		if err != nil {
			return false // The member has just closed the descriptor.
		}
		defer unix.Close(copied)
		address, _ := unix.Getsockname(copied)
		ipv4, ok := address.(*unix.SockaddrInet4)
		return ok && ipv4.Port == port
	})
}
