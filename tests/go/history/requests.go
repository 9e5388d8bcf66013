package history

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// longTTL is the TTL in seconds from which a lease must outlive the test.
const longTTL = 3600

// shorten replaces a long value with its hash, which saves memory and keeps failure messages readable.
func shorten(value string) string {
	if len(value) <= 32 {
		return value
	}
	hash := sha256.Sum256([]byte(value))
	return fmt.Sprintf("sha256:%x", hash[:8])
}

// Put writes the key, records the request and its outcome, and returns the write's revision. `lease` may be 0.
func (c *Checker) Put(ctx context.Context, kv clientv3.KV, key, value string, lease int64) (int64, error) {
	o := &operation{id: c.ids.Add(1), kind: "put", lease: lease, puts: map[string]string{key: shorten(value)}}
	c.begin(o)
	r, err := kv.Put(ctx, key, value, clientv3.WithLease(clientv3.LeaseID(lease)))
	if lease != 0 && errors.Is(err, rpctypes.ErrLeaseNotFound) {
		c.Lock()
		defer c.Unlock()
		delete(c.open, o.id)
		if c.leases[lease] == "long" {
			c.fail("lease %x is gone", lease)
		}
	}
	if err != nil {
		return 0, err
	}
	c.acknowledge(o, r.Header.Revision, o.after, true)
	return r.Header.Revision, nil
}

// Get makes a linearizable read of one key and records the response. It returns the key's mod revision, or 0 if the key
// does not exist.
func (c *Checker) Get(ctx context.Context, kv clientv3.KV, key string, options ...clientv3.OpOption) (int64, error) {
	sent := c.Known()
	r, err := kv.Get(ctx, key, options...)
	if err != nil {
		return 0, err
	}
	var mod int64
	if len(r.Kvs) > 0 {
		mod = r.Kvs[0].ModRevision
	}
	c.sight(r.Header.Revision, sent, sighting{reader: "get", key: key, mod: mod})
	return mod, nil
}

// Txn writes `puts` and deletes `gone` if the key `guard` has the mod revision `mod`. Otherwise it reads `guard`, as the
// Kubernetes API server does after a conflict. It records the request and its outcome. A conflict is not an error.
func (c *Checker) Txn(ctx context.Context, kv clientv3.KV, guard string, mod int64, puts map[string]string, gone ...string) error {
	o := &operation{id: c.ids.Add(1), kind: "txn", puts: map[string]string{}, gone: gone, guard: guard, guardMod: mod}
	var writes []clientv3.Op
	for _, key := range slices.Sorted(maps.Keys(puts)) {
		o.puts[key] = shorten(puts[key])
		writes = append(writes, clientv3.OpPut(key, puts[key]))
	}
	for _, key := range gone {
		writes = append(writes, clientv3.OpDelete(key))
	}
	c.begin(o)
	r, err := kv.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(guard), "=", mod)).Then(writes...).Else(clientv3.OpGet(guard)).Commit()
	if err != nil {
		return err
	}
	c.acknowledge(o, r.Header.Revision, o.after, r.Succeeded)
	if !r.Succeeded {
		c.sight(r.Header.Revision, o.after, sighting{reader: "txn", key: guard, mod: mod, not: true})
	}
	return nil
}

// Grant creates a lease, records it and returns its ID. The checker lets the lease expire at any time if its TTL is less
// than an hour, and never otherwise.
func (c *Checker) Grant(ctx context.Context, lessor clientv3.Lease, ttl int64) (int64, error) {
	sent := c.Known()
	r, err := lessor.Grant(ctx, ttl)
	if err != nil {
		return 0, err
	}
	c.Lock()
	defer c.Unlock()
	c.saw(r.ResponseHeader.Revision, sent, "grant")
	c.leases[int64(r.ID)] = "short"
	if ttl >= longTTL {
		c.leases[int64(r.ID)] = "long"
	}
	return int64(r.ID), nil
}
