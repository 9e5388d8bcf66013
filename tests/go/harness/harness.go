// Package harness starts real members for the Go tests. A member can run Mainstay or etcd, because both accept the
// same flags. See tests/harness/README.md.
package harness

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Member is one server process. A caller may change the exported fields while the member is not running.
// A Member is not safe for concurrent starts and stops.
type Member struct {
	Name, Binary         string
	DataDir, LogPath     string
	Scheme, Host         string // The scheme and host of both the client URL and the peer URL.
	ClientPort, PeerPort int
	// Entries of the form name=URL. An empty list means a single-member cluster.
	InitialCluster []string
	Joins          bool              // If true, the member starts with --initial-cluster-state=existing.
	Flags          []string          // These flags come last, so they override the generated ones.
	Env            []string          // Variables to add to the environment, as NAME=VALUE.
	CommandPrefix  []string          // A command that execs the server, such as "setsid".
	Certificates   []tls.Certificate // The client certificates that Get presents.
	// If set, Launch starts the process through OnHost, which runs a job on a thread in the member's network namespace.
	OnHost func(job func() error) error

	cmd     *exec.Cmd
	exited  chan struct{} // Closed when the process has exited.
	exitErr error
	paused  bool
}

// NewMember reserves loopback ports and creates an empty file in dir for the server's output. It
// does not start the member.
func NewMember(binary, dir, name string) (*Member, error) {
	m := &Member{Name: name, Binary: binary, DataDir: filepath.Join(dir, name), LogPath: filepath.Join(dir, name+".log"),
		Scheme: "http", Host: "127.0.0.1"}
	var clientErr, peerErr error
	m.ClientPort, clientErr = ReservePort()
	m.PeerPort, peerErr = ReservePort()
	return m, errors.Join(clientErr, peerErr, os.WriteFile(m.LogPath, nil, 0o600))
}

// ReservePort returns a free loopback port and reserves it until this program exits. It keeps a
// socket bound to the port without listening, so the kernel gives the port to no other test. A
// server that sets SO_REUSEADDR can still listen on the port.
func ReservePort() (int, error) {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	if err := syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
		return 0, err
	}
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		return 0, err
	}
	address, err := syscall.Getsockname(fd)
	if err != nil {
		return 0, err
	}
	return address.(*syscall.SockaddrInet4).Port, nil
}

// FormCluster makes the members the initial members of one cluster. Call it after their URLs are final.
func FormCluster(members ...*Member) {
	var entries []string
	for _, m := range members {
		entries = append(entries, m.ClusterEntry())
	}
	for _, m := range members {
		m.InitialCluster = entries
	}
}

// Start launches the members, and then waits up to `limit` for each to be ready. If that fails, it kills them all.
func Start(limit time.Duration, members ...*Member) (err error) {
	defer func() {
		if err != nil {
			for _, m := range members {
				m.Kill()
			}
		}
	}()
	for _, m := range members {
		if err := m.Launch(); err != nil {
			return err
		}
	}
	for _, m := range members {
		if err := m.WaitReady(limit); err != nil {
			return err
		}
	}
	return nil
}

func (m *Member) ClientAddr() string { return fmt.Sprintf("%s:%d", m.Host, m.ClientPort) }
func (m *Member) PeerAddr() string   { return fmt.Sprintf("%s:%d", m.Host, m.PeerPort) }
func (m *Member) ClientURL() string  { return m.Scheme + "://" + m.ClientAddr() }
func (m *Member) PeerURL() string    { return m.Scheme + "://" + m.PeerAddr() }

// ClusterEntry returns the member's entry in --initial-cluster.
func (m *Member) ClusterEntry() string { return m.Name + "=" + m.PeerURL() }

// Launch starts the process without waiting for it. The output is appended to the log.
// The kernel kills the process when this program exits.
func (m *Member) Launch() error {
	initial, state := strings.Join(m.InitialCluster, ","), "new"
	if initial == "" {
		initial = m.ClusterEntry()
	}
	if m.Joins {
		state = "existing"
	}
	generated := []string{"--name", m.Name, "--data-dir", m.DataDir,
		"--listen-client-urls", m.ClientURL(), "--advertise-client-urls", m.ClientURL(),
		"--listen-peer-urls", m.PeerURL(), "--initial-advertise-peer-urls", m.PeerURL(),
		"--initial-cluster", initial, "--initial-cluster-state", state}
	return m.LaunchWith(append(generated, m.Flags...))
}

