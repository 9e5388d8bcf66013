package history

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"strconv"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const keys = 40

// Load sends random requests and reports them to a checker.
type Load struct {
	Client   *clientv3.Client
	Checker  *Checker
	LiveNext func() int64 // Returns the next revision that a live watcher needs. The load does not compact it away.
}

func keyName(n int) string { return fmt.Sprintf("%s%02d", Prefix, n) }

// Run sends requests until one fails or ctx is done.
func (l *Load) Run(ctx context.Context, rng *rand.Rand) {
	var lease int64
	for ctx.Err() == nil {
		var err error
		switch n := rng.Intn(100); {
		case n < 45:
			err = l.Put(ctx, rng, lease*int64(rng.Intn(2)))
		case n < 55:
			err = l.remove(ctx, keyName(rng.Intn(keys)))
		case n < 75:
			err = l.guarded(ctx, rng)
		case n < 90:
			_, err = l.Checker.Get(ctx, l.Client, keyName(rng.Intn(keys)))
		case n < 95:
			lease, err = l.grant(ctx, rng)
		case n < 98:
			if lease != 0 {
				err = l.revoke(ctx, lease)
				lease = 0
			}
		default:
			err = l.compact(ctx, rng)
		}
		if err != nil {
			return
		}
	}
}

// Put writes a random key. It accepts "lease not found", because a lease with a short TTL may expire before it is used.
func (l *Load) Put(ctx context.Context, rng *rand.Rand, lease int64) error {
	_, err := l.Checker.Put(ctx, l.Client, keyName(rng.Intn(keys)), l.uniqueValue(), lease)
	if lease != 0 && errors.Is(err, rpctypes.ErrLeaseNotFound) {
		return nil
	}
	return err
}

func (l *Load) uniqueValue() string { return strconv.FormatInt(l.Checker.ids.Add(1), 10) }

func (l *Load) remove(ctx context.Context, key string) error {
	o := &operation{id: l.Checker.ids.Add(1), kind: "delete", gone: []string{key}}
	sent := l.Checker.Known()
	l.Checker.begin(o)
	r, err := l.Client.Delete(ctx, key)
	if err != nil {
		return err
	}
	l.Checker.acknowledge(o, r.Header.Revision, sent, r.Deleted > 0)
	if r.Deleted == 0 {
		l.Checker.sight(r.Header.Revision, sent, sighting{reader: "delete", key: key})
	}
	return nil
}

// guarded writes as the API server does: it reads a key and writes only if the key is unchanged. The txn puts two
// keys and deletes a third in one revision.
func (l *Load) guarded(ctx context.Context, rng *rand.Rand) error {
	a, b, d := rng.Intn(keys), rng.Intn(keys), rng.Intn(keys)
	if a == b || b == d || a == d {
		return nil
	}
	guard := keyName(a)
	mod, err := l.Checker.Get(ctx, l.Client, guard)
	if err != nil {
		return err
	}
	if rng.Intn(10) == 0 {
		mod++ // This makes the comparison fail almost always.
	}
	value := l.uniqueValue()
	return l.Checker.Txn(ctx, l.Client, guard, mod, map[string]string{guard: value, keyName(b): value}, keyName(d))
}

func (l *Load) grant(ctx context.Context, rng *rand.Rand) (int64, error) {
	if rng.Intn(4) == 0 {
		return l.Checker.Grant(ctx, l.Client, 2)
	}
	return l.Checker.Grant(ctx, l.Client, longTTL)
}

func (l *Load) revoke(ctx context.Context, lease int64) error {
	o := &operation{id: l.Checker.ids.Add(1), kind: "revoke", lease: lease}
	sent := l.Checker.Known()
	l.Checker.begin(o)
	l.Checker.Lock()
	if l.Checker.leases[lease] == "long" {
		l.Checker.leases[lease] = "revoking"
	}
	l.Checker.Unlock()
	r, err := l.Client.Revoke(ctx, clientv3.LeaseID(lease))
	if err != nil && err.Error() == "etcdserver: requested lease not found" {
		// Leave the outcome of this operation unknown. The lease may have expired. Or this request
		// revoked it, the response was lost, and the client library's retry found no lease.
		return nil
	}
	if err != nil {
		return err
	}
	l.Checker.Lock()
	defer l.Checker.Unlock()
	// Record the response without calling the checker's acknowledge method, which assumes that the
	// request created a new revision. A revocation creates a revision only if the lease had keys, and
	// the response does not say whether it had.
	l.Checker.saw(r.Header.Revision, sent, "revoke")
	o.acked, o.revision = true, r.Header.Revision
	l.Checker.revoked[lease] = true
	delete(l.Checker.leases, lease)
	return nil
}

// compact compacts the store, but only to a revision that the checker has already replayed and the
// live watcher has already received. Both still need to read the later revisions.
func (l *Load) compact(ctx context.Context, rng *rand.Rand) error {
	needed := l.LiveNext()
	l.Checker.Lock()
	at := min(l.Checker.verified, needed-1) - int64(rng.Intn(3))
	sent := l.Checker.highest
	l.Checker.Unlock()
	if at < 1 {
		return nil
	}
	r, err := l.Client.Compact(ctx, at)
	if err != nil {
		if err.Error() == "etcdserver: mvcc: required revision has been compacted" {
			return nil
		}
		return err
	}
	l.Checker.Lock()
	defer l.Checker.Unlock()
	l.Checker.saw(r.Header.Revision, sent, "compact")
	return nil
}
