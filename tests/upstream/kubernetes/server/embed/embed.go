// Package embed takes the place of etcd's package of the same name, so that Kubernetes' tests run unchanged against a
// server binary. It has only the names that those tests use. A test that sets another option therefore does not
// compile, rather than running without that option.
//
// STORAGE_TEST_SERVER names the binary, which can be Mainstay or etcd. STORAGE_TEST_FLAGS adds flags to every server.
package embed

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.uber.org/zap"

	"mainstay/tests/harness"
)

// Config describes a cluster of one member.
type Config struct {
	Dir                         string
	UnsafeNoFsync               bool
	QuotaBackendBytes           int64
	WatchProgressNotifyInterval time.Duration
	ClientTLSInfo               transport.TLSInfo
	ZapLoggerBuilder            *zap.Logger // The server logs to a file in Dir instead.

	// The harness chooses the name and the ports. The URLs use TLS if ClientTLSInfo is set.
	Name, InitialCluster                  string
	ListenClientUrls, AdvertiseClientUrls []url.URL
	ListenPeerUrls, AdvertisePeerUrls     []url.URL
}

func NewConfig() *Config                              { return &Config{} }
func NewZapLoggerBuilder(log *zap.Logger) *zap.Logger { return log }
func (*Config) InitialClusterFromName(string) string  { return "" }

// flags returns the server's flags for the options in c.
func (c *Config) flags() []string {
	flags := []string{fmt.Sprint("--unsafe-no-fsync=", c.UnsafeNoFsync)}
	if c.QuotaBackendBytes != 0 {
		flags = append(flags, fmt.Sprint("--quota-backend-bytes=", c.QuotaBackendBytes))
	}
	if c.WatchProgressNotifyInterval != 0 {
		flags = append(flags, fmt.Sprint("--watch-progress-notify-interval=", c.WatchProgressNotifyInterval))
	}
	if files := c.ClientTLSInfo; !files.Empty() {
		flags = append(flags, "--cert-file", files.CertFile, "--key-file", files.KeyFile, "--trusted-ca-file", files.TrustedCAFile)
	}
	return append(flags, strings.Fields(os.Getenv("STORAGE_TEST_FLAGS"))...)
}

// Etcd is a server that has started.
type Etcd struct{ Server *Server }

// Server is the server's process.
type Server struct{ member *harness.Member }

// StartEtcd starts the binary and returns once it serves clients.
func StartEtcd(c *Config) (*Etcd, error) {
	binary := os.Getenv("STORAGE_TEST_SERVER")
	if binary == "" {
		return nil, errors.New("STORAGE_TEST_SERVER is not set; run these tests with tools/dev storage_tests")
	}
	member, err := harness.NewMember(binary, c.Dir, "member")
	if err != nil {
		return nil, err
	}
	member.Flags = c.flags()
	if files := c.ClientTLSInfo; !files.Empty() {
		certificate, err := tls.LoadX509KeyPair(files.CertFile, files.KeyFile)
		if err != nil {
			return nil, err
		}
		member.Scheme, member.Certificates = "https", []tls.Certificate{certificate}
		member.Flags = append(member.Flags, "--peer-auto-tls")
	}
	if err := harness.Start(time.Minute, member); err != nil {
		return nil, err
	}
	return &Etcd{&Server{member}}, nil
}

// Close kills the server. It panics if the server has already exited, because a crash must fail the test.
func (e *Etcd) Close() {
	if !e.Server.member.Running() {
		panic("the server exited during the test:\n" + e.Server.member.Log())
	}
	e.Server.Stop()
}

// Err returns a closed channel. Close reports the failures.
func (*Etcd) Err() <-chan error { return closed[error]() }

// ReadyNotify returns a closed channel, because StartEtcd has already waited.
func (*Server) ReadyNotify() <-chan struct{} { return closed[struct{}]() }

func (s *Server) Stop()                { s.member.Kill() }
func (s *Server) Cluster() *Server     { return s }
func (s *Server) ClientURLs() []string { return []string{s.member.ClientURL()} }

func closed[T any]() <-chan T {
	channel := make(chan T)
	close(channel)
	return channel
}
