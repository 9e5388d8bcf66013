package sockets

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// All connections of a wave together send at most this much, which is three times the limit.
	waveBytesMax = 3 * memoryLimit
	// A connection stops sending once the member has taken nothing from it for this long.
	stallTime = time.Second
	// A wave stops connecting and sending after this long.
	waveTime = 20 * time.Second
	// A starved host could not finish more handshakes at once before the member gives up on them.
	connectsAtOnce = 32
)

// wave is a number of connections that all do the same.
type wave struct {
	address     string
	connections int
	sources     int  // How many IP addresses it uses. With 0, it shares that of the honest clients.
	stranger    bool // True if it never finishes a TLS handshake.
	together    bool // True if no connection sends its payload before all have connected.
	reads       bool // True if it reads the responses.

	handshake *handshake // Nil if the payload goes directly to the socket.
	payload   []byte
	// If set, this replaces the payload with TLS records that crypto/tls cannot send.
	records func(*recordWriter) []byte
	tail    []byte // It goes directly to the socket, after the payload.

	connected, sent atomic.Int64
	mu              sync.Mutex
	open            []net.Conn
}

// newWave generates a wave against one of the member's ports.
func newWave(d *dice, m *target) *wave {
	port := pick(d, "| port", "client", "client", "http", "http", "peer", "metrics")
	w := &wave{address: m.addresses[port]}
	w.connections = pick(d, "connections", 20, 200, 1100, 1100, 1100, 3000)
	w.sources = pick(d, "sources", 0, 1, 200)
	w.together, w.reads = d.oneIn(2, "together"), d.oneIn(5, "reads")
	bytesMax := min(waveBytesMax/w.connections, 16<<20)

	layers := []string{"http1", "http1", "http2", "http2"}
	if port == "client" || port == "http" {
		layers = append(layers, "http2", "websocket", "websocket")
	}
	if m.transport != "plain" {
		layers = append(layers, "hello", "hello", "hello", "records")
	}
	if m.transport == "mutual-tls" {
		layers = append(layers, "chain", "chain", "chain", "chain")
	}
	layer := pick(d, "layer", layers...)
	if layer == "hello" {
		w.payload, w.stranger = clientHello(d, bytesMax), true
		return w
	}
	if m.transport != "plain" {
		w.handshake = newHandshake(d, m, layer)
		w.stranger = w.handshake.fails
		if d.oneIn(3, "incomplete-record") {
			w.tail = incompleteRecord(d)
		}
	}
	switch layer {
	case "records":
		w.records = laterRecords(d, bytesMax)
	case "http1":
		w.payload = http1Payload(d, newRequest(d, m, port, bytesMax), bytesMax)
	case "http2":
		w.payload = http2Payload(d, newRequest(d, m, port, bytesMax), port, bytesMax)
	case "websocket":
		w.payload = webSocketPayload(d, newRequest(d, m, port, bytesMax), bytesMax)
	case "chain":
		w.payload = []byte("GET /version HTTP/1.1\r\nHost: m\r\n\r\n")
	}
	return w
}

// send opens the connections, and returns when each has sent all that it can. Errors are expected,
// because the member may refuse or close any of them.
func (w *wave) send(connections int) {
	w.connected.Store(0)
	w.sent.Store(0)
	deadline := time.Now().Add(waveTime)
	if w.handshake != nil && w.handshake.resumes {
		w.fetchTicket(deadline)
	}
	var connecting, sending sync.WaitGroup
	connecting.Add(connections)
	turns := make(chan struct{}, connectsAtOnce)
	for i := range connections {
		turns <- struct{}{}
		sending.Go(func() {
			socket, stream, secrets := w.connect(i, deadline)
			<-turns
			connecting.Done()
			if stream == nil {
				return
			}
			if w.together {
				connecting.Wait()
			}
			if w.reads {
				go io.Copy(io.Discard, struct{ io.Reader }{socket.Conn})
			}
			end := time.Now().Add(waveTime)
			if w.records != nil {
				write(socket, w.records(newRecordWriter(stream.(*tls.Conn), secrets)), end)
			}
			if write(stream, w.payload, end) {
				write(socket, w.tail, end)
			}
		})
	}
	sending.Wait()
}

