package cluster

// Each host has a network namespace with one tun device, and this program carries the packets between the devices.
// It can therefore drop or delay any packet, and needs neither netem nor nftables.

import (
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"mainstay/tests/harness"
)

// ClientHost is the number of the host on which all clients run. The members' hosts have lower numbers.
const ClientHost = 9

// The clients' host is the network namespace of this program, which other tests may share. The process ID keeps their
// subnets and devices apart. The kernel removes a device and its route when this program exits.
var subnet, deviceName = fmt.Sprintf("10.77.%d.", os.Getpid()%250), fmt.Sprint("ms", os.Getpid())

func address(host int) string { return fmt.Sprint(subnet, host+1) }

// MissingError says that the machine lacks a feature.
type MissingError struct{ error }

// Missing returns a MissingError. `what` names the feature and says how to get it.
func Missing(what string, cause error) error {
	return MissingError{fmt.Errorf("this machine lacks %s (%w)", what, cause)}
}

// The main thread must stay in the clients' network namespace, so no host may be given that thread.
func init() { runtime.LockOSThread() }

// Packet describes a TCP packet that is sent during a fault.
type Packet struct {
	From, To, Size int
	Elapsed        time.Duration // The time since the fault began.
	Dialer         int           // The host that opened the connection.
	Old            bool          // True if the connection was opened before the fault.
	Ordinal        int           // Numbers the peer connections from 1, in the order of their first packet during a fault.
}

func (p Packet) At(host int) bool     { return p.From == host || p.To == host }
func (p Packet) Peer() bool           { return !p.At(ClientHost) }
func (p Packet) PeerOf(host int) bool { return p.Peer() && p.At(host) }

// NetworkFault decides the fate of each packet. Either function may be nil. They are never called concurrently.
type NetworkFault struct {
	Drop  func(Packet) bool
	Delay func(Packet) time.Duration // Applies only between members.
}

// Socket is one end of a TCP connection.
type Socket struct{ Host, Port int }

type connection struct {
	dialer, ordinal int
	opened          time.Time
}

// Network connects the hosts. Its counters cover only the time during which a fault is set.
type Network struct {
	mtu                         int
	devices                     [ClientHost + 1]*os.File
	Dropped, Delayed, PeerBytes atomic.Int64

	mu          sync.Mutex // Guards the fields below.
	fault       *NetworkFault
	faultBegan  time.Time
	connections map[[2]Socket]*connection // Has an entry for each direction.
	lastOrdinal int
}

// NewNetwork returns a network for Config.Network. A program can use only one, and needs root for it.
func NewNetwork(mtu int) *Network {
	return &Network{mtu: mtu, connections: map[[2]Socket]*connection{}}
}

// plug creates the host's device in the network namespace of the calling thread.
func (n *Network) plug(host int) error {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return Missing("the device /dev/net/tun; load the kernel module tun, and pass the device into the container", err)
	}
	request, err := unix.NewIfreq(deviceName)
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return Missing("the right to create a tun device; run as root with CAP_NET_ADMIN", err)
	}
	n.devices[host] = os.NewFile(uintptr(fd), deviceName)
	err = ip("link set lo up", fmt.Sprintf("addr add %s/32 dev %s", address(host), deviceName),
		fmt.Sprintf("link set %s up mtu %d txqueuelen 10000", deviceName, n.mtu))
	if err != nil {
		return err
	}
	// The effect of packet loss depends on the congestion control, so do not use the machine's default.
	if err := ip(fmt.Sprintf("route add %s0/24 dev %s congctl cubic", subnet, deviceName)); err != nil {
		return Missing("TCP's congestion control cubic; load the kernel module tcp_cubic", err)
	}
	return nil
}

func ip(commands ...string) error {
	cmd := exec.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("ip %s: %w: %s", strings.Join(commands, "; "), err, out)
	}
	return nil
}

// start gives each member a host, and begins to carry packets.
func (n *Network) start(members []*harness.Member) error {
	if err := n.plug(ClientHost); err != nil {
		return err
	}
	for host, m := range members {
		if err := n.addHost(host, m); err != nil {
			return err
		}
	}
	for host := range members {
		go n.carry(host)
	}
	go n.carry(ClientHost)
	return nil
}

