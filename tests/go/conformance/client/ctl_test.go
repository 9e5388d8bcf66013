package client

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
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
	if err != nil {
		t.Fatal(err)
	}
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

var hexID = regexp.MustCompile(`^[0-9a-f]{1,16}$`)

// fieldsNamed returns every field with this name anywhere in a decoded JSON value.
func fieldsNamed(v any, name string) (out []any) {
	switch v := v.(type) {
	case map[string]any:
		for k, inner := range v {
			if k == name {
				out = append(out, inner)
			}
			out = append(out, fieldsNamed(inner, name)...)
		}
	case []any:
		for _, inner := range v {
			out = append(out, fieldsNamed(inner, name)...)
		}
	}
	return out
}

// With --hex, every output format must stay valid and must print the Raft term in decimal. The test
// needs a term of at least 10, where decimal and hexadecimal differ.
func TestHexOutputIsValidInEveryFormat(t *testing.T) {
	t.Parallel()
	needCtl(t)
	m := startMember(t)
	c := m.newClient()
	term := func() uint64 {
		s, err := c.Status(ctx(t), m.ClientAddr())
		if err != nil {
			t.Fatal(err)
		}
		return s.RaftTerm
	}
	for i := 0; i < 20 && term() < 10; i++ {
		m.Kill()
		m.start()
	}
	now := term()
	if now < 10 {
		t.Fatalf("term %d after 20 restarts", now)
	}
	members, err := c.MemberList(ctx(t))
	if err != nil {
		t.Fatal(err)
	}
	id := members.Members[0].ID
	hex := fmt.Sprintf("%x", id)
	commands := [][]string{{"member", "list"}, {"endpoint", "status"}, {"endpoint", "hashkv"}, {"move-leader", hex}}
	for _, command := range commands {
		name := command[0] + " " + command[1]
		if command[0] == "move-leader" {
			name = command[0]
		}
		for _, format := range []string{"simple", "json", "fields", "table", "protobuf"} {
			for _, asHex := range []bool{false, true} {
				args := append(append([]string{}, command...), "-w", format)
				if asHex {
					args = append(args, "--hex")
				}
				t.Run(strings.Join(args[:len(args)-1], " ")+fmt.Sprint(" hex=", asHex), func(t *testing.T) {
					r := m.ctl("", args...)
					if strings.Contains(r.out+r.err, "panic") || strings.Contains(r.err, "goroutine") {
						t.Fatal(r.out + r.err)
					}
					unsupported := format == "protobuf" && command[0] == "endpoint" ||
						(format == "fields" || format == "table") && name == "move-leader"
					if unsupported {
						want(t, "text", r.err, "Error: "+format+" not supported as output format\n")
						return
					}
					want(t, "exit", r.code, 0)
					switch format {
					case "json":
						checkHexJSON(t, r.out, name, asHex, now, id)
					case "fields":
						checkFields(t, r.out, now, ctlIsMainstay(t))
					case "simple", "table":
						if name != "endpoint hashkv" && !strings.Contains(r.out, hex) {
							t.Fatalf("no %s in %q", hex, r.out)
						}
						if name == "endpoint status" && !regexp.MustCompile(fmt.Sprintf(`[ ,]%d[ ,]`, now)).MatchString(r.out) {
							t.Fatalf("no term %d in %q", now, r.out)
						}
					}
				})
			}
		}
	}
}

