// This file builds the hosts and the name service of one cluster, in the namespaces that main.go has created.

package main

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"

	"golang.org/x/net/dns/dnsmessage"
	"golang.org/x/sys/unix"
)

const (
	domain    = "etcd.test"
	ownIP     = "10.0.0.1" // The address of the clients, the name server and the discovery service.
	workDir   = "/run/work"
	ownNetDir = "/run/netns/"
)

// must ends the run if the test's own preparation fails. That is no verdict on a server.
func must(err error) {
	if err != nil {
		panic(err)
	}
}

func get[T any](value T, err error) T {
	must(err)
	return value
}

func ip(script string, options ...string) {
	cmd := exec.Command("ip", append(options, "-batch", "-")...)
	cmd.Stdin = strings.NewReader(strings.ReplaceAll(script, "; ", "\n") + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		panic(fmt.Sprintf("ip %s: %v: %s", script, err, out))
	}
}

// isolate gives this process a working directory in memory, its own resolver files, and a bridge for the hosts.
func isolate() {
	must(unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	must(unix.Mount("proc", "/proc", "proc", 0, ""))
	must(unix.Mount("tmpfs", "/run", "tmpfs", 0, "size=100g")) // The size is only a limit.
	must(os.Mkdir(workDir, 0o700))
	must(os.Chdir(workDir))
	files := map[string]string{"hosts": "127.0.0.1 localhost\n::1 localhost\n", "resolv.conf": "nameserver " + ownIP + "\n"}
	for name, text := range files {
		must(os.WriteFile(name, []byte(text), 0o644))
		must(unix.Mount(name, "/etc/"+name, "", unix.MS_BIND, ""))
	}
	ip("link set lo up; link add br0 address 02:00:00:00:00:01 type bridge; link set br0 up; " +
		"addr add " + ownIP + "/24 dev br0; addr add fd00::1/64 dev br0 nodad")
}

// A host is the machine of one or more members.
type host struct {
	namespace  string // The path of its network namespace.
	ipv4, ipv6 string
}

// localHost is the host of this process, for clusters that run on one machine.
var localHost = host{"/proc/1/ns/net", "127.0.0.1", "::1"}

func newHost(number int) host {
	name := fmt.Sprint("host", number)
	// The members' addresses sort differently as numbers and as text.
	h := host{ownNetDir + name, fmt.Sprint("10.0.0.", 8+number), fmt.Sprintf("fd00::%x", 14+number)}
	ip(fmt.Sprintf("netns add %[1]s; link add %[1]s type veth peer name eth0 netns %[1]s; link set %[1]s master br0 up", name))
	ip(fmt.Sprintf("link set lo up; link set eth0 up; addr add %s/24 dev eth0; addr add %s/64 dev eth0 nodad; route add default via %s",
		h.ipv4, h.ipv6, ownIP), "-netns", name)
	return h
}

// renumber gives the host another IPv4 address.
func (h *host) renumber(address string) {
	ip(fmt.Sprintf("addr del %s/24 dev eth0; addr add %s/24 dev eth0", h.ipv4, address), "-netns", filepath.Base(h.namespace))
	h.ipv4 = address
}

// The path of localHost names the main thread, so that thread must never visit another host.
func init() { runtime.LockOSThread() }

// run calls `job` on a thread in the host's network namespace.
func (h host) run(job func() error) error {
	enter := func(path string) {
		file := get(os.Open(path))
		defer file.Close()
		must(unix.Setns(int(file.Fd()), unix.CLONE_NEWNET))
	}
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		enter(h.namespace)
		defer enter(localHost.namespace)
		done <- job()
	}()
	return <-done
}

// dial connects from the host. The address must need no lookup, unless the host is localHost.
func (h host) dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	err = h.run(func() error {
		conn, err = new(net.Dialer).DialContext(ctx, network, address)
		return err
	})
	return conn, err
}

// nameServer answers DNS queries from a list of records.
type nameServer struct {
	mu      sync.Mutex
	records []dnsmessage.Resource
}

