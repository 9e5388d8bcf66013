package history

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func toPair(kv *mvccpb.KeyValue, deleted bool) pair {
	return pair{key: string(kv.Key), value: shorten(string(kv.Value)), deleted: deleted,
		create: kv.CreateRevision, mod: kv.ModRevision, version: kv.Version, lease: kv.Lease}
}

// byRevision splits the events of one watch response into groups of the same revision. Each group is complete,
// because a watch without fragmentation never splits a revision across responses.
func byRevision(events []*clientv3.Event) (groups [][]pair) {
	for i, e := range events {
		if i == 0 || e.Kv.ModRevision != events[i-1].Kv.ModRevision {
			groups = append(groups, nil)
		}
		last := len(groups) - 1
		groups[last] = append(groups[last], toPair(e.Kv, e.Type == clientv3.EventTypeDelete))
	}
	return groups
}

// watchFrom watches from the revision `from`. It calls `take` with the events of each response, until `take` returns false.
func watchFrom(ctx context.Context, c *clientv3.Client, from int64, take func([]*clientv3.Event) bool) error {
	for r := range c.Watch(ctx, Prefix, clientv3.WithPrefix(), clientv3.WithRev(from)) {
		if r.CompactRevision > 0 {
			return fmt.Errorf("watch from %d: compacted at %d", from, r.CompactRevision)
		}
		if err := r.Err(); err != nil {
			return err
		}
		if !take(r.Events) {
			return nil
		}
	}
	return ctx.Err()
}

// Verify feeds the checker all revisions that were written since the previous call. It then
// compares the checker's model with the store's content. No request may be in progress.
// Verify returns an error only if it cannot read the store. Failures returns the violations.
func (c *Checker) Verify(client *clientv3.Client) error {
	ctx, cancel := context.WithTimeout(context.Background(), 60*time.Second)
	defer cancel()
	g, err := client.Get(ctx, Prefix, clientv3.WithPrefix())
	if err != nil {
		return fmt.Errorf("cannot read the store: %w", err)
	}
	end := g.Header.Revision
	if c.verified < end {
		err = watchFrom(ctx, client, c.verified+1, func(events []*clientv3.Event) bool {
			for _, group := range byRevision(events) {
				if len(c.Failures()) > 0 {
					return false
				}
				c.replay(group)
			}
			return c.verified < end
		})
		if err != nil {
			return fmt.Errorf("history from %d to %d stands at %d: %w", c.verified, end, c.verified, err)
		}
	}
	// Read the store's content at exactly the last replayed revision. The current revision may already
	// be newer, because expiring leases delete keys.
	g, err = client.Get(ctx, Prefix, clientv3.WithPrefix(), clientv3.WithRev(c.verified))
	if err != nil {
		return err
	}
	var all []pair
	for _, kv := range g.Kvs {
		all = append(all, toPair(kv, false))
	}
	c.settle(max(end, c.verified), all)
	l, err := client.Leases(ctx)
	if err != nil {
		return err
	}
	there := map[int64]bool{}
	for _, s := range l.Leases {
		there[int64(s.ID)] = true
	}
	c.settleLeases(there)
	return nil
}

// ErrHashesDiffer means that two members have different contents, as opposed to a member that cannot be asked.
var ErrHashesDiffer = errors.New("the hashes differ")

// CompareHashes returns an error unless all members have the same HashKV. Each client must have one member as its only
// endpoint. Clients may still be writing, so all members are compared at the revision of the first one.
func CompareHashes(members []*clientv3.Client, limitPerMember time.Duration) error {
	var revision int64
	var want uint32
	for i, c := range members {
		at, got, err := hashAt(c, revision, limitPerMember)
		if err != nil {
			return fmt.Errorf("%s: %w", c.Endpoints()[0], err)
		}
		if i == 0 {
			revision, want = at, got
		} else if got != want {
			return fmt.Errorf("%w: at revision %d, %s has %d but %s has %d", ErrHashesDiffer, revision,
				c.Endpoints()[0], got, members[0].Endpoints()[0], want)
		}
	}
	return nil
}

// hashAt returns a revision and the member's HashKV at that revision. Revision 0 selects the current one.
func hashAt(c *clientv3.Client, revision int64, limit time.Duration) (int64, uint32, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	// Make a linearizable read first, so that the member has applied every acknowledged write before
	// it computes the hash.
	g, err := c.Get(ctx, "ready")
	if err != nil {
		return 0, 0, err
	}
	if revision == 0 {
		revision = g.Header.Revision
	}
	h, err := c.HashKV(ctx, c.Endpoints()[0], revision)
	if err != nil {
		return 0, 0, err
	}
	return revision, h.Hash, nil
}
