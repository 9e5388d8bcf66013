package frames

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"net"
	"os"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/protobuf/proto"
)

const (
	prefixBytes   = 5     // A gRPC message begins with a compression flag and its length.
	frameBytesMax = 16384 // The default limit of HTTP/2.
	wideWindow    = 1 << 28
)

// connection is an HTTP/2 client that sends exactly the frames that a case asks for.
type connection struct {
	*probe
	*http2.Framer
	streams map[uint32]*stream
	nextID  uint32
	pongs   int
	closed  bool
}

// stream is one call. It adds the frames that it receives to the transcript, unless it is muted.
type stream struct {
	*connection
	id                   uint32
	muted, ended, isJSON bool
	pending              []byte // The beginning of a message.
	frames               int    // The number of frames that carried `pending`.
	messages             int
}

// startHTTP2 sends the client's preface. The flow-control windows are wide enough for every response.
func (p *probe) startHTTP2(socket net.Conn) *connection {
	c := &connection{probe: p, Framer: http2.NewFramer(socket, socket), streams: map[uint32]*stream{}, nextID: 1}
	c.AllowIllegalWrites = true
	c.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	_, err := socket.Write([]byte(http2.ClientPreface))
	p.must(errors.Join(err, c.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: wideWindow}),
		c.WriteWindowUpdate(0, wideWindow)))
	return c
}

// call opens a gRPC call. `fields` holds pairs of names and values, which replace or extend the usual ones.
// A field with an empty value is left out.
func (c *connection) call(path string, fields ...string) *stream {
	s := &stream{connection: c, id: c.nextID}
	c.streams[s.id] = s
	c.nextID += 2
	return s.headers(false, requestFields(path, fields...)...)
}

func requestFields(path string, extra ...string) []string {
	fields := []string{":method", "POST", ":scheme", "http", ":path", path, ":authority", "127.0.0.1",
		"content-type", "application/grpc", "te", "trailers"}
	for pair := range slices.Chunk(extra, 2) {
		if at := slices.Index(fields, pair[0]); at >= 0 {
			fields[at+1] = pair[1]
		} else {
			fields = append(fields, pair...)
		}
	}
	return fields
}

// The methods that send frames ignore errors. If the server has closed the connection, the next read records that.

func (s *stream) headers(end bool, fields ...string) *stream {
	var block bytes.Buffer
	for pair := range slices.Chunk(fields, 2) {
		if pair[1] != "" {
			_ = hpack.NewEncoder(&block).WriteField(hpack.HeaderField{Name: pair[0], Value: pair[1], Sensitive: true})
		}
	}
	_ = s.WriteHeaders(http2.HeadersFrameParam{StreamID: s.id, BlockFragment: block.Bytes(), EndHeaders: true, EndStream: end})
	return s
}

func (s *stream) data(end bool, body []byte) *stream {
	_ = s.WriteData(s.id, end, body)
	return s
}

func (s *stream) send(requests ...proto.Message) *stream { return s.data(false, s.encode(requests...)) }
func (s *stream) last(requests ...proto.Message) *stream { return s.data(true, s.encode(requests...)) }

func (s *stream) reset() *stream {
	_ = s.WriteRSTStream(s.id, http2.ErrCodeCancel)
	return s
}

func (s *stream) widen(bytes uint32) *stream {
	_ = s.WriteWindowUpdate(s.id, bytes)
	return s
}

// mute leaves the stream out of the transcript. It is for streams whose response depends on a race.
func (s *stream) mute() *stream {
	s.muted = true
	return s
}

func (p *probe) encode(messages ...proto.Message) (body []byte) {
	for _, message := range messages {
		encoded, err := proto.Marshal(message)
		p.must(err)
		body = append(binary.BigEndian.AppendUint32(append(body, 0), uint32(len(encoded))), encoded...)
	}
	return body
}

// await reads until the stream has received `messages` messages in total, or has ended.
func (s *stream) await(messages int) *stream {
	s.readUntil(func() bool { return s.ended || s.messages >= messages })
	return s
}

func (s *stream) awaitEnd() *stream { return s.await(math.MaxInt) }

// settle reads the reactions to all frames so far. It makes another call, which also shows that the connection works.
func (c *connection) settle() {
	c.call(rangePath).mute().last(&pb.RangeRequest{Key: []byte("absent")}).awaitEnd()
	before := c.pongs
	_ = c.WritePing(false, [8]byte{})
	c.readUntil(func() bool { return c.pongs > before })
}

func (c *connection) readUntil(done func() bool) {
	for !c.closed && !done() {
		frame, err := c.ReadFrame()
		if errors.Is(err, os.ErrDeadlineExceeded) {
			c.must(err)
		}
		switch frame := frame.(type) {
		case nil, *http2.GoAwayFrame:
			c.closed = true
			c.record("the connection ends")
		case *http2.SettingsFrame:
			if !frame.IsAck() {
				_ = c.WriteSettingsAck()
			}
		case *http2.PingFrame:
			if frame.IsAck() {
				c.pongs++
			} else {
				_ = c.WritePing(true, frame.Data)
			}
		default:
			if s := c.streams[frame.Header().StreamID]; s != nil {
				s.receive(frame)
			}
		}
	}
}

func (s *stream) note(lines ...string) {
	if !s.muted {
		s.record(lines...)
	}
}

func (s *stream) receive(frame http2.Frame) {
	switch frame := frame.(type) {
	case *http2.MetaHeadersFrame:
		var fields []string
		for _, field := range frame.Fields {
			fields = append(fields, field.Name+": "+field.Value)
		}
		if s.isJSON {
			fields = stableFields(fields)
		}
		s.note("HEADERS")
		s.note(fields...)
	case *http2.DataFrame:
		if s.isJSON {
			s.messages += bytes.Count(frame.Data(), []byte("\n"))
			s.note(describeJSON("DATA", frame.Data())...)
		} else {
			s.receiveMessages(frame.Data())
		}
	case *http2.RSTStreamFrame:
		s.ended = true
		s.note("RST_STREAM " + frame.ErrCode.String())
	}
	if last, ok := frame.(interface{ StreamEnded() bool }); ok && last.StreamEnded() {
		s.ended = true
		s.note("END_STREAM")
	}
}

func (s *stream) receiveMessages(data []byte) {
	if len(data) == 0 {
		s.note("an empty DATA frame")
	}
	s.pending = append(s.pending, data...)
	s.frames++
	for len(s.pending) >= prefixBytes {
		size := prefixBytes + int(binary.BigEndian.Uint32(s.pending[1:]))
		if len(s.pending) < size {
			return
		}
		line := []string{"message"}
		if s.pending[0] != 0 {
			line = append(line, "compressed")
		}
		if s.frames > 1 && size <= frameBytesMax {
			line = append(line, "split although it fits into one frame")
		}
		if len(s.pending) > size {
			line = append(line, "followed by another one in its frame")
		}
		s.note(strings.Join(line, ", "))
		s.pending, s.frames = s.pending[size:], 0
		s.messages++
	}
}
