// Package history checks what clients saw against the revisions that a cluster stored. The fault tests share it.
//
// A test sends its requests through a Checker and records its watches in a Watcher. Checker.Verify then replays every
// revision, and finds lost writes, writes that were applied twice and stale reads. The cluster must be new, and all of
// its keys must be written through the Checker and begin with Prefix.
package history

import (
	"fmt"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
)

// Prefix begins every key that the checker knows.
const Prefix = "k/"

// operation is a write request and, if the client received one, its response.
type operation struct {
	id    int64
	kind  string            // One of "put", "delete", "txn" and "revoke".
	puts  map[string]string // The keys to put, with their values.
	lease int64             // The lease that the puts attach, or the lease to revoke.
	gone  []string          // The keys to delete.

	after    int64 // The newest known revision when the request was sent. The write must have a higher revision.
	acked    bool
	revision int64 // The revision in the response header.
	changed  bool  // True if the response reports that the request changed a key.
	guard    string
	guardMod int64 // For a txn, the mod revision that the key `guard` must have for the comparison to succeed.
}

// pair is a watch event or a key-value from a range response.
type pair struct {
	key, value           string
	deleted              bool
	create, mod, version int64
	lease                int64
}

func (p pair) String() string {
	if p.deleted {
		return fmt.Sprintf("delete %s at %d", p.key, p.mod)
	}
	return fmt.Sprintf("%s=%s create %d mod %d version %d lease %x", p.key, p.value, p.create, p.mod, p.version, p.lease)
}

func describe(group []pair) string {
	lines := make([]string, len(group))
	for i, p := range group {
		lines[i] = p.String()
	}
	sort.Strings(lines)
	return strings.Join(lines, "; ")
}

// sighting records what a read observed about one key at the revision in its response header.
type sighting struct {
	key    string
	mod    int64 // The key's mod revision, or 0 if the key did not exist.
	not    bool  // True for a txn whose comparison failed. It shows only that the key's mod revision differed from `mod`.
	reader string
}

// Checker replays the store's history one revision at a time, and checks every response against it.
type Checker struct {
	sync.Mutex
	verified  int64 // The newest revision that the checker has replayed.
	state     map[string]pair
	open      map[int64]*operation // Writes that were sent but have not been matched to a replayed revision yet, by ID.
	acked     map[int64]*operation // Acknowledged writes, by the revision in their response.
	sightings map[int64][]sighting
	highest   int64 // The newest revision in any response.
	// The state of each granted lease: "long" or "short" (its TTL), or "revoking" while a revocation
	// has no response.
	leases   map[int64]string
	revoked  map[int64]bool   // Leases whose revocation was acknowledged.
	history  map[int64]string // The events of recently replayed revisions. Watchers that ran during the load must have seen the same.
	failures []string
	// stragglers is true if a request that got no response may still be applied at any later time.
	// This happens in a cluster, where the request can wait in the Raft log or in a queue of a member
	// that was unreachable.
	stragglers bool
	checked    int64 // The number of revisions that the checker has replayed.

	ids          atomic.Int64 // The ID of the newest operation.
	acknowledged atomic.Int64 // The number of acknowledged puts, deletes and txns.
}

// NewChecker returns the checker for an empty store. Set `stragglers` if the cluster has more than one member.
func NewChecker(stragglers bool) *Checker {
	return &Checker{stragglers: stragglers, verified: 1, state: map[string]pair{}, open: map[int64]*operation{}, acked: map[int64]*operation{},
		sightings: map[int64][]sighting{}, leases: map[int64]string{}, revoked: map[int64]bool{}, history: map[int64]string{}}
}

// Failures describes each violation that the checker has found so far.
func (c *Checker) Failures() []string {
	c.Lock()
	defer c.Unlock()
	return slices.Clone(c.failures)
}

// Counts returns the number of acknowledged writes and the number of replayed revisions.
func (c *Checker) Counts() (acknowledged, replayed int64) {
	c.Lock()
	defer c.Unlock()
	return c.acknowledged.Load(), c.checked
}

// Exists reports whether the key exists at the newest replayed revision.
func (c *Checker) Exists(key string) bool {
	c.Lock()
	defer c.Unlock()
	_, there := c.state[key]
	return there
}

