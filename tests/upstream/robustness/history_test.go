// Passes the history of a run to the suite's checks.

package robustness

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/scenarios"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
)

const linearizationTimeout = 5 * time.Minute // The suite's own limit.

// runAndCheck runs the scenario's traffic and fault, and checks the history. It keeps the suite's report on failure.
func runAndCheck(t *testing.T, logger *zap.Logger, s scenarios.TestScenario, cluster *e2e.EtcdProcessCluster) {
	unique := s.Traffic.ExpectUniqueRevision()
	saved, err := report.NewTestReport(logger, testResultsDirectory(t), report.ServerDataPaths(cluster),
		&report.TrafficDetail{ExpectUniqueRevision: unique})
	require.NoError(t, err)
	defer func() { assert.NoError(t, saved.Finalize(t.Failed(), false)) }()

	clients := runScenario(t.Context(), t, s, logger, cluster)
	// Stop the members, so that their files do not change while they are read.
	require.NoError(t, forcestopCluster(cluster))
	saved.SetClientReports(clients)
	require.NoError(t, saved.SaveEtcdData())
	logged, err := report.PersistedRequestsCluster(logger, cluster)
	require.NoError(t, err)
	settled, err := settleFailedWrites(clients, logged)
	require.NoError(t, err)
	result := validate.ValidateAndReturnVisualize(logger, validate.Config{ExpectRevisionUnique: unique},
		settled, logged, linearizationTimeout)
	if err := result.Error(); err != nil {
		t.Error(err)
	}
}

// walEntry is a write in the WAL.
type walEntry struct {
	revision int64                   // The store's revision after the write, according to the suite's model.
	response model.MaybeEtcdResponse // The response, according to the model.
	changes  bool                    // Whether the write changed the model's state.
	success  *porcupine.Operation    // The successful request that the entry belongs to, if there is one.
	deadline int64                   // The earliest time at which a request with a higher revision had succeeded.
}

// settleFailedWrites returns the clients' reports with the outcome of each failed write taken from the WAL. A write that
// has changed the store gets its response and a latest time. Any other failed write is removed.
//
// The linearizability check must try a failed write at every later point, so its time grows exponentially with their
// number. The suite settles a put in the same way, if a watch has seen it. It cannot settle a delete.
//
// Settling a write cannot hide a violation. It only takes possible explanations of the history away.
func settleFailedWrites(clients []report.ClientReport, logged []model.EtcdRequest) ([]report.ClientReport, error) {
	clients = slices.Clone(clients)
	var successes, failures []*porcupine.Operation
	for i := range clients {
		clients[i].KeyValue = slices.Clone(clients[i].KeyValue)
		for j := range clients[i].KeyValue {
			if operation := &clients[i].KeyValue[j]; writeOf(operation) == "" {
				continue
			} else if responseOf(operation).Error == "" {
				successes = append(successes, operation)
			} else {
				failures = append(failures, operation)
			}
		}
	}
	unclaimed, err := unclaimedEntries(logged, successes)
	if err != nil {
		return nil, err
	}
	// Equal writes are interchangeable. The one that was sent first fits every entry that a later one would fit.
	slices.SortFunc(failures, func(a, b *porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	for _, operation := range failures {
		write := writeOf(operation)
		entries := unclaimed[write]
		if at := slices.IndexFunc(entries, func(entry *walEntry) bool { return entry.changes }); at >= 0 {
			operation.Output = entries[at].response
			operation.Return = entries[at].deadline
			unclaimed[write] = entries[at+1:]
		}
	}
	for i := range clients {
		clients[i].KeyValue = slices.DeleteFunc(clients[i].KeyValue, func(operation porcupine.Operation) bool {
			return writeOf(&operation) != "" && responseOf(&operation).Error != ""
		})
	}
	return clients, nil
}

// unclaimedEntries returns the WAL entries that belong to no successful request, by describeWrite and oldest first.
func unclaimedEntries(logged []model.EtcdRequest, successes []*porcupine.Operation) (map[string][]*walEntry, error) {
	state, err := model.NewReplay(logged).StateForRevision(1)
	if err != nil {
		return nil, err
	}
	var all []*walEntry
	byWrite := map[string][]*walEntry{}
	for _, request := range logged {
		next, response := state.Step(request)
		entry, write := &walEntry{revision: next.Revision, response: response, changes: !next.Equal(state)}, describeWrite(request)
		state = next
		all, byWrite[write] = append(all, entry), append(byWrite[write], entry)
	}
	for _, operation := range successes {
		write := writeOf(operation)
		matches := func(entry *walEntry) bool { return model.Match(entry.response, responseOf(operation)) }
		if at := slices.IndexFunc(byWrite[write], matches); at >= 0 {
			byWrite[write][at].success = operation
			byWrite[write] = slices.Delete(byWrite[write], at, at+1)
		}
	}
	// Entries with the same revision may have been claimed in another order, so only a higher revision sets a deadline.
	deadline, earliestReturn := int64(math.MaxInt64), int64(math.MaxInt64)
	for i, entry := range slices.Backward(all) {
		entry.deadline = deadline
		if entry.success != nil {
			earliestReturn = min(earliestReturn, entry.success.Return)
		}
		if i > 0 && all[i-1].revision < entry.revision {
			deadline = earliestReturn
		}
	}
	return byWrite, nil
}

func writeOf(operation *porcupine.Operation) string {
	return describeWrite(operation.Input.(model.EtcdRequest))
}

func responseOf(operation *porcupine.Operation) model.MaybeEtcdResponse {
	return operation.Output.(model.MaybeEtcdResponse)
}

// describeWrite returns a text that identifies a transaction or a lease revocation, or "" for other requests. The suite's
// model also represents a single put or delete as a transaction.
func describeWrite(request model.EtcdRequest) string {
	if request.Type == model.LeaseRevoke {
		return fmt.Sprint("revoke ", request.LeaseRevoke.LeaseID)
	}
	if request.Type != model.Txn {
		return ""
	}
	text := fmt.Sprint(request.Txn.Conditions)
	for _, operation := range request.Txn.AllOperations() {
		text += fmt.Sprintf(" %s %q %v %q", operation.Type, operation.Put.Key, operation.Put.Value, operation.Delete.Key)
	}
	return text
}
