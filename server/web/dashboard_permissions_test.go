package web_test

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
)

// A user with only the watch role sees no error text on any page, in any search or in any download.
// Only administrators see tokens, and never their secrets.
func TestPagesRespectPermissions(t *testing.T) {
	k := startKeyedCluster(t, 1)
	k.postAsRoot("/v1/batches", `{"tasks": [{"queue": "mail"}, {"queue": "later", "delay": "24h"}]}`, "id")
	k.failTask("mail", "1")
	secrets := []string{k.createToken("ci", "submit:mail")}
	for _, tt := range []struct {
		role                     string
		reads, operates, manages bool
	}{{"watch", false, false, false}, {"read", true, false, false}, {"operate", true, true, false}, {"admin", true, true, true}} {
		b, token := k.newBrowser(k.masters[0]), k.createToken(tt.role, tt.role)
		secrets = append(secrets, token)
		b.logIn(token)
		for path, want := range map[string]struct {
			text string
			has  bool
		}{
			"/ui/find?q=cret+erro":    {"secret error", tt.reads},
			"/ui/batches/1":           {"secret error", tt.reads},
			"/ui/events":              {"secret error", tt.reads},
			"/ui/workers/w":           {"secret error", tt.reads},
			"/ui/save/tasks.csv":      {"secret error", tt.reads},
			"/ui/save/tasks.json":     {"secret error", tt.reads},
			"/ui/save/events.csv":     {"secret error", tt.reads},
			"/ui/save/dead.json":      {"secret error", tt.reads},
			"/ui/tokens":              {"submit:mail", tt.manages},
			"/ui/tokens/ci":           {"submit:mail", tt.manages},
			"/ui/find?q=token+ci":     {"submit:mail", tt.manages},
			"/ui/save/tokens.csv":     {"submit:mail", tt.manages},
			"/ui/workers/w?":          {`value="worker.drain"`, tt.operates},
			"/ui/workers/w?remove":    {`value="worker.remove"`, tt.operates},
			"/ui/batches/1?cancel":    {`value="batch.cancel"`, tt.operates},
			"/ui/queues?the-menu-has": {`href="ui/tokens"`, tt.manages},
		} {
			status, body := b.getPage(path)
			if strings.Contains(body, want.text) != want.has {
				t.Errorf("%s, %s: %d, want %s in it: %v\n%s", tt.role, path, status, want.text, want.has, mainElement(body))
			}
			for _, secret := range secrets {
				if strings.Contains(body, secret) {
					t.Errorf("%s has a secret", path)
				}
			}
		}
		if tt.operates {
			continue
		}
		for verb, target := range map[string]string{"worker.drain": "w", "worker.remove": "w", "batch.cancel": "1"} {
			if status, body := b.postForm("/ui/do", url.Values{"verb": {verb}, "target": {target}, "yes": {"1"}}); status != http.StatusForbidden || !strings.Contains(body, "taskraft token allow") {
				t.Errorf("%s, %s without its button: %d %s", tt.role, verb, status, body)
			}
		}
	}
	b := k.newBrowser(k.masters[0])
	b.logIn(secrets[3])
	for verb, message := range map[string]string{"worker.drain": "Done: worker w receives no new tasks.", "worker.undrain": "Done: worker w receives tasks again."} {
		if status, body := b.postForm("/ui/do", url.Values{"verb": {verb}, "target": {"w"}, "back": {"/ui/workers"}}); status != http.StatusOK || !strings.Contains(body, message) {
			t.Errorf("%s: %d %s", verb, status, body)
		}
	}
	if status, body := b.postForm("/ui/do", url.Values{"verb": {"worker.remove"}, "target": {"w"}, "yes": {"1"}, "back": {"/ui/workers"}}); status != http.StatusOK || !strings.Contains(body, "Done: worker w removed.") {
		t.Errorf("worker.remove: %d %s", status, body)
	}
	if _, body := b.postForm("/ui/do", url.Values{"verb": {"batch.cancel"}, "target": {"1"}, "yes": {"1"}, "back": {"/ui/batches/1"}}); !strings.Contains(body, "Done: 1 task cancelled.") || !strings.Contains(body, "1 cancelled") {
		t.Errorf("batch.cancel: %s", body)
	}
}
