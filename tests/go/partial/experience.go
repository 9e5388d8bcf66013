package main

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	slowRequest = time.Second
	hungRequest = 5 * time.Second
)

// experience is what one client noticed from the beginning of the fault until the end of the load. Times are in seconds.
type experience struct {
	Client       string `json:"client"`
	Writes       int    `json:"writes"`
	FailedWrites int    `json:"failed_writes"`
	Reads        int    `json:"reads"`
	FailedReads  int    `json:"failed_reads"`
	Hung         int    `json:"hung"` // The requests that took hungRequest or longer, whether or not they failed.

	WriteP50 float64 `json:"write_p50"` // The latency of the successful writes that began during the fault.
	WriteP99 float64 `json:"write_p99"`
	Pause    float64 `json:"pause"`    // The longest time without a successful write.
	Recovery float64 `json:"recovery"` // The time from the end of the fault until no request failed or was slow.

	WatchDelay         float64 `json:"watch_delay"` // The longest time from the response to a write until its event.
	WatchCancellations int     `json:"watch_cancellations"`
	LostLeases         []int64 `json:"lost_leases"` // The TTLs of the leases that expired or that the client gave up.

	Errors map[string]int `json:"errors"` // The number of failed requests, by their kind and error text.
	// One character for the requests that began in each second: x if one failed, s if one was slow, and a dot otherwise.
	Timeline string `json:"timeline"`
}

func (e experience) failed() int { return e.FailedWrites + e.FailedReads }

func (e experience) noticedOnlyDelay() bool { return e.failed()+e.Hung+len(e.LostLeases) == 0 }

// summarize returns the experience of the client c, which is one of `clients`. `stored` reports whether a key exists.
func summarize(c *client, clients []*client, p period, stored func(key string) bool) experience {
	e := experience{Client: c.name, LostLeases: []int64{}, Errors: map[string]int{}}
	requests := slices.DeleteFunc(slices.Clone(c.requests), func(r request) bool { return r.end.Before(p.faultBegan) })
	for _, r := range requests {
		e.count(r, stored)
	}
	e.timeWrites(requests, p)
	e.Timeline, e.Recovery = timeline(requests, p)
	for _, w := range c.watches {
		e.WatchCancellations += w.cancellations
		e.WatchDelay = max(e.WatchDelay, watchDelay(w, clients).Seconds())
	}
	for _, l := range c.leases {
		_, abandoned := l.state()
		if _, deleted := firstDeletion(clients, l.key); deleted || abandoned {
			e.LostLeases = append(e.LostLeases, l.ttl)
		}
	}
	slices.Sort(e.LostLeases)
	return e
}

func (e *experience) count(r request, stored func(key string) bool) {
	kind, sent, failed := "read", &e.Reads, &e.FailedReads
	if r.write {
		kind, sent, failed = "write", &e.Writes, &e.FailedWrites
	}
	*sent++
	if r.end.Sub(r.start) >= hungRequest {
		e.Hung++
	}
	if r.err != nil {
		*failed++
		if r.write && stored(r.key) {
			kind = "applied write"
		}
		e.Errors[fmt.Sprintf("%s: %.100s", kind, r.err)]++
	}
}

func (e *experience) timeWrites(requests []request, p period) {
	var latencies []time.Duration
	lastSuccess := p.faultBegan
	for _, r := range requests {
		if !r.write || r.err != nil {
			continue
		}
		e.Pause, lastSuccess = max(e.Pause, r.end.Sub(lastSuccess).Seconds()), r.end
		if r.start.Before(p.faultEnded) {
			latencies = append(latencies, r.end.Sub(r.start))
		}
	}
	e.Pause = max(e.Pause, p.loadEnded.Sub(lastSuccess).Seconds())
	e.WriteP50, e.WriteP99 = quantile(latencies, 0.5).Seconds(), quantile(latencies, 0.99).Seconds()
}

// timeline returns the fields Timeline and Recovery of an experience.
func timeline(requests []request, p period) (text string, recovery float64) {
	marks := []byte(strings.Repeat(".", int(p.loadEnded.Sub(p.faultBegan).Seconds())+1))
	for _, r := range requests {
		second := min(max(0, int(r.start.Sub(p.faultBegan).Seconds())), len(marks)-1)
		if r.err != nil {
			marks[second] = 'x'
			recovery = max(recovery, r.start.Sub(p.faultEnded).Seconds())
		} else if r.end.Sub(r.start) > slowRequest {
			if marks[second] != 'x' {
				marks[second] = 's'
			}
			recovery = max(recovery, r.end.Sub(p.faultEnded).Seconds())
		}
	}
	return string(marks), recovery
}

// watchDelay returns the longest time from the response to any client's write until the watch received its event.
// The safety checks have already shown that the watch received every event.
func watchDelay(w *watch, writers []*client) (longest time.Duration) {
	for _, writer := range writers {
		for _, r := range writer.requests {
			if at, arrived := w.arrived[r.revision]; arrived {
				longest = max(longest, at.Sub(r.end))
			}
		}
	}
	return longest
}

// quantile returns the value below which the fraction q of the values lies, or 0 if there are none.
func quantile(values []time.Duration, q float64) time.Duration {
	if len(values) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(values))[int(q*float64(len(values)-1))]
}
