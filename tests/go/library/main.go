// Command library repeats one kind of call through etcd's Go client. It is the counterpart of
// tests/bench/library_load.cc, which describes the arguments and the output.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

func checked[T any](result T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return result
}

func oneIf(condition bool) int {
	if condition {
		return 1
	}
	return 0
}

// values returns a function whose results are different strings of this size.
func values(size int) func() string {
	const offsets = 1 << 17
	letters := make([]byte, offsets+size)
	for i := range letters {
		letters[i] = 'a' + rand.N[byte](26)
	}
	text := string(letters)
	return func() string { return text[rand.N(offsets):][:size] }
}

// replay watches the whole history of the prefix, and returns the number of events.
func replay(client *clientv3.Client, prefix string) (events int) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	last := checked(client.Get(ctx, prefix)).Header.Revision
	for result := range client.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(1), clientv3.WithPrevKV()) {
		count := checked(len(result.Events), result.Err())
		events += count
		if count > 0 && result.Events[count-1].Kv.ModRevision == last {
			break
		}
	}
	return events
}

// works returns the functions that make the calls. Each returns the number of its results.
func works(client *clientv3.Client, key string, value func() string) map[string]func() int {
	ctx := context.Background()
	return map[string]func() int{
		"get":  func() int { return len(checked(client.Get(ctx, key)).Kvs) },
		"list": func() int { return len(checked(client.Get(ctx, key, clientv3.WithPrefix())).Kvs) },
		"stream": func() int {
			chunks := checked(client.GetStream(ctx, key, clientv3.WithPrefix()))
			return len(checked(clientv3.GetStreamToGetResponse(chunks)).Kvs)
		},
		"put": func() int {
			checked(client.Put(ctx, key, value()))
			return 1
		},
		"txn": func() int {
			absent := clientv3.Compare(clientv3.CreateRevision(key), "=", 0)
			if !checked(client.Txn(ctx).If(absent).Then(clientv3.OpPut(key, value())).Commit()).Succeeded {
				return 0
			}
			return int(checked(client.Delete(ctx, key)).Deleted)
		},
		"watch": func() int { return replay(client, key) },
		"lease": func() int {
			id := checked(client.Grant(ctx, 900)).ID
			ttl := checked(client.KeepAliveOnce(ctx, id)).TTL
			checked(client.Revoke(ctx, id))
			return oneIf(ttl > 0)
		},
		"role": func() int {
			checked(client.RoleAdd(ctx, key))
			checked(client.RoleDelete(ctx, key))
			return 1
		},
		// Client.Status opens a connection for each call, which the C++ library does not.
		"status": func() int {
			maintenance := pb.NewMaintenanceClient(client.ActiveConnection())
			if checked(maintenance.Status(ctx, &pb.StatusRequest{})).DbSize == 0 {
				return 0
			}
			return len(checked(client.MemberList(ctx)).Members)
		},
		"snapshot": func() int {
			file := checked(client.SnapshotWithVersion(ctx)).Snapshot
			defer file.Close()
			return oneIf(checked(io.Copy(io.Discard, file)) > 0)
		},
	}
}

func main() {
	if len(os.Args) != 6 {
		log.Fatal("usage: library ENDPOINT WORK TIMES KEY VALUE_BYTES")
	}
	client := checked(clientv3.New(clientv3.Config{Endpoints: os.Args[1:2], Logger: zap.NewNop()}))
	work, known := works(client, os.Args[4], values(checked(strconv.Atoi(os.Args[5]))))[os.Args[2]]
	if !known {
		log.Fatalf("there is no work %q", os.Args[2])
	}
	results := 0
	for range checked(strconv.Atoi(os.Args[3])) {
		results += work()
	}
	fmt.Println(results)
}
