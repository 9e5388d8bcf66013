// This file checks the promise to clients: each member takes writes, and its reads show every acknowledged write.

package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

const (
	password       = "secret"
	requestTimeout = 5 * time.Second
)

var errLostWrite = errors.New("a linearizable read lacks an acknowledged write")

// An endpoint is one way to reach a member.
type endpoint struct {
	from             host
	network, address string
	secure           bool
	listenURL        string // What the member needs in --listen-client-urls beside its advertised URLs, if anything.
}

func (s setup) endpoint(m *member, port int) endpoint {
	e := endpoint{from: localHost, network: "tcp", address: net.JoinHostPort(m.Host, fmt.Sprint(port)), secure: s.hasTLS("client")}
	if s.is("address", "unix") {
		e.network = "unix"
	}
	return e
}

// localEndpoint returns the member's endpoint for clients on its own host, or nil.
func (s setup) localEndpoint(m *member) *endpoint {
	e := &endpoint{from: m.host, network: "tcp", secure: s.hasTLS("client")}
	scheme, port := "http", m.ClientPort
	switch s["client-urls"] {
	case "loopback":
	case "plain-loopback":
		e.secure, port = false, port+secondPortOffset
	case "socket":
		e.network, e.address, scheme = "unix", fmt.Sprintf("%s/%s.sock", workDir, m), "unix"
	default:
		return nil
	}
	if e.network == "tcp" {
		e.address = fmt.Sprint("127.0.0.1:", port)
	}
	if e.secure {
		scheme += "s"
	}
	listensAlready := s.is("client-urls", "loopback") && (s.is("listen", "any-ipv4", "any-ipv6") || s.is("address", "loopback", "localhost"))
	if !listensAlready {
		e.listenURL = scheme + "://" + e.address
	}
	return e
}

func (s setup) endpoints(m *member) (all []endpoint) {
	for _, port := range s.ports("client", m.ClientPort) {
		all = append(all, s.endpoint(m, port))
	}
	if local := s.localEndpoint(m); local != nil {
		all = append(all, *local)
	}
	return all
}

// tlsConfig returns the settings of a client that starts now, or nil if the endpoint has no TLS.
func (c *cluster) tlsConfig(m *member, e endpoint) *tls.Config {
	if !e.secure {
		return nil
	}
	if c.pki == nil {
		return &tls.Config{InsecureSkipVerify: true}
	}
	config := c.pki.clientConfig()
	config.ServerName = m.Host
	return config
}

// A client uses one endpoint of one member.
type client struct {
	*clientv3.Client
	name string
}

func (c *cluster) connect(m *member, e endpoint) (*client, error) {
	dial := func(ctx context.Context, _ string) (net.Conn, error) { return e.from.dial(ctx, e.network, e.address) }
	config := clientv3.Config{Endpoints: []string{net.JoinHostPort(m.Host, "1")}, TLS: c.tlsConfig(m, e), Logger: zap.NewNop(),
		DialTimeout: requestTimeout, MaxUnaryRetries: 2,
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial), grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1, MaxDelay: time.Second},
			MinConnectTimeout: patience})}}
	if c.authEnabled && !c.is("auth", "certificate") {
		config.Username, config.Password = "root", password
	}
	connected, err := clientv3.New(config)
	if err != nil {
		return nil, fmt.Errorf("%s at %s: %w", m, e.address, err)
	}
	return &client{connected, fmt.Sprintf("%s at %s", m, e.address)}, nil
}

// connectAll opens a connection to each endpoint of the member.
func (c *cluster) connectAll(m *member) (clients []*client, err error) {
	for _, e := range c.endpoints(m) {
		one, err := c.connect(m, e)
		if err != nil {
			closeAll(clients)
			return nil, err
		}
		clients = append(clients, one)
	}
	return clients, nil
}

func closeAll(clients []*client) {
	for _, one := range clients {
		_ = one.Close() // The error says only that the client was canceled.
	}
}

// call runs one request with a deadline.
func call[T any](request func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	return request(ctx)
}

