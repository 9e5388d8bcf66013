package frames

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"net/textproto"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gorilla/websocket"
)

const untilEnd = math.MaxInt

type gatewayCall struct {
	name, path, body string
	responses        int // The number of responses after which the client leaves, or untilEnd.
}

// The keys in Base64 are "small", "large/1" and "taken".
var gatewayCalls = []gatewayCall{
	{"range", "/v3/kv/range", `{"key":"c21hbGw="}`, untilEnd},
	{"failed range", "/v3/kv/range", `{}`, untilEnd},
	{"watch", "/v3/watch", `{"create_request":{"key":"c21hbGw=","start_revision":1}}`, 2},
	{"large watch", "/v3/watch", `{"create_request":{"key":"bGFyZ2UvMQ==","start_revision":1}}`, 2},
	{"observe", "/v3/election/observe", `{"name":"dGFrZW4="}`, 1},
	{"keep-alive", "/v3/lease/keepalive", `{"ID":7}`, untilEnd},
	{"pipelined keep-alives", "/v3/lease/keepalive", strings.Repeat(`{"ID":7}`, 5), 5},
	{"no keep-alive", "/v3/lease/keepalive", ``, untilEnd},
	{"malformed observe", "/v3/election/observe", `{`, untilEnd},
}

// stableFields sorts HTTP header fields, whose order has no meaning, and removes the values that vary.
func stableFields(fields []string) []string {
	for i, field := range fields {
		if name, _, _ := strings.Cut(field, ": "); slices.Contains([]string{"date", "content-length"}, strings.ToLower(name)) {
			fields[i] = name
		}
	}
	slices.Sort(fields)
	return fields
}

// describeJSON describes one chunk, frame or WebSocket message. Some clients parse each of them as a JSON document.
func describeJSON(unit string, data []byte) []string {
	var document map[string]any
	switch {
	case len(data) == 0:
		return nil
	case string(data) == "\n":
		return []string{unit + " with only a newline"}
	case json.Unmarshal(data, &document) != nil:
		return []string{unit + " that is not one document"}
	}
	line := fmt.Sprint(unit, " with ", slices.Sorted(maps.Keys(document)))
	if bytes.HasSuffix(data, []byte("\n")) {
		line += " and a newline"
	}
	return []string{line}
}

func (call gatewayCall) overHTTP1(p *probe) {
	socket := p.dial(p.plainAddr)
	_, err := fmt.Fprintf(socket, "POST %s HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: %d\r\n\r\n%s", call.path, len(call.body), call.body)
	p.must(err)
	reader := textproto.NewReader(bufio.NewReader(socket))
	readLine := func() string {
		line, err := reader.ReadLine()
		p.must(err)
		return line
	}
	readFields := func() (fields []string) {
		for line := readLine(); line != ""; line = readLine() {
			fields = append(fields, line)
		}
		return fields
	}
	readBytes := func(length string, base int) []byte {
		size, err := strconv.ParseInt(length, base, 32)
		p.must(err)
		data := make([]byte, size)
		_, err = io.ReadFull(reader.R, data)
		p.must(err)
		return data
	}
	p.record(readLine())
	fields := readFields()
	p.record(stableFields(slices.Clone(fields))...)
	for _, field := range fields {
		if length, ok := strings.CutPrefix(strings.ToLower(field), "content-length: "); ok {
			p.record(describeJSON("body", readBytes(length, 10))...)
			return
		}
	}
	for responses := 0; responses < call.responses; readLine() {
		chunk := readBytes(readLine(), 16)
		if len(chunk) == 0 {
			p.record("last chunk")
			p.record(readFields()...)
			return
		}
		p.record(describeJSON("chunk", chunk)...)
		responses += bytes.Count(chunk, []byte("\n"))
	}
}

func (call gatewayCall) overHTTP2(p *probe) {
	c := p.startHTTP2(p.dialTLS())
	s := c.call(call.path, "content-type", "application/json", "te", "")
	s.isJSON = true
	s.data(true, []byte(call.body)).await(call.responses)
	if call.responses != untilEnd {
		// The end of the stream may or may not have come in the frame of the last response.
		p.transcript = strings.TrimSuffix(p.transcript, "END_STREAM\n")
	}
	// A frame after the client's reset must not end the connection.
	s.mute().reset().data(true, []byte(call.body))
	c.settle()
}

func (call gatewayCall) overWebSocket(p *probe) {
	address := &url.URL{Scheme: "ws", Host: p.plainAddr, Path: call.path}
	socket, response, err := websocket.NewClient(p.dial(p.plainAddr), address, nil, 0, 0)
	p.must(err)
	p.record(response.Status)
	p.record(slices.Sorted(maps.Keys(response.Header))...)
	p.must(socket.SetReadDeadline(time.Now().Add(time.Minute)))
	p.must(socket.WriteMessage(websocket.TextMessage, []byte(call.body)))
	for range call.responses {
		kind, message, err := socket.ReadMessage()
		p.must(err)
		p.record(describeJSON(fmt.Sprint("message of type ", kind), message)...)
	}
}

func gatewayCases() (cases []testCase) {
	for _, call := range gatewayCalls {
		cases = append(cases, testCase{"http1/" + call.name, call.overHTTP1}, testCase{"http2/" + call.name, call.overHTTP2})
		// Over a WebSocket, etcd serves only bidirectional streams.
		if call.responses != untilEnd && call.name != "observe" {
			cases = append(cases, testCase{"websocket/" + call.name, call.overWebSocket})
		}
	}
	return cases
}