func (c *Checker) fail(format string, args ...any) {
	c.failures = append(c.failures, fmt.Sprintf(format, args...))
}

func (c *Checker) begin(o *operation) {
	c.Lock()
	defer c.Unlock()
	o.after = c.highest
	c.open[o.id] = o
}

// saw records the revision of a response. It reports a failure if the response is stale, which
// means older than a revision that some client had seen before the request. `sent` is the newest
// such revision.
func (c *Checker) saw(revision, sent int64, who string) {
	if revision < sent {
		c.fail("%s responded at revision %d, after %d was known", who, revision, sent)
	}
	if revision > c.highest {
		c.highest = revision
	}
}

func (c *Checker) acknowledge(o *operation, revision, sent int64, changed bool) {
	c.Lock()
	defer c.Unlock()
	c.acknowledged.Add(1)
	c.saw(revision, sent, o.kind)
	o.acked, o.revision, o.changed = true, revision, changed
	if !changed {
		delete(c.open, o.id)
		return
	}
	if other := c.acked[revision]; other != nil {
		c.fail("two writes were given revision %d: %s %d and %s %d", revision, o.kind, o.id, other.kind, other.id)
	}
	if revision <= c.verified {
		c.fail("%s %d was given revision %d, which was there before", o.kind, o.id, revision)
	}
	c.acked[revision] = o
}

func (c *Checker) sight(revision, sent int64, s sighting) {
	c.Lock()
	defer c.Unlock()
	c.saw(revision, sent, s.reader)
	c.sightings[revision] = append(c.sightings[revision], s)
}

// Known returns the newest revision in any response so far.
func (c *Checker) Known() int64 {
	c.Lock()
	defer c.Unlock()
	return c.highest
}

// replay applies the events of the next revision. Each revision must be passed exactly once, in order.
func (c *Checker) replay(group []pair) {
	c.Lock()
	defer c.Unlock()
	revision := group[0].mod
	if revision != c.verified+1 {
		c.fail("history: revision %d follows %d", revision, c.verified)
	}
	c.checkSightings(c.verified)
	seen := map[string]bool{}
	for _, p := range group {
		if p.mod != revision || seen[p.key] {
			c.fail("history: revision %d holds %v twice, or of another revision", revision, p)
		}
		seen[p.key] = true
		c.checkFields(p)
	}
	o := c.explain(revision, group)
	if o != nil {
		if o.guard != "" && c.state[o.guard].mod != o.guardMod {
			c.fail("txn %d went through at revision %d: %s had mod revision %d, it asked for %d", o.id, revision, o.guard,
				c.state[o.guard].mod, o.guardMod)
		}
		delete(c.open, o.id)
	}
	for _, p := range group {
		if p.deleted {
			delete(c.state, p.key)
		} else {
			c.state[p.key] = p
		}
	}
	c.verified = revision
	c.history[revision] = describe(group)
	delete(c.history, revision-50000)
	c.checked++
}

func (c *Checker) checkFields(p pair) {
	before, there := c.state[p.key]
	switch {
	case p.deleted && !there:
		c.fail("history: %v, which was not there", p)
	case p.deleted:
	case there && (p.create != before.create || p.version != before.version+1):
		c.fail("history: %v after %v", p, before)
	case !there && (p.create != p.mod || p.version != 1):
		c.fail("history: %v has the wrong create revision or version for a new key", p)
	}
}

// explain returns the client operation that caused `group`, the events of one revision. It returns
// nil if a lease expiry caused the events. If it finds no cause, it reports a failure and returns
// nil.
func (c *Checker) explain(revision int64, group []pair) *operation {
	if o := c.acked[revision]; o != nil {
		delete(c.acked, revision)
		if !c.matches(o, group) {
			c.fail("revision %d was acknowledged to %s %d %v %v, but holds %s", revision, o.kind, o.id, o.puts, o.gone, describe(group))
		}
		return o
	}
	// If the events delete exactly the keys of one lease, attribute them to that lease's revocation or
	// expiry. The true cause could also be a delete request that got no response. Such a request stays
	// in c.open, because it may still be applied later.
	//
	// Wrongly choosing the lease causes no false failure. The lease has no keys left and gets no new
	// ones, so its real revocation will produce no events to explain.
	if lease := c.leaseOf(group); lease != 0 {
		for _, o := range c.open {
			if o.kind == "revoke" && o.lease == lease && revision > o.after && (!o.acked || o.revision == revision) {
				return o
			}
		}
		if c.leases[lease] == "short" {
			return nil
		}
	}
	for _, o := range c.open {
		if o.kind != "revoke" && !o.acked && revision > o.after && c.matches(o, group) {
			return o
		}
	}
	c.fail("revision %d matches no request: %s", revision, describe(group))
	return nil
}