func startNameServer() *nameServer {
	s, socket := &nameServer{}, get(net.ListenPacket("udp", ownIP+":53"))
	go func() {
		buffer := make([]byte, 4096)
		for {
			size, from, err := socket.ReadFrom(buffer)
			must(err)
			var query dnsmessage.Message
			must(query.Unpack(buffer[:size]))
			get(socket.WriteTo(get(s.answer(query).Pack()), from))
		}
	}()
	return s
}

func (s *nameServer) answer(query dnsmessage.Message) *dnsmessage.Message {
	s.mu.Lock()
	defer s.mu.Unlock()
	response := &dnsmessage.Message{Questions: query.Questions, Header: dnsmessage.Header{
		ID: query.ID, Response: true, Authoritative: true, RecursionAvailable: true, RCode: dnsmessage.RCodeNameError}}
	question := query.Questions[0]
	for _, record := range s.records {
		if strings.EqualFold(record.Header.Name.String(), question.Name.String()) {
			response.RCode = dnsmessage.RCodeSuccess
			if record.Header.Type == question.Type {
				response.Answers = append(response.Answers, record)
			}
		}
	}
	// Like most name servers, rotate the records, so that each member sees another order.
	if query.Questions[0].Type == dnsmessage.TypeSRV && len(response.Answers) > 1 {
		first := slices.Index(s.records, response.Answers[0])
		s.records = append(slices.Delete(s.records, first, first+1), response.Answers[0])
	}
	return response
}

func dnsName(name string) dnsmessage.Name { return dnsmessage.MustNewName(name + ".") }

func (s *nameServer) add(name string, kind dnsmessage.Type, body dnsmessage.ResourceBody) {
	s.mu.Lock()
	defer s.mu.Unlock()
	header := dnsmessage.ResourceHeader{Name: dnsName(name), Type: kind, Class: dnsmessage.ClassINET}
	s.records = append(s.records, dnsmessage.Resource{Header: header, Body: body})
}

// addAddress adds the records for the forward and the reverse lookup.
func (s *nameServer) addAddress(name, text string) {
	address, reverse := netip.MustParseAddr(text), "ip6.arpa"
	if address.Is4() {
		reverse = "in-addr.arpa"
		s.add(name, dnsmessage.TypeA, &dnsmessage.AResource{A: address.As4()})
	} else {
		s.add(name, dnsmessage.TypeAAAA, &dnsmessage.AAAAResource{AAAA: address.As16()})
	}
	for _, b := range address.AsSlice() {
		if address.Is4() {
			reverse = fmt.Sprintf("%d.%s", b, reverse)
		} else {
			reverse = fmt.Sprintf("%x.%x.%s", b&15, b>>4, reverse)
		}
	}
	s.add(reverse, dnsmessage.TypePTR, &dnsmessage.PTRResource{PTR: dnsName(name)})
}

// remove deletes the records of a host name.
func (s *nameServer) remove(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.records = slices.DeleteFunc(s.records, func(r dnsmessage.Resource) bool {
		pointer, isPointer := r.Body.(*dnsmessage.PTRResource)
		return r.Header.Name == dnsName(name) || isPointer && pointer.PTR == dnsName(name)
	})
}

// setService replaces all SRV records.
func (s *nameServer) setService(service string, members []*member) {
	s.mu.Lock()
	s.records = slices.DeleteFunc(s.records, func(r dnsmessage.Resource) bool { return r.Header.Type == dnsmessage.TypeSRV })
	s.mu.Unlock()
	for _, m := range members {
		s.add("_"+service+"._tcp."+domain, dnsmessage.TypeSRV,
			&dnsmessage.SRVResource{Target: dnsName(m.dnsName), Port: uint16(m.PeerPort)})
	}
}

func addToHostsFile(name, address string) {
	file := get(os.OpenFile("/etc/hosts", os.O_APPEND|os.O_WRONLY, 0))
	get(fmt.Fprintln(file, address, name))
	must(file.Close())
}