// LaunchWith is like Launch, but passes only the given flags.
func (m *Member) LaunchWith(flags []string) error {
	args := slices.Concat(m.CommandPrefix, []string{m.Binary}, flags)
	log, err := os.OpenFile(m.LogPath, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd, exited := exec.Command(args[0], args[1:]...), make(chan struct{})
	cmd.Env = append(os.Environ(), m.Env...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if m.OnHost != nil {
		err = m.OnHost(cmd.Start)
	} else {
		err = cmd.Start()
	}
	if err != nil {
		return err
	}
	m.cmd, m.exited = cmd, exited
	go func() {
		m.exitErr = cmd.Wait()
		close(exited)
	}()
	return nil
}

// WaitReady waits until /readyz succeeds. It returns an error if the process exits or the wait
// exceeds `limit`.
func (m *Member) WaitReady(limit time.Duration) error {
	for deadline := time.Now().Add(limit); time.Now().Before(deadline); {
		if status, _ := m.Get("/readyz"); status == http.StatusOK {
			return nil
		}
		select {
		case <-m.exited:
			return fmt.Errorf("%s exited during startup: %v\n%s", m.Name, m.exitErr, m.logTail())
		case <-time.After(5 * time.Millisecond):
		}
	}
	return fmt.Errorf("%s is not ready after %v\n%s", m.Name, limit, m.logTail())
}

// Running reports whether the process has been launched and has not exited. A paused process counts as running.
func (m *Member) Running() bool {
	select {
	case <-m.exited:
		return false
	default:
		return m.cmd != nil
	}
}

func (m *Member) PID() int     { return m.cmd.Process.Pid }
func (m *Member) Paused() bool { return m.paused }

// Pause freezes the process with SIGSTOP.
func (m *Member) Pause() {
	m.paused = true
	_ = m.cmd.Process.Signal(syscall.SIGSTOP)
}

// Resume continues the process if it is paused.
func (m *Member) Resume() {
	if m.paused {
		m.paused = false
		_ = m.cmd.Process.Signal(syscall.SIGCONT)
	}
}

// Stop sends the signal and waits for the process to exit. If that takes longer than `limit`, Stop
// kills the process and returns an error. Stop does nothing if the member is not running.
func (m *Member) Stop(signal syscall.Signal, limit time.Duration) error {
	if !m.Running() {
		return nil
	}
	m.Resume()
	_ = m.cmd.Process.Signal(signal)
	select {
	case <-m.exited:
		return nil
	case <-time.After(limit):
		m.Kill()
		return fmt.Errorf("%s did not exit within %v of the signal %q", m.Name, limit, signal)
	}
}

// Kill sends SIGKILL and waits for the process to exit. It does nothing if the member is not running.
func (m *Member) Kill() {
	if m.Running() {
		_ = m.cmd.Process.Kill()
		<-m.exited
	}
	m.paused = false
}

// WaitExit waits for the process to exit by itself. It returns an error if that takes longer than
// `limit`, or if the exit status is not 0.
func (m *Member) WaitExit(limit time.Duration) error {
	select {
	case <-m.exited:
		return m.exitErr
	case <-time.After(limit):
		return fmt.Errorf("still running after %v", limit)
	}
}

// Log returns the output of all runs of the member.
func (m *Member) Log() string {
	text, err := os.ReadFile(m.LogPath)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

func (m *Member) logTail() string {
	log := m.Log()
	return log[max(0, len(log)-4000):]
}

// Get requests a page from the client port and returns the HTTP status and the body.
// If the request fails, it returns status 0 and the error text. It does not verify the server's certificate.
func (m *Member) Get(path string) (int, string) {
	client := http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DisableKeepAlives: true,
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true, Certificates: m.Certificates}}}
	response, err := client.Get(m.ClientURL() + path)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return response.StatusCode, string(body)
}

// RunCtl runs etcdctl or mainstayctl against the member. A nonzero exit status is not an error.
func (m *Member) RunCtl(binary, input string, args ...string) (stdout, stderr string, status int, err error) {
	cmd := exec.Command(binary, append([]string{"--endpoints", m.ClientAddr()}, args...)...)
	var out, errOut strings.Builder
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(input), &out, &errOut
	var exit *exec.ExitError
	if err := cmd.Run(); err != nil && !errors.As(err, &exit) {
		return "", "", 0, err
	}
	return out.String(), errOut.String(), cmd.ProcessState.ExitCode(), nil
}

// Eventually calls try repeatedly until try returns nil. If that takes longer than `limit`,
// Eventually returns the last error.
func Eventually(limit time.Duration, try func() error) error {
	deadline := time.Now().Add(limit)
	for {
		err := try()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("not within %v: %w", limit, err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}