// leaseOf returns the ID of a lease if the events in `group` delete all keys of that lease and do
// nothing else. Otherwise it returns 0.
func (c *Checker) leaseOf(group []pair) int64 {
	lease := c.state[group[0].key].lease
	n := 0
	for _, kv := range c.state {
		if kv.lease == lease {
			n++
		}
	}
	for _, p := range group {
		if !p.deleted || c.state[p.key].lease != lease {
			return 0
		}
	}
	if n != len(group) {
		return 0
	}
	return lease
}

func (c *Checker) matches(o *operation, group []pair) bool {
	gone := 0
	for _, key := range o.gone {
		if _, there := c.state[key]; there {
			gone++
		}
	}
	if len(group) != len(o.puts)+gone {
		return false
	}
	for _, p := range group {
		if p.deleted {
			if !slices.Contains(o.gone, p.key) {
				return false
			}
		} else if value, asked := o.puts[p.key]; !asked || value != p.value || p.lease != o.lease {
			return false
		}
	}
	return true
}

func (c *Checker) checkSightings(revision int64) {
	for _, s := range c.sightings[revision] {
		if mod := c.state[s.key].mod; (mod == s.mod) == s.not {
			c.fail("%s saw %s with mod revision %d (not: %v) at revision %d, it had %d", s.reader, s.key, s.mod, s.not, revision, mod)
		}
	}
	delete(c.sightings, revision)
}

// settle runs the final checks after the history has been replayed up to `revision`. `all` is the store's content at
// that revision.
func (c *Checker) settle(revision int64, all []pair) {
	c.Lock()
	defer c.Unlock()
	if revision < c.highest {
		c.fail("the revision went back: %d after %d was known", revision, c.highest)
	}
	c.highest = max(c.highest, revision)
	if revision != c.verified {
		c.fail("the history ends at %d, the store is at %d", c.verified, revision)
	}
	c.checkSightings(c.verified)
	for at := range c.sightings {
		c.fail("a read responded at revision %d, which is not in the history", at)
	}
	for at, o := range c.acked {
		c.fail("lost: %s %d, acknowledged at revision %d", o.kind, o.id, at)
	}
	if len(all) != len(c.state) {
		c.fail("the store holds %d keys, its history ends with %d", len(all), len(c.state))
	}
	for _, p := range all {
		if c.state[p.key] != p {
			c.fail("the store holds %v, its history ends with %v", p, c.state[p.key])
		}
	}
	c.acked, c.sightings = map[int64]*operation{}, map[int64][]sighting{}
	if !c.stragglers {
		// Forget the requests that got no response and that match no replayed revision. The cluster has a
		// single member, and killing that member has discarded those requests for good.
		c.open = map[int64]*operation{}
	}
}

func (c *Checker) settleLeases(there map[int64]bool) {
	c.Lock()
	defer c.Unlock()
	for id, kind := range c.leases {
		if kind == "long" && !there[id] {
			c.fail("lease %x is lost", id)
		}
		// Forget a lease that no longer exists, unless it has a short TTL. A short lease may have expired
		// after the last replayed revision. The checker must still know that lease when it later replays
		// the deletion of the lease's keys.
		if !there[id] && kind != "short" {
			delete(c.leases, id)
		} else if kind == "revoking" && !c.stragglers {
			c.leases[id] = "long"
		}
	}
	for id := range c.revoked {
		if there[id] {
			c.fail("lease %x is back, its revocation was acknowledged", id)
		}
	}
}
