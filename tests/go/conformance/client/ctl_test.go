package client

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// needCtl returns the command-line client under test, which CONFORMANCE_CTL names: etcdctl or mainstayctl.
func needCtl(t *testing.T) string {
	t.Helper()
	path := os.Getenv("CONFORMANCE_CTL")
	if path == "" {
		t.Fatal("CONFORMANCE_CTL is not set: this test needs a command-line client")
	}
	return path
}

func ctlIsMainstay(t *testing.T) bool {
	t.Helper()
	out, err := exec.Command(needCtl(t), "version").Output()
	must(t, err)
	return !strings.HasPrefix(string(out), "etcdctl version")
}

type ctlResult struct {
	out, err string
	code     int
}

func (m *member) ctl(input string, args ...string) ctlResult {
	m.t.Helper()
	out, stderr, code, err := m.RunCtl(needCtl(m.t), input, args...)
	must(m.t, err)
	// Drop the JSON lines in which etcdctl's client library logs its retries.
	var lines []string
	for _, line := range strings.SplitAfter(stderr, "\n") {
		if !strings.Contains(line, `"logger":"etcd-client"`) {
			lines = append(lines, line)
		}
	}
	return ctlResult{out, strings.Join(lines, ""), code}
}

// etcdctl 3.7.1 prints "RaftTerm" twice, and mainstayctl does not. ctl_compare.sh compares the values.
func TestEndpointStatusPrintsEachFieldOnce(t *testing.T) {
	t.Parallel()
	r := startMember(t).ctl("", "endpoint", "status", "-w", "fields")
	want(t, "exit", r.code, 0)
	seen := map[string]bool{}
	for line := range strings.Lines(strings.TrimSpace(r.out)) {
		name, _, _ := strings.Cut(line, " : ")
		if seen[name] && (name != `"RaftTerm"` || ctlIsMainstay(t)) {
			t.Fatalf("%s twice in %q", name, r.out)
		}
		seen[name] = true
	}
}

// The txn command parses every comparison target, empty sections, quotes and CRLF, and reports bad input without a
// panic.
func TestTxnCommandParsesItsInput(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	c := m.newClient()
	l, err := c.Grant(ctx(t), 600)
	must(t, err)
	lease := fmt.Sprintf("%x", int64(l.ID))
	mustPut(t, c, "k", "v")
	mustPut(t, c, "k", "v")
	mustPut(t, c, "leased", "v", clientv3.WithLease(l.ID))
	const branches = "\n\nget k\n\nput f x\n\n"
	const success, failure = "SUCCESS\n\nk\nv\n", "FAILURE\n\nOK\n"
	good := []struct{ in, out string }{
		{`create("k") = "2"` + branches, success}, {`create("k") != "2"` + branches, failure},
		{`c("k") > "1"` + branches, success}, {`c("k") < "2"` + branches, failure},
		{`mod("k") = "3"` + branches, success}, {`m("k") < "3"` + branches, failure}, {`mod("k") != "0"` + branches, success},
		{`version("k") = "2"` + branches, success}, {`ver("k") > "1"` + branches, success}, {`ver("k") > "2"` + branches, failure},
		{`value("k") = "v"` + branches, success}, {`val("k") < "v"` + branches, failure}, {`val("k") != "w"` + branches, success},
		{`value("missing") = ""` + branches, failure}, {`create("missing") = "0"` + branches, success},
		{"mod(\"k\") = \"3\"\nver(\"k\") = \"2\"" + branches, success},
		{"\n\n\n", "SUCCESS\n"}, {"mod(\"k\") = \"9\"\n\n\n\n", "FAILURE\n"},
		{"\nput a 'a b'\nget a\n\n\n", "SUCCESS\n\nOK\n\na\na b\n"},
		{"\nput a \"x  y\"\nget a\n\n\n", "SUCCESS\n\nOK\n\na\nx  y\n"},
		{"\nput a 'unbalanced\nget a\n\n\n", "SUCCESS\n\nOK\n\na\nunbalanced\n"},
		{"\nput a \"unbalanced\nget a\n\n\n", "SUCCESS\n\nOK\n\na\nunbalanced\n"},
		{"\nput a \"\\x00\\xff\\n\"\nget a\n\n\n", "SUCCESS\n\nOK\n\na\n\x00\xff\n\n"},
		{"\nput a '\\x00'\nget a\n\n\n", "SUCCESS\n\nOK\n\na\n\\x00\n"},
		{"\nput a \"\\x00\\xff\"\nput b 'it''s'\n\n\n", "SUCCESS\n\nOK\n\nOK\n"},
		{"value(\"a\") = \"\\x00\\xff\"" + branches, success},
		{"\r\nput a crlf\r\nget a\r\n\r\n\r\n", "SUCCESS\n\nOK\n\na\ncrlf\n"},
		{"\ndel a\nget a\n\n\n", "SUCCESS\n\n1\n\n"},
	}
	leases := []struct{ in, out string }{
		{`lease("k") > "0"` + branches, failure}, {`lease("k") = "0"` + branches, success},
		{`lease("leased") > "0"` + branches, success}, {`lease("leased") = "` + lease + `"` + branches, success},
		{`lease("leased") != "` + lease + `"` + branches, failure}, {`lease("leased") < "` + lease + `"` + branches, failure},
	}
	bad := []struct{ in, err string }{
		{"", "Error: EOF\n"}, {"\n\n", "Error: EOF\n"},
		{"garbage\n\n\n\n", "Error: malformed comparison: garbage\n"},
		{"mod(k) = \"1\"\n\n\n\n", "Error: malformed comparison: mod(k) = \"1\"; got mod(\"\")  \"\"\n"},
		{"nope(\"k\") = \"1\"\n\n\n\n", "Error: malformed comparison: nope(\"k\") = \"1\" (unknown target nope)\n"},
		{"mod(\"k\") = \"zz\"\n\n\n\n", "Error: invalid txn compare request: mod(\"k\") = \"zz\"\n"},
		{"\nnope k\n\n\n", "Error: invalid txn request: nope k\n"},
		{"\nput\n\n\n", "Error: invalid txn compare request: put\n"},
	}
	// Run the following cases only with mainstayctl, because they make etcdctl 3.7.1 panic.
	if ctlIsMainstay(t) {
		good = append(good, leases...)
		bad = append(bad, []struct{ in, err string }{
			{"lease(\"k\") = \"zz\"\n\n\n\n", "Error: invalid txn compare request: lease(\"k\") = \"zz\"\n"},
			{"lease(\"k\") = \"\"\n\n\n\n", "Error: invalid txn compare request: lease(\"k\") = \"\"\n"},
			{"mod(\"k\") ~ \"1\"\n\n\n\n", "Error: malformed comparison: mod(\"k\") ~ \"1\" (unknown operator ~)\n"},
		}...)
	}
	for _, g := range good {
		r := m.ctl(g.in, "txn")
		if r.out != g.out || r.code != 0 || r.err != "" {
			t.Errorf("%q: %q %q, exit %d; want %q", g.in, r.out, r.err, r.code, g.out)
		}
	}
	for _, b := range bad {
		r := m.ctl(b.in, "txn")
		if r.out != "" || r.err != b.err || r.code == 0 {
			t.Errorf("%q: %q %q, exit %d; want %q", b.in, r.out, r.err, r.code, b.err)
		}
	}
	want(t, "the server is running", m.Running(), true)
}