// addHost starts the thread from which the member is launched. The member inherits that thread's network namespace.
func (n *Network) addHost(host int, m *harness.Member) error {
	jobs, results := make(chan func() error), make(chan error)
	go func() {
		runtime.LockOSThread()
		for job := range jobs {
			results <- job()
		}
	}()
	m.OnHost = func(job func() error) error {
		jobs <- job
		return <-results
	}
	m.Host, m.ClientPort, m.PeerPort = address(host), 2379, 2380
	// The scheduler shares the processors between sessions, so a busy member does not starve the network.
	m.CommandPrefix = []string{"setsid"}
	return m.OnHost(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return Missing("network namespaces; run as root with CAP_SYS_ADMIN", err)
		}
		return n.plug(host)
	})
}

// SetFault replaces the current fault. nil repairs the network.
func (n *Network) SetFault(fault *NetworkFault) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.fault, n.faultBegan = fault, time.Now()
}

// Route counts a packet and returns whether to deliver it, and after which delay.
func (n *Network) Route(source, target Socket, size int) (deliver bool, delay time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	c := n.connections[[2]Socket{source, target}]
	if c == nil {
		c = &connection{dialer: source.Host, opened: time.Now()}
		n.connections[[2]Socket{source, target}], n.connections[[2]Socket{target, source}] = c, c
	}
	if n.fault == nil {
		return true, 0
	}
	p := Packet{From: source.Host, To: target.Host, Size: size, Elapsed: time.Since(n.faultBegan),
		Dialer: c.dialer, Old: c.opened.Before(n.faultBegan)}
	if p.Peer() {
		n.PeerBytes.Add(int64(size))
		if c.ordinal == 0 {
			n.lastOrdinal++
			c.ordinal = n.lastOrdinal
		}
		p.Ordinal = c.ordinal
	}
	if n.fault.Drop != nil && n.fault.Drop(p) {
		n.Dropped.Add(1)
		return false, 0
	}
	if n.fault.Delay != nil && p.Peer() {
		if delay = n.fault.Delay(p); delay > 0 {
			n.Delayed.Add(1)
		}
	}
	return true, delay
}

// carry forwards the packets that one host sends, until the program exits.
func (n *Network) carry(from int) {
	delayLines := map[int]chan<- delayedPacket{}
	buffer := make([]byte, 1<<16)
	for {
		size, err := n.devices[from].Read(buffer)
		if err != nil {
			panic(fmt.Errorf("the device of host %d: %w", from, err))
		}
		data := buffer[:size]
		source, target, ok := parseTCP(data)
		if !ok || target.Host < 0 || target.Host > ClientHost || n.devices[target.Host] == nil {
			continue
		}
		switch deliver, delay := n.Route(source, target, size); {
		case !deliver:
		case delay == 0:
			n.deliver(target.Host, data)
		default:
			if delayLines[target.Host] == nil {
				delayLines[target.Host] = n.newDelayLine(target.Host)
			}
			delayLines[target.Host] <- delayedPacket{time.Now().Add(delay), slices.Clone(data)}
		}
	}
}

func (n *Network) deliver(to int, data []byte) {
	if _, err := n.devices[to].Write(data); err != nil {
		panic(fmt.Errorf("the device of host %d: %w", to, err))
	}
}

type delayedPacket struct {
	due  time.Time
	data []byte
}

// newDelayLine returns a queue whose packets are delivered in order, each when it is due.
func (n *Network) newDelayLine(to int) chan<- delayedPacket {
	line := make(chan delayedPacket, 20000)
	go func() {
		for p := range line {
			time.Sleep(time.Until(p.due))
			n.deliver(to, p.data)
		}
	}()
	return line
}

// parseTCP returns the two ends of a TCP packet. `ok` is false for anything but TCP over IPv4 without IP options.
func parseTCP(data []byte) (source, target Socket, ok bool) {
	const plainIPv4, headerSize, protocolAt, sourceAt, targetAt = 0x45, 20, 9, 12, 16
	if len(data) < 2*headerSize || data[0] != plainIPv4 || data[protocolAt] != unix.IPPROTO_TCP {
		return source, target, false
	}
	source = Socket{int(data[sourceAt+3]) - 1, int(binary.BigEndian.Uint16(data[headerSize:]))}
	target = Socket{int(data[targetAt+3]) - 1, int(binary.BigEndian.Uint16(data[headerSize+2:]))}
	return source, target, true
}
