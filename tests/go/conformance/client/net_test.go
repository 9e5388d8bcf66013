package client

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"mainstay/tests/harness"
)

func dialMany(t *testing.T, n int, addresses ...string) []net.Conn {
	t.Helper()
	var out []net.Conn
	for i := 0; i < n; i++ {
		c, err := net.DialTimeout("tcp", addresses[i%len(addresses)], patience)
		if err != nil {
			t.Fatalf("connection %d: %v", i, err)
		}
		t.Cleanup(func() { c.Close() })
		out = append(out, c)
	}
	return out
}

// stillOpen returns how many of the connections the server has not closed within the limit.
func stillOpen(conns []net.Conn, limit time.Duration) int {
	deadline := time.Now().Add(limit)
	var open int
	var mu sync.Mutex
	var group sync.WaitGroup
	for _, c := range conns {
		group.Add(1)
		go func() {
			defer group.Done()
			c.SetReadDeadline(deadline)
			buffer := make([]byte, 512)
			for {
				if _, err := c.Read(buffer); err != nil {
					if errors.Is(err, os.ErrDeadlineExceeded) {
						mu.Lock()
						open++
						mu.Unlock()
					}
					return
				}
			}
		}()
	}
	group.Wait()
	return open
}

// The server closes stalled TLS handshakes on the client and peer ports, and serves other clients meanwhile.
func TestStalledTLSHandshakesAreClosed(t *testing.T) {
	t.Parallel()
	certificates, err := harness.NewCertificates(t.TempDir(), []string{"127.0.0.1"})
	must(t, err)
	cert, key := certificates.Path("cert"), certificates.Path("key")
	m := newMember(t, "--cert-file", cert, "--key-file", key, "--peer-cert-file", cert, "--peer-key-file", key)
	m.Scheme = "https"
	m.start()
	c := m.newClient()
	mustPut(t, c, "k", "v")
	files := m.openFiles()
	var memory []int
	for round := 0; round < 3; round++ {
		conns := dialMany(t, workload(1000, 5000), m.ClientAddr(), m.PeerAddr())
		for i, c := range conns {
			// On each port, half of the connections send only the first byte of a TLS record. The others
			// send nothing.
			if i/2%2 == 1 {
				c.Write([]byte{0x16})
			}
		}
		mustPut(t, m.newClient(), "k", "a new client while they wait")
		mustPut(t, c, "k", "an old client while they wait")
		want(t, "the clients were served before the last handshake timed out", stillOpen(conns[len(conns)-1:], time.Millisecond), 1)
		want(t, "open connections", stillOpen(conns, patience), 0)
		for _, c := range conns {
			c.Close()
		}
		eventually(t, "files are closed", func() bool { return m.openFiles() <= files+20 })
		memory = append(memory, m.residentMiB())
	}
	t.Logf("MiB after each round: %v", memory)
	// Poll, because the server's allocator returns freed memory to the system only after a delay.
	eventually(t, "memory is back where it was after the first round",
		func() bool { return m.residentMiB() <= memory[0]+50 })
}

