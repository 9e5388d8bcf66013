// Package wire checks that Go's protobuf parser behaves as Mainstay's C++ tests assume. It parses
// sample inputs with etcd's own message types, and needs no server. The inputs come from
// tests/property/wire/differences.txt, or from the file that WIRE_DUMP names.
package wire

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"os"
	"strconv"
	"strings"
	"testing"

	_ "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

var errorTexts = map[string]string{"malformed": "invalid wire-format", "utf8": "invalid UTF-8", "depth": "recursion depth"}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func parse(name, column string) (proto.Message, error) {
	var input []byte
	for _, piece := range strings.Split(strings.TrimPrefix(column, "-"), "+") {
		digits, times, _ := strings.Cut(piece, "*")
		input = append(input, bytes.Repeat(must(hex.DecodeString(digits)), must(strconv.Atoi(cmp.Or(times, "1"))))...)
	}
	message := must(protoregistry.GlobalTypes.FindMessageByName(protoreflect.FullName(name))).New().Interface()
	return message, proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(input, message)
}

func TestGoParsesEachInputAsTheTableSays(t *testing.T) {
	rows := 0
	for line := range strings.Lines(string(must(os.ReadFile(cmp.Or(os.Getenv("WIRE_DUMP"), "../../../property/wire/differences.txt"))))) {
		columns := strings.Fields(line)
		if len(columns) == 0 || line[0] == '#' {
			continue
		}
		rows++
		got, err := parse(columns[0], columns[1])
		if text, refused := errorTexts[columns[2]]; refused {
			if err == nil || !strings.Contains(err.Error(), text) {
				t.Fatalf("%sGo's error: %v", line, err)
			}
		} else if err != nil || !proto.Equal(got, must(parse(columns[0], columns[2]))) {
			t.Fatalf("%sGo reads {%v}, error %v", line, got, err)
		}
	}
	t.Logf("%d rows", rows)
}