func checkHexJSON(t *testing.T, text, name string, asHex bool, term, id uint64) {
	t.Helper()
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		t.Fatalf("%v in %q", err, text)
	}
	if d.More() {
		t.Fatalf("more than one value in %q", text)
	}
	if name == "move-leader" {
		return
	}
	for _, field := range []string{"raft_term", "raftTerm"} {
		for _, got := range fieldsNamed(v, field) {
			n, ok := got.(json.Number)
			if !ok {
				t.Fatalf("%s is %v in %q", field, got, text)
			}
			want(t, field, n.String(), fmt.Sprint(term))
		}
	}
	ids := append(fieldsNamed(v, "member_id"), fieldsNamed(v, "ID")...)
	if len(ids) == 0 {
		t.Fatalf("no identity in %q", text)
	}
	for _, got := range append(ids, fieldsNamed(v, "cluster_id")...) {
		// In JSON, etcdctl 3.7.1 prints hexadecimal IDs only for `member list`. The other commands ignore --hex.
		if asHex && name == "member list" {
			s, ok := got.(string)
			if !ok || !hexID.MatchString(s) {
				t.Fatalf("%v is no hexadecimal string in %q", got, text)
			}
		} else if _, ok := got.(json.Number); !ok {
			t.Fatalf("%v is no number in %q", got, text)
		}
	}
	wanted := fmt.Sprint(id)
	if asHex && name == "member list" {
		wanted = fmt.Sprintf("%x", id)
	}
	for _, got := range ids {
		want(t, "identity", fmt.Sprint(got), wanted)
	}
	// Check that no field is printed twice. Search the raw text, because the JSON decoder silently
	// drops duplicate fields.
	for _, field := range []string{`"raftTerm"`, `"raft_term"`, `"dbSize"`, `"members"`, `"hash"`} {
		if strings.Count(text, field+":") > 1 {
			t.Fatalf("%s twice in %q", field, text)
		}
	}
}

func checkFields(t *testing.T, text string, term uint64, once bool) {
	t.Helper()
	seen := map[string]int{}
	for _, line := range strings.Split(strings.TrimSpace(text), "\n") {
		name, value, ok := strings.Cut(line, " : ")
		if !ok {
			t.Fatalf("no field: %q", line)
		}
		seen[name]++
		if name == `"RaftTerm"` {
			want(t, "term", value, fmt.Sprint(term))
		}
	}
	for name, n := range seen {
		// Fail if a field is printed twice. "RaftTerm" is exempt unless `once` is set, because etcdctl
		// 3.7.1 prints it twice in `endpoint status`.
		if n > 1 && (once || name != `"RaftTerm"`) {
			t.Fatalf("%s %d times in %q", name, n, text)
		}
	}
}

// The txn command parses every comparison target, empty sections, quotes and CRLF, and reports bad input without a
// panic.
func TestTxnCommandParsesItsInput(t *testing.T) {
	t.Parallel()
	needCtl(t)
	m := startMember(t)
	c := m.newClient()
	l, err := c.Grant(ctx(t), 600)
	if err != nil {
		t.Fatal(err)
	}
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
	for _, g := range good {
		r := m.ctl(g.in, "txn")
		if r.out != g.out || r.code != 0 || r.err != "" {
			t.Errorf("%q: %q %q, exit %d; want %q", g.in, r.out, r.err, r.code, g.out)
		}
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
		for _, g := range leases {
			r := m.ctl(g.in, "txn")
			if r.out != g.out || r.code != 0 || r.err != "" {
				t.Errorf("%q: %q %q, exit %d; want %q", g.in, r.out, r.err, r.code, g.out)
			}
		}
		bad = append(bad, []struct{ in, err string }{
			{"lease(\"k\") = \"zz\"\n\n\n\n", "Error: invalid txn compare request: lease(\"k\") = \"zz\"\n"},
			{"lease(\"k\") = \"\"\n\n\n\n", "Error: invalid txn compare request: lease(\"k\") = \"\"\n"},
			{"mod(\"k\") ~ \"1\"\n\n\n\n", "Error: malformed comparison: mod(\"k\") ~ \"1\" (unknown operator ~)\n"},
		}...)
	}
	for _, b := range bad {
		r := m.ctl(b.in, "txn")
		if r.out != "" || r.err != b.err || r.code == 0 {
			t.Errorf("%q: %q %q, exit %d; want %q", b.in, r.out, r.err, r.code, b.err)
		}
	}
	want(t, "the server is running", m.Running(), true)
}