// The server closes plaintext connections that send nothing or send their request very slowly.
func TestSlowPlaintextConnectionsAreClosed(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	mainstay := isMainstay(t)
	c := m.newClient()
	mustPut(t, c, "k", "v")
	files := m.openFiles()
	count := workload(100, 500)
	silent := dialMany(t, 4*count, m.ClientAddr())
	first := dialMany(t, 2*count, m.ClientAddr())
	for _, c := range first {
		c.Write([]byte("P"))
	}
	head := dialMany(t, count, m.ClientAddr())
	for _, c := range head {
		c.Write([]byte("GET /health HTTP/1.1\r\nHost: x\r\nX-Slow: "))
	}
	preface := dialMany(t, count, m.ClientAddr())
	for _, c := range preface {
		c.Write([]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"))
	}
	all := append(append(append(append([]net.Conn{}, silent...), first...), head...), preface...)
	quit := make(chan struct{})
	defer close(quit)
	// Every five seconds, send one more byte on the connections whose request headers are incomplete.
	// The server must close them anyway.
	go func() {
		for {
			select {
			case <-quit:
				return
			case <-time.After(5 * time.Second):
			}
			for _, c := range head {
				c.Write([]byte("x"))
			}
		}
	}()
	mustPut(t, m.newClient(), "k", "a new client while they wait")
	// Mainstay must close all these connections within two minutes. etcd 3.7.1 keeps them open for five
	// minutes or longer. So with etcd, the test waits one second and only logs how many are open.
	limit := patience
	if !mainstay {
		limit = time.Second
	}
	n := stillOpen(all, limit)
	t.Logf("%d of %d are open after %v", n, len(all), limit)
	if mainstay {
		want(t, "open connections", n, 0)
	}
	mustPut(t, m.newClient(), "k", "a new client afterwards")
	for _, c := range all {
		c.Close()
	}
	eventually(t, "files are closed", func() bool { return m.openFiles() <= files+20 })
}

// While authentication is disabled, a request with any Authorization header gets a JSON response and keeps its
// connection.
func TestAuthorizationHeadersAreIgnoredWithoutAuthentication(t *testing.T) {
	c, p := newClient(t), prefix(t)
	mustPut(t, c, p, "v")
	transport := &http.Transport{MaxConnsPerHost: 1}
	defer transport.CloseIdleConnections()
	key := base64.StdEncoding.EncodeToString([]byte(p))
	send := func(header, body string) (status int, response map[string]any, reused bool) {
		t.Helper()
		r, err := http.NewRequest("POST", "http://"+endpoint+"/v3/kv/range", strings.NewReader(body))
		must(t, err)
		if header != "" {
			r.Header.Set("Authorization", header)
		}
		trace := &httptrace.ClientTrace{GotConn: func(i httptrace.GotConnInfo) { reused = i.Reused }}
		got, err := transport.RoundTrip(r.WithContext(httptrace.WithClientTrace(ctx(t), trace)))
		if err != nil {
			t.Fatalf("%q: %v", header, err)
		}
		defer got.Body.Close()
		text, _ := io.ReadAll(got.Body)
		if err := json.Unmarshal(text, &response); err != nil {
			t.Fatalf("%q: %s", header, text)
		}
		want(t, "content type", got.Header.Get("Content-Type"), "application/json")
		return got.StatusCode, response, reused
	}
	for i, header := range []string{"", "none", "Bearer abc.1", "abc.1", "Basic cm9vdDpyb290", "Bearer ", "Bearer a b c"} {
		status, response, reused := send(header, fmt.Sprintf(`{"key":"%s"}`, key))
		t.Logf("%q: %d", header, status)
		want(t, "status", status, 200)
		want(t, "count", response["count"].(string), "1")
		want(t, "the connection stays", reused, i > 0)
		status, response, reused = send(header, `{}`)
		want(t, "status of an error", status, 400)
		want(t, "code", response["code"].(float64), float64(3))
		want(t, "message", response["message"].(string), "etcdserver: key is not provided")
		want(t, "the connection stays after an error", reused, true)
	}
}

// Responses above 4 MiB pass through the gateway and gRPC when the request size limit is raised.
func TestLargeResponses(t *testing.T) {
	t.Parallel()
	m := startMember(t, "--max-request-bytes", "10485760")
	c := m.newClient()
	value := bytes.Repeat([]byte("0123456789abcdef"), 1<<16)
	for i := 0; i < 5; i++ {
		mustPut(t, c, fmt.Sprint("big", i), string(value))
	}
	mustPut(t, c, "one", strings.Repeat("x", 8<<20))
	r := mustGet(t, c, "big", clientv3.WithPrefix())
	want(t, "keys by gRPC", len(r.Kvs), 5)
	for _, kv := range r.Kvs {
		want(t, "same bytes by gRPC", bytes.Equal(kv.Value, value), true)
	}
	b64 := base64.StdEncoding.EncodeToString
	response := m.postJSON("/v3/kv/range", fmt.Sprintf(`{"key":"%s","range_end":"%s"}`, b64([]byte("big")), b64([]byte("bih"))))
	kvs := response["kvs"].([]any)
	want(t, "keys by JSON", len(kvs), 5)
	for i, kv := range kvs {
		kv := kv.(map[string]any)
		want(t, "key", kv["key"].(string), b64([]byte(fmt.Sprint("big", i))))
		want(t, "same bytes by JSON", kv["value"].(string) == b64(value), true)
		want(t, "revisions are strings", kv["mod_revision"].(string), fmt.Sprint(i+2))
		_, there := kv["lease"]
		want(t, "a zero lease is left out", there, false)
	}
	want(t, "count", response["count"].(string), "5")
	_, there := response["more"]
	want(t, "false is left out", there, false)
	m.postJSON("/v3/kv/put", fmt.Sprintf(`{"key":"%s","value":"%s"}`, b64([]byte("json")), b64(bytes.Repeat([]byte("y"), 6<<20))))
	want(t, "a large put by JSON", len(mustGet(t, c, "json").Kvs[0].Value), 6<<20)
	_, err := c.Put(ctx(t), "k", strings.Repeat("x", 10485760))
	if err == nil || err.Error() != "etcdserver: request is too large" {
		t.Fatalf("a request above the limit: %v", err)
	}
	watch, err := http.Post("http://"+m.ClientAddr()+"/v3/watch", "application/json",
		strings.NewReader(fmt.Sprintf(`{"create_request":{"key":"%s","range_end":"%s","start_revision":"2"}}`,
			b64([]byte("big")), b64([]byte("bih")))))
	must(t, err)
	defer watch.Body.Close()
	d := json.NewDecoder(watch.Body)
	seen := 0
	for first := true; seen < 5; first = false {
		var message map[string]map[string]any
		if err := d.Decode(&message); err != nil {
			t.Fatal(err)
		}
		result := message["result"]
		if first {
			want(t, "created", fmt.Sprint(result["created"]), "true")
		}
		_, there := result["watch_id"]
		want(t, "watch_id 0 is left out", there, false)
		events, _ := result["events"].([]any)
		for _, e := range events {
			_, there := e.(map[string]any)["type"]
			want(t, "PUT is 0 and left out", there, false)
			seen++
		}
	}
}
