package web_test

import (
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/internal/security/trust"
)

// A cookie that is put back after a logout gets the login page on every master: on those that were
// told, on one that was down at the time, and on one that restarts alone.
func TestLogoutEndsTheSessionOnEveryMaster(t *testing.T) {
	t.Parallel()
	k := startKeyedCluster(t, 3)
	restart := func(m *testMaster) *testMaster {
		m.cfg.Negotiator = trust.NewNegotiator(newCredentials(t, trust.Master, k.key), false)
		return runMasterWithConfig(t, m.cfg)
	}
	b, colleague := k.newBrowser(k.masters[0]), k.newBrowser(k.masters[0])
	b.logIn("")
	colleague.logIn("")
	cookie := b.client.Jar.Cookies(&url.URL{Scheme: "https", Host: b.master.addr})[0].String()
	check := func(when string, m *testMaster, want int) {
		t.Helper()
		status, body := k.request(k.anonClient, m, "", "GET", "/ui/cluster", "", "Cookie", cookie, "Accept", "text/html")
		if status != want || (want != http.StatusOK && !strings.Contains(body, "the session was logged out")) {
			t.Errorf("%s: got %d, want %d: %s", when, status, want, body)
		}
	}
	check("before the logout", k.masters[1], http.StatusOK)

	k.masters[2].stop()
	b.postForm("/ui/logout", nil)
	check("at the same master", k.masters[0], http.StatusUnauthorized)
	check("at another master", k.masters[1], http.StatusUnauthorized)
	if status, body := colleague.getPage("/ui/"); status != http.StatusOK {
		t.Errorf("another session with the same credential: %d %s", status, body)
	}
	k.masters[2] = restart(k.masters[2])
	check("at a master that was down", k.masters[2], http.StatusUnauthorized)

	for _, m := range k.masters {
		m.stop()
	}
	check("after a restart", restart(k.masters[1]), http.StatusUnauthorized)
}

func TestNewTokenHasNoActivityOfItsNamesake(t *testing.T) {
	t.Parallel()
	k := startKeyedCluster(t, 1)
	m := k.masters[0]
	submit := func(token, queue string, n int) {
		t.Helper()
		tasks := strings.Repeat(`,{"queue": "`+queue+`"}`, n)[1:]
		if status, body := k.request(k.anonClient, m, token, "POST", "/v1/tasks:batch", `{"tasks": [`+tasks+`]}`); status >= 300 {
			t.Fatalf("%d %s", status, body)
		}
	}
	get := func(path string) string {
		t.Helper()
		status, body := k.request(k.rootClient, m, "", "GET", path, "")
		if status != http.StatusOK {
			t.Fatalf("%s: %d %s", path, status, body)
		}
		_, main, _ := strings.Cut(body, "<main")
		return main
	}
	submit(k.createToken("ci", "submit"), "earlier", 1)
	k.request(k.rootClient, m, "", "DELETE", "/v1/tokens/ci", "")
	ci := k.createToken("ci", "submit")
	const lastWrite = `"Last write"><time`
	if list, page := get("/ui/tokens"), get("/ui/tokens/ci"); strings.Contains(list, lastWrite) || strings.Contains(page, "earlier") {
		t.Errorf("the new token has the writes of the removed one:\n%s\n%s", list, page)
	}

	submit(ci, "later", 25)
	mustContain(t, "the tokens", get("/ui/tokens"), lastWrite)
	var pages string
	for next := []string{"", "ui/tokens/ci"}; next != nil; {
		page := get("/" + next[1])
		pages += page
		next = regexp.MustCompile(`rel="next" href="([^"]+)"`).FindStringSubmatch(page)
	}
	if n := strings.Count(pages, `href="ui/queues/later"`); n != 25 || strings.Contains(pages, "earlier") {
		t.Errorf("want the new token's 25 events and no other, got %d in %s", n, pages)
	}
}
