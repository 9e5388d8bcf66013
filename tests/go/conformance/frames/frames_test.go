// Package frames compares Mainstay with etcd below the client library. Go's client hides many differences that
// clients in other languages depend on, such as the boundaries of frames.
//
// Each case runs against both servers, and records a transcript of the headers, trailers, messages and resets that it
// receives. The transcripts must be equal, except for the differences in allowed_test.go. The content of the messages
// is compared by the package differential.
//
// Usage:
//
//	go test ./frames -etcd BINARY -mainstay BINARY
package frames

import (
	"crypto/tls"
	"flag"
	"net"
	"strings"
	"testing"
	"time"

	"mainstay/tests/harness"
)

var (
	etcdBinary     = flag.String("etcd", "", "the etcd binary")
	mainstayBinary = flag.String("mainstay", "", "the Mainstay binary")
)

// server is a pair of separate members that run the same program. One of them serves TLS.
type server struct{ name, plainAddr, tlsAddr string }

// probe runs one case against one server.
type probe struct {
	server
	t          *testing.T
	transcript string
}

type testCase struct {
	name string
	run  func(*probe)
}

func (p *probe) record(lines ...string) {
	for _, line := range lines {
		p.transcript += strings.TrimSpace(line) + "\n"
	}
}

func (p *probe) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatalf("%s: %v, after:\n%s", p.name, err, p.transcript)
	}
}

func (p *probe) dial(addr string) net.Conn {
	socket, err := net.Dial("tcp", addr)
	p.must(err)
	p.t.Cleanup(func() { socket.Close() })
	p.must(socket.SetDeadline(time.Now().Add(time.Minute)))
	return socket
}

func (p *probe) dialTLS() net.Conn {
	return tls.Client(p.dial(p.tlsAddr), &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
}

func start(t *testing.T, name, binary string) server {
	p := &probe{server: server{name: name}, t: t}
	launch := func(scheme string, flags ...string) string {
		member, err := harness.NewMember(binary, t.TempDir(), name)
		p.must(err)
		member.Scheme, member.Flags = scheme, append(flags, "--socket-reuse-address", "--unsafe-no-fsync")
		p.must(harness.Start(time.Minute, member))
		t.Cleanup(member.Kill)
		return member.ClientAddr()
	}
	p.plainAddr, p.tlsAddr = launch("http"), launch("https", "--auto-tls", "--peer-auto-tls")
	p.fillStore(p.dial(p.plainAddr))
	p.fillStore(p.dialTLS())
	return p.server
}

func TestMainstaySendsWhatEtcdSends(t *testing.T) {
	etcd, mainstay := start(t, "etcd", *etcdBinary), start(t, "mainstay", *mainstayBinary)
	cases := append(grpcCases(), gatewayCases()...)
	used, ran := map[int]bool{}, 0
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			ran++
			want, got := &probe{server: etcd, t: t}, &probe{server: mainstay, t: t}
			c.run(want)
			c.run(got)
			expected := applyAllowed(c.name, want.transcript, used)
			if got.transcript != expected {
				t.Errorf("\netcd:     %q\nmainstay: %q", expected, got.transcript)
			}
		})
	}
	for i, difference := range allowed {
		if ran == len(cases) && !used[i] {
			t.Errorf("this difference no longer occurs, so remove it: %s", difference.reason)
		}
	}
}
