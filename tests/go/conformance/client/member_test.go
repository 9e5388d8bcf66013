package client

import (
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"mainstay/tests/harness"
)

// member is a server process that belongs to one test. Its methods fail that test on any error.
// Tests start their own member if they need a fresh store, special flags, a restart or a kill. The
// environment variable CONFORMANCE_SERVER names the binary, which is etcd or Mainstay.
type member struct {
	*harness.Member
	t     *testing.T
	flags []string
}

func serverBinary() string { return os.Getenv("CONFORMANCE_SERVER") }

// isMainstay reports whether CONFORMANCE_SERVER is Mainstay. Use it only where Mainstay differs from etcd on purpose.
func isMainstay(t *testing.T) bool {
	t.Helper()
	out, err := exec.Command(serverBinary(), "--version").CombinedOutput()
	if err != nil {
		t.Fatalf("--version: %v %s", err, out)
	}
	return strings.Contains(string(out), "Mainstay Version:")
}

func newMember(t *testing.T, flags ...string) *member {
	t.Helper()
	m, err := harness.NewMember(serverBinary(), t.TempDir(), "m")
	must(t, err)
	return &member{Member: m, t: t, flags: flags}
}

func startMember(t *testing.T, flags ...string) *member {
	t.Helper()
	m := newMember(t, flags...)
	m.start()
	return m
}

func (m *member) launch() {
	m.t.Helper()
	m.Flags = append([]string{"--heartbeat-interval", "20", "--election-timeout", "200"}, m.flags...)
	must(m.t, m.Launch())
	m.t.Cleanup(m.Kill)
}

func (m *member) waitReady() {
	m.t.Helper()
	must(m.t, m.WaitReady(patience))
}

func (m *member) start() {
	m.t.Helper()
	m.launch()
	m.waitReady()
}

func (m *member) stop() {
	m.t.Helper()
	must(m.t, m.Stop(syscall.SIGTERM, patience))
}

func (m *member) restart() {
	m.t.Helper()
	m.stop()
	m.start()
}

func (m *member) newClient() *clientv3.Client {
	m.t.Helper()
	config := clientv3.Config{Endpoints: []string{m.ClientAddr()}, DialTimeout: patience,
		MaxCallRecvMsgSize: 1 << 30, MaxCallSendMsgSize: 1 << 30}
	if m.Scheme == "https" {
		config.TLS = anyServer()
	}
	c, err := clientv3.New(config)
	must(m.t, err)
	m.t.Cleanup(func() { c.Close() })
	return c
}

func (m *member) rawConn() *grpc.ClientConn {
	m.t.Helper()
	return connect(m.t, m.ClientAddr())
}

func anyServer() *tls.Config { return &tls.Config{InsecureSkipVerify: true} }

// postJSON is like post, but requires that the request succeeds.
func (m *member) postJSON(path, body string) map[string]any {
	m.t.Helper()
	code, response := post(m.t, m.ClientAddr(), path, body)
	if code != 200 {
		m.t.Fatalf("%s: %d %v", path, code, response)
	}
	return response
}

// metric returns the value of a metric without labels, and whether the metric exists.
func (m *member) metric(name string) (float64, bool) {
	m.t.Helper()
	code, text := m.Get("/metrics")
	if code != 200 {
		m.t.Fatalf("metrics: %d %s", code, text)
	}
	for _, line := range strings.Split(text, "\n") {
		if rest, ok := strings.CutPrefix(line, name+" "); ok {
			var v float64
			if _, err := fmt.Sscan(rest, &v); err != nil {
				m.t.Fatalf("%q: %v", line, err)
			}
			return v, true
		}
	}
	return 0, false
}

func (m *member) openFiles() int {
	m.t.Helper()
	e, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", m.PID()))
	must(m.t, err)
	return len(e)
}

// residentMiB returns the member's resident memory.
func (m *member) residentMiB() int {
	m.t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", m.PID()))
	must(m.t, err)
	for _, line := range strings.Split(string(text), "\n") {
		var kb int
		if n, _ := fmt.Sscanf(line, "VmRSS: %d kB", &kb); n == 1 {
			return kb >> 10
		}
	}
	m.t.Fatal("no VmRSS")
	return 0
}

// eventually fails the test unless the condition becomes true in time.
func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	must(t, harness.Eventually(patience, func() error {
		if !holds() {
			return errors.New(what)
		}
		return nil
	}))
}
