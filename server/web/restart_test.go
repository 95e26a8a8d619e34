package web_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/internal/security/trust"
)

// A master restarts without a quorum, from a snapshot that predates the revocation of a token and
// the cancellation of a task. It must not serve that outdated state.
func TestRestartedMasterDoesNotServeStaleState(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	k := startKeyedCluster(t, 3)
	revoked := k.createToken("old", "read")
	valid := k.createToken("new", "read")
	task := "/v1/tasks/" + k.postAsRoot("/v1/tasks", "{}", "id")
	k.awaitCatchUp(k.masters[1])
	if _, _, err := k.masters[1].node.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	k.postAsRoot(task+":cancel", "{}", "")
	if status, body := k.request(k.rootClient, k.masters[0], "", "DELETE", "/v1/tokens/old", ""); status != http.StatusOK {
		t.Fatal(body)
	}
	for _, i := range []int{2, 1, 0} {
		k.masters[i].stop()
	}
	restart := func(m *testMaster) *testMaster {
		m.cfg.Negotiator = trust.NewNegotiator(newCredentials(t, trust.Master, k.key), false)
		return runMasterWithConfig(t, m.cfg)
	}
	m := restart(k.masters[1])
	task += "?consistency=STALE"

	for _, c := range []struct {
		token, path string // an empty token selects the cluster key
		status      int
	}{
		{revoked, task, 503},
		{revoked, "/v1/whoami", 503},
		{revoked, "/metrics", 503},
		{valid, "/v1/cluster/status", 200},
		{"", task, 503},
		{"", "/ui/queues", 503},
		{"", "/ui/cluster", 200},
		{"", "/metrics", 200},
	} {
		client := k.anonClient
		if c.token == "" {
			client = k.rootClient
		}
		// A request that is marked as forwarded does not wait for a leader.
		resp := k.openRequest(client, m, c.token, "GET", c.path, "", "Taskraft-Forwarded", "test")
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || resp.StatusCode != c.status || strings.Contains(string(body), "(table).") {
			t.Errorf("%s, with a token %t: %s %.300s, %v; want %d and no metrics of the table", c.path, c.token != "", resp.Status, body, err, c.status)
		}
	}

	restart(k.masters[0])
	if status, body := k.request(k.anonClient, m, revoked, "GET", task, ""); status != http.StatusUnauthorized {
		t.Errorf("with a leader, the revoked token gets %d %s", status, body)
	}
	if _, body := k.request(k.anonClient, m, valid, "GET", task, ""); !strings.Contains(body, "CANCELLED") {
		t.Errorf("with a leader, the valid token gets %s", body)
	}
}