// probe checks that each client reads the latest acknowledged write, and writes a new key through it.
func (c *cluster) probe(clients []*client) error {
	for _, one := range clients {
		if err := c.read(one, max(0, len(c.acknowledged)-1)); err != nil {
			return err
		}
		c.writes++
		key := fmt.Sprintf("key%06d", c.writes)
		if _, err := call(func(ctx context.Context) (*clientv3.PutResponse, error) { return one.Put(ctx, key, key) }); err != nil {
			return fmt.Errorf("a write through %s: %w", one.name, err)
		}
		c.acknowledged = append(c.acknowledged, key)
	}
	return nil
}

// read checks that a linearizable read returns the acknowledged writes from the index `first` on.
func (c *cluster) read(one *client, first int) error {
	expected, start := c.acknowledged[first:], "key"
	if first > 0 {
		start = expected[0]
	}
	response, err := call(func(ctx context.Context) (*clientv3.GetResponse, error) {
		return one.Get(ctx, start, clientv3.WithFromKey())
	})
	if err != nil {
		return fmt.Errorf("a read through %s: %w", one.name, err)
	}
	found := map[string]string{}
	for _, kv := range response.Kvs {
		found[string(kv.Key)] = string(kv.Value)
	}
	for _, key := range expected {
		if found[key] != key {
			return fmt.Errorf("%w: %s through %s", errLostWrite, key, one.name)
		}
	}
	return nil
}

// page requests a page from the port on which the member serves /health and /metrics.
func (c *cluster) page(m *member, path string) (string, error) {
	e := c.endpoint(m, m.ClientPort)
	switch c.setup["http"] {
	case "split":
		e = c.endpoint(m, m.ClientPort+httpPortOffset)
	case "metrics":
		e = endpoint{from: m.host, network: "tcp", address: fmt.Sprint("127.0.0.1:", m.ClientPort+metricsPortOffset)}
	}
	scheme := "http"
	if e.secure {
		scheme = "https"
	}
	web := http.Client{Timeout: patience, Transport: &http.Transport{
		DisableKeepAlives: true, DisableCompression: true, TLSClientConfig: c.tlsConfig(m, e),
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return e.from.dial(ctx, e.network, e.address)
		}}}
	response, err := web.Get(scheme + "://" + net.JoinHostPort(m.Host, "1") + path)
	if err != nil {
		return "", fmt.Errorf("%s of %s: %w", path, m, err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		return "", errors.Join(fmt.Errorf("%s of %s: %s: %s", path, m, response.Status, body), err)
	}
	return string(body), nil
}

var comparisonsMetric = regexp.MustCompile(`(?m)^mainstay_state_hash_comparisons_total (\d+)`)

// comparisons returns how often a Mainstay member has compared its state with that of the others.
func (c *cluster) comparisons(m *member) (int, error) {
	metrics, err := c.page(m, "/metrics")
	if err != nil {
		return 0, err
	}
	found := comparisonsMetric.FindStringSubmatch(metrics)
	if found == nil {
		return 0, fmt.Errorf("the metrics of %s lack %s", m, comparisonsMetric)
	}
	return strconv.Atoi(found[1])
}

// memberList describes the cluster as the member sees it. It leaves out the IDs of added members, which are random.
func (c *cluster) memberList(m *member) ([]string, error) {
	list, err := call(func(ctx context.Context) (*clientv3.MemberListResponse, error) { return m.kept[0].MemberList(ctx) })
	if err != nil {
		return nil, fmt.Errorf("the member list of %s: %w", m, err)
	}
	lines := []string{fmt.Sprintf("cluster %x", list.Header.ClusterId)}
	for _, one := range list.Members {
		lines = append(lines, c.describe(one))
	}
	slices.Sort(lines)
	return lines, nil
}

func (c *cluster) describe(m *pb.Member) string {
	id := fmt.Sprintf("%x", m.ID)
	if c.added[m.ID] {
		id = "added"
	}
	return fmt.Sprintf("%s %s %q %q learner=%t", m.Name, id, m.PeerURLs, m.ClientURLs, m.IsLearner)
}
