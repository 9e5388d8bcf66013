package main

// Each host has a network namespace with one tun device, and this program carries the packets between the devices.
// It can therefore drop or delay any packet, and needs neither netem nor nftables.

import (
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// clientHost is the number of the host on which all clients run. The members' hosts have lower numbers.
const clientHost = 9

func address(host int) string { return fmt.Sprint("10.77.0.", host+1) }

// packet describes a TCP packet that is sent during a fault.
type packet struct {
	from, to, size int
	elapsed        time.Duration // The time since the fault began.
	dialer         int           // The host that opened the connection.
	old            bool          // True if the connection was opened before the fault.
	ordinal        int           // Numbers the peer connections from 1, in the order of their first packet during a fault.
}

func (p packet) at(host int) bool     { return p.from == host || p.to == host }
func (p packet) peer() bool           { return !p.at(clientHost) }
func (p packet) peerOf(host int) bool { return p.peer() && p.at(host) }

// networkFault decides the fate of each packet. Either function may be nil.
type networkFault struct {
	drop  func(packet) bool
	delay func(packet) time.Duration // Applies only between members.
}

// socket is one end of a TCP connection.
type socket struct{ host, port int }

type connection struct {
	dialer, ordinal int
	opened          time.Time
}

// network connects the hosts. Its counters cover only the time during which a fault is set.
type network struct {
	mtu                         int
	devices                     [clientHost + 1]*os.File
	dropped, delayed, peerBytes atomic.Int64

	mu          sync.Mutex // Guards the fields below.
	fault       *networkFault
	faultBegan  time.Time
	connections map[[2]socket]*connection // Has an entry for each direction.
	lastOrdinal int
}

func newNetwork(mtu int) *network {
	return &network{mtu: mtu, connections: map[[2]socket]*connection{}}
}

// plug creates the host's device in the network namespace of the calling thread.
func (n *network) plug(host int) error {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return missing("the device /dev/net/tun; load the kernel module tun, and pass the device into the container", err)
	}
	request, err := unix.NewIfreq("tun0")
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return missing("the right to create a tun device; run as root with CAP_NET_ADMIN", err)
	}
	n.devices[host] = os.NewFile(uintptr(fd), "tun0")
	err = ip("link set lo up", fmt.Sprintf("addr add %s/32 dev tun0", address(host)),
		fmt.Sprintf("link set tun0 up mtu %d txqueuelen 10000", n.mtu))
	if err != nil {
		return err
	}
	// The effect of packet loss depends on the congestion control, so do not use the machine's default.
	if err := ip("route add 10.77.0.0/24 dev tun0 congctl cubic"); err != nil {
		return missing("TCP's congestion control cubic; load the kernel module tcp_cubic", err)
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

// start begins to carry packets. Call it after all hosts are plugged in.
func (n *network) start() {
	for host, device := range n.devices {
		if device != nil {
			go n.carry(host)
		}
	}
}

// setFault replaces the current fault. nil repairs the network.
func (n *network) setFault(fault *networkFault) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.fault, n.faultBegan = fault, time.Now()
}

// route counts a packet and returns whether to deliver it, and after which delay.
func (n *network) route(source, target socket, size int) (deliver bool, delay time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	c := n.connections[[2]socket{source, target}]
	if c == nil {
		c = &connection{dialer: source.host, opened: time.Now()}
		n.connections[[2]socket{source, target}], n.connections[[2]socket{target, source}] = c, c
	}
	if n.fault == nil {
		return true, 0
	}
	p := packet{from: source.host, to: target.host, size: size, elapsed: time.Since(n.faultBegan),
		dialer: c.dialer, old: c.opened.Before(n.faultBegan)}
	if p.peer() {
		n.peerBytes.Add(int64(size))
		if c.ordinal == 0 {
			n.lastOrdinal++
			c.ordinal = n.lastOrdinal
		}
		p.ordinal = c.ordinal
	}
	if n.fault.drop != nil && n.fault.drop(p) {
		n.dropped.Add(1)
		return false, 0
	}
	if n.fault.delay != nil && p.peer() {
		if delay = n.fault.delay(p); delay > 0 {
			n.delayed.Add(1)
		}
	}
	return true, delay
}

// carry forwards the packets that one host sends, until the program exits.
func (n *network) carry(from int) {
	delayLines := map[int]chan<- delayedPacket{}
	buffer := make([]byte, 1<<16)
	for {
		size, err := n.devices[from].Read(buffer)
		if err != nil {
			panic(fmt.Errorf("the device of host %d: %w", from, err))
		}
		data := buffer[:size]
		source, target, ok := parseTCP(data)
		if !ok || target.host < 0 || target.host > clientHost || n.devices[target.host] == nil {
			continue
		}
		switch deliver, delay := n.route(source, target, size); {
		case !deliver:
		case delay == 0:
			n.deliver(target.host, data)
		default:
			if delayLines[target.host] == nil {
				delayLines[target.host] = n.newDelayLine(target.host)
			}
			delayLines[target.host] <- delayedPacket{time.Now().Add(delay), slices.Clone(data)}
		}
	}
}

func (n *network) deliver(to int, data []byte) {
	if _, err := n.devices[to].Write(data); err != nil {
		panic(fmt.Errorf("the device of host %d: %w", to, err))
	}
}

type delayedPacket struct {
	due  time.Time
	data []byte
}

// newDelayLine returns a queue whose packets are delivered in order, each when it is due.
func (n *network) newDelayLine(to int) chan<- delayedPacket {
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
func parseTCP(data []byte) (source, target socket, ok bool) {
	const plainIPv4, headerSize, protocolAt, sourceAt, targetAt = 0x45, 20, 9, 12, 16
	if len(data) < 2*headerSize || data[0] != plainIPv4 || data[protocolAt] != unix.IPPROTO_TCP {
		return source, target, false
	}
	source = socket{int(data[sourceAt+3]) - 1, int(binary.BigEndian.Uint16(data[headerSize:]))}
	target = socket{int(data[targetAt+3]) - 1, int(binary.BigEndian.Uint16(data[headerSize+2:]))}
	return source, target, true
}