// connect returns a new socket, and the stream that carries the payload. The stream is nil if the
// connection or its handshake has failed. `secrets` is the key log of the handshake.
func (w *wave) connect(i int, deadline time.Time) (s *socket, stream net.Conn, secrets string) {
	source := net.IPv4(127, 0, 0, 1)
	if w.sources > 0 {
		source = net.IPv4(127, 0, 1, byte(1+i%w.sources))
	}
	dialer := net.Dialer{Deadline: deadline, LocalAddr: &net.TCPAddr{IP: source}, Control: prepareSocket}
	conn, err := dialer.Dial("tcp", w.address)
	if errors.Is(err, syscall.EMFILE) {
		panic("the search needs 10,000 file descriptors; raise `ulimit -n`")
	}
	if err != nil {
		return nil, nil, ""
	}
	w.connected.Add(1)
	w.mu.Lock()
	w.open = append(w.open, conn)
	w.mu.Unlock()
	s = &socket{Conn: conn, sent: &w.sent}
	if w.handshake == nil {
		return s, s, ""
	}
	check(conn.SetDeadline(deadline))
	defer conn.SetDeadline(time.Time{})
	stream, secrets = w.handshake.run(s)
	return s, stream, secrets
}

// fetchTicket makes one connection whose session the others can resume.
func (w *wave) fetchTicket(deadline time.Time) {
	if _, stream, _ := w.connect(0, deadline); stream != nil {
		// The ticket arrives before the response, or before the error for this invalid request.
		check(stream.SetDeadline(deadline))
		_, _ = io.WriteString(stream, "GET /version HTTP/1.1\r\nHost: m\r\n\r\n")
		_, _ = stream.Read(make([]byte, 1))
	}
}

// prepareSocket keeps the kernel's buffers small, so that unread responses soon stay in the member.
// It also keeps the search from using up the ports that other tests need.
func prepareSocket(_, _ string, raw syscall.RawConn) (err error) {
	const bindAddressNoPort = 24 // IP_BIND_ADDRESS_NO_PORT
	controlErr := raw.Control(func(descriptor uintptr) {
		fd := int(descriptor)
		err = errors.Join(
			syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_RCVBUF, 8<<10),
			syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_SNDBUF, 64<<10),
			syscall.SetsockoptInt(fd, syscall.IPPROTO_IP, bindAddressNoPort, 1),
			syscall.SetsockoptLinger(fd, syscall.SOL_SOCKET, syscall.SO_LINGER, &syscall.Linger{Onoff: 1}))
	})
	check(errors.Join(controlErr, err))
	return nil
}

// write returns true if it has sent all of `data`.
func write(to net.Conn, data []byte, end time.Time) bool {
	for len(data) > 0 && time.Now().Before(end) {
		check(to.SetWriteDeadline(time.Now().Add(stallTime)))
		n, err := to.Write(data[:min(len(data), 64<<10)])
		if err != nil {
			return false
		}
		data = data[n:]
	}
	return len(data) == 0
}

func (w *wave) close() {
	for _, conn := range w.open {
		conn.Close()
	}
	w.open = nil
}

// socket counts the bytes that it sends.
type socket struct {
	net.Conn
	sent   *atomic.Int64
	writes int
	// If set, the socket sends only cut(n) bytes of the second write, and then fails.
	cut func(n int) int
}

func (s *socket) Write(data []byte) (int, error) {
	s.writes++
	// crypto/tls sends each flight of a handshake in one write.
	cuts := s.cut != nil && s.writes >= 2
	if cuts && s.writes == 2 {
		data = data[:s.cut(len(data))]
	} else if cuts {
		data = nil
	}
	n, err := s.Conn.Write(data)
	s.sent.Add(int64(n))
	if cuts {
		return n, io.ErrShortWrite
	}
	return n, err
}

// Close does nothing, so that crypto/tls cannot end a connection that the wave wants to hold.
func (s *socket) Close() error { return nil }
