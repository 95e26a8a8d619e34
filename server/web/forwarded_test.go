package web_test

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/internal/security/trust"
)

// The leader authorizes a forwarded request with the caller's token, and never with the forwarding
// master's identity. Neither a Connection header that would strip the token nor a dashboard form
// gets around that.
func TestForwardedCallerKeepsItsToken(t *testing.T) {
	k := startKeyedCluster(t, 3)
	ci := k.createToken("ci", "submit:build")
	k.anonClient.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	drop := []string{"Connection", "Authorization, X-Forwarded-For"}
	form := []string{"Content-Type", "application/x-www-form-urlencoded"}
	for i, m := range k.masters {
		task := k.postAsRoot("/v1/tasks", `{"queue": "mail"}`, "id")
		k.awaitCatchUp(m)
		for _, c := range []struct {
			method, path, body string
			header             []string
			status             int
			says               string
		}{
			{"GET", "/v1/tasks/" + task, "", drop, 403, "NO_RIGHT"},
			{"POST", "/v1/tasks/" + task + ":cancel", "{}", drop, 403, "NO_RIGHT"},
			{"POST", "/v1/batches", `{"tasks": [{"queue": "mail", "cmd": "true"}]}`, append([]string{"Content-Type", "application/x-ndjson"}, drop...), 403, "NO_RIGHT"},
			{"POST", "/ui/do", url.Values{"verb": {"task.priority"}, "target": {task}, "seen": {""}, "intent": {freshIntent()}}.Encode(), form, 403, "ci may not"},
			{"POST", "/ui/submit", url.Values{"queue": {"mail"}, "kind": {"k"}, "intent": {freshIntent()}}.Encode(), form, 403, "ci may submit to build"},
			{"POST", "/ui/submit", url.Values{"queue": {"build"}, "kind": {"k"}, "intent": {freshIntent()}}.Encode(), form, 303, ""},
		} {
			got, body := k.request(k.anonClient, m, ci, c.method, c.path, c.body, c.header...)
			if got != c.status || !strings.Contains(body, c.says) {
				t.Errorf("master %d, %s %s: %d %.300s, want %d with %q", i, c.path, c.body, got, body, c.status, c.says)
			}
		}
	}
	if _, body := k.request(k.rootClient, k.masters[0], "", "GET", "/v1/events?types=created&queue=build", ""); strings.Count(body, `"principal":"client:ci/`) != len(k.masters) {
		t.Errorf("a task was made as somebody else: %s", body)
	}
}

// A follower that has not learned of the lock yet still accepts plaintext. A locked leader rejects
// the unauthenticated requests that this follower forwards, and does not treat them as the
// follower's own.
func TestLockedLeaderRejectsForwardedAnonymousRequests(t *testing.T) {
	key, negotiators := newKey(t), []*trust.Negotiator(nil)
	masters := startMastersWith(t, 3, func() *trust.Negotiator {
		negotiators = append(negotiators, trust.NewNegotiator(newCredentials(t, trust.Master, key), false))
		return negotiators[len(negotiators)-1]
	})
	leaderNode := masters[0].node
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for err := leaderNode.SetLock(ctx, false, false); err != nil; err = leaderNode.SetLock(ctx, false, false) { // the leader may be busy with another change
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			t.Fatal(err)
		}
	}
	negotiators[leaderNode.Status().Name[1]-'1'].SetLocked(true) // as if the followers had not applied the lock yet
	for _, m := range masters[1:] {
		m.wantProblem(m.call("POST", "/v1/tasks", `{}`), http.StatusUnauthorized, "NO_CLUSTER_KEY", "locked")
	}
}
