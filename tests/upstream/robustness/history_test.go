// Passes the history of a run to the suite's checks.

package robustness

import (
	"fmt"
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
	result := validate.ValidateAndReturnVisualize(logger, validate.Config{ExpectRevisionUnique: unique},
		withoutLostWrites(clients, logged), logged, linearizationTimeout)
	if err := result.Error(); err != nil {
		t.Error(err)
	}
}

// withoutLostWrites returns the clients' reports without the failed writes that are in no WAL.
//
// The linearizability check must try a failed write at every later point, so its time grows exponentially with their
// number. The suite removes most lost writes itself. However, it takes a write that deletes a key for committed if any
// request in the WAL deletes that key. A few such writes are enough to keep the check from ending.
//
// Removing a failed write cannot hide a violation. It only takes one possible explanation of the history away.
func withoutLostWrites(clients []report.ClientReport, logged []model.EtcdRequest) []report.ClientReport {
	failed := func(operation porcupine.Operation) bool {
		return operation.Output.(model.MaybeEtcdResponse).Error != ""
	}
	unclaimed := map[string]int{} // For each transaction, how many of its WAL entries belong to no successful request.
	for _, request := range logged {
		unclaimed[describeTxn(request)]++
	}
	for _, client := range clients {
		for _, operation := range client.KeyValue {
			if !failed(operation) {
				unclaimed[describeTxn(operation.Input.(model.EtcdRequest))]--
			}
		}
	}
	clients = slices.Clone(clients)
	for i := range clients {
		clients[i].KeyValue = slices.DeleteFunc(slices.Clone(clients[i].KeyValue), func(operation porcupine.Operation) bool {
			txn := describeTxn(operation.Input.(model.EtcdRequest))
			return failed(operation) && txn != "" && unclaimed[txn] <= 0
		})
	}
	return clients
}

// describeTxn returns the conditions and writes of a transaction as text, or "" for other requests. The suite's model
// also represents a single put or delete as a transaction.
func describeTxn(request model.EtcdRequest) string {
	if request.Type != model.Txn {
		return ""
	}
	text := fmt.Sprint(request.Txn.Conditions)
	for _, operation := range request.Txn.AllOperations() {
		text += fmt.Sprintf(" %s %q %v %q", operation.Type, operation.Put.Key, operation.Put.Value, operation.Delete.Key)
	}
	return text
}
