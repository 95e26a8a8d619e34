package web_test

import (
	"bufio"
	"encoding/json"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"testing"
	"time"
)

// testBrowser is an HTTP client without a token or certificate, which stores cookies and follows
// redirects.
type testBrowser struct {
	*keyedCluster
	client *http.Client
	master *testMaster
}

func (k *keyedCluster) newBrowser(m *testMaster) *testBrowser {
	k.t.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		k.t.Fatal(err)
	}
	return &testBrowser{k, &http.Client{Transport: k.anonClient.Transport, Jar: jar, Timeout: 2 * time.Minute}, m}
}

// getPage gets a page with a browser's Accept header.
func (b *testBrowser) getPage(path string) (int, string) {
	b.t.Helper()
	return b.request(b.client, b.master, "", "GET", path, "", "Accept", "text/html,*/*;q=0.8")
}

// postForm posts a form as if from one of the master's own pages.
func (b *testBrowser) postForm(path string, form url.Values) (int, string) {
	b.t.Helper()
	return b.request(b.client, b.master, "", "POST", path, withHiddenFields(path, form, b.getPage).Encode(),
		"Content-Type", "application/x-www-form-urlencoded", "Accept", "text/html", "Sec-Fetch-Site", "same-origin")
}

// createLoginCode gets a login code from a master, authenticated with token, or with the cluster
// key if token is empty.
func (k *keyedCluster) createLoginCode(m *testMaster, token string) string {
	k.t.Helper()
	c := k.anonClient
	if token == "" {
		c = k.rootClient
	}
	status, body := k.request(c, m, token, "POST", "/ui/code", "")
	var answer struct{ Code string }
	if err := json.Unmarshal([]byte(body), &answer); err != nil || status != http.StatusOK || answer.Code == "" {
		k.t.Fatalf("a code: %d %s", status, body)
	}
	return answer.Code
}

func (b *testBrowser) logIn(token string) {
	b.t.Helper()
	if status, body := b.postForm("/ui/login", url.Values{"code": {b.createLoginCode(b.master, token)}, "to": {"/ui/queues"}}); status != http.StatusOK || !strings.Contains(body, "<h1>Queues</h1>") {
		b.t.Fatalf("log in: %d %s", status, body)
	}
}

func TestLoginAndLogoutAtEveryMaster(t *testing.T) {
	k := startKeyedCluster(t, 3)
	ada := k.createToken("ada", "watch", "operate:mail")
	k.postAsRoot("/v1/tasks", `{"queue": "mail"}`, "id")
	k.postAsRoot("/v1/tasks", `{"queue": "other"}`, "id")
	for i, m := range k.masters {
		k.awaitCatchUp(m)
		b := k.newBrowser(m)
		if status, body := b.getPage("/ui/tasks?state=DEAD"); status != http.StatusUnauthorized || !strings.Contains(body, `value="/ui/tasks?state=DEAD"`) || strings.Contains(body, k.masters[(i+1)%3].addr) {
			t.Errorf("master %d, before the login: %d %s", i, status, body)
		}
		b.logIn(ada)
		status, body := b.getPage("/ui/")
		if status != http.StatusOK || !strings.Contains(body, "ada") || !strings.Contains(body, "Log out") {
			t.Errorf("master %d, after the login: %d %s", i, status, body)
		}
		// The leader authorizes the form's request, even if another master serves the page.
		for queue, want := range map[string]string{"mail": "paused", "other": "ada may operate mail, not other"} {
			_, body = b.postForm("/ui/do", url.Values{"verb": {"queue.pause"}, "target": {queue}, "back": {"/ui/queues"}})
			if !strings.Contains(body, want) {
				t.Errorf("master %d, pause %s: want %q in %s", i, queue, want, body)
			}
		}
		status, _ = b.postForm("/ui/logout", nil)
		if status != http.StatusOK {
			t.Errorf("master %d, log out: %d", i, status)
		}
		status, _ = b.getPage("/ui/")
		if status != http.StatusUnauthorized {
			t.Errorf("master %d, after the logout: %d", i, status)
		}
	}
	if _, body := k.request(k.rootClient, k.masters[0], "", "GET", "/v1/events?types=queue_paused", ""); !strings.Contains(body, `client:ada/127.0.0.1`) {
		t.Errorf("no event names who has logged in: %s", body)
	}
}

// A login code works once, at any master, and grants no more permissions than its creator has.
func TestLoginCodesAreSingleUse(t *testing.T) {
	k := startKeyedCluster(t, 3)
	ada := k.createToken("ada", "watch")
	mail := k.createToken("mail", "submit:mail")
	for _, m := range k.masters {
		k.awaitCatchUp(m)
	}
	here, other := k.newBrowser(k.masters[0]), k.newBrowser(k.masters[1])
	code := k.createLoginCode(here.master, ada)
	moved := k.createLoginCode(here.master, ada)
	for _, tt := range []struct {
		name   string
		b      *testBrowser
		code   string
		status int
	}{
		{"at another master", other, moved, http.StatusOK},
		{"again at its own", k.newBrowser(here.master), moved, http.StatusForbidden},
		{"again at a third", k.newBrowser(k.masters[2]), moved, http.StatusForbidden},
		{"as people type it", here, " " + strings.ToUpper(strings.ReplaceAll(code, "-", " ")), http.StatusOK},
		{"again", k.newBrowser(here.master), code, http.StatusForbidden},
		{"none", k.newBrowser(here.master), "", http.StatusForbidden},
		{"a token", k.newBrowser(here.master), ada, http.StatusForbidden},
	} {
		if status, body := tt.b.postForm("/ui/login", url.Values{"code": {tt.code}}); status != tt.status {
			t.Errorf("%s: %d %s, want %d", tt.name, status, body, tt.status)
		}
	}
	if status, body := k.request(k.anonClient, here.master, mail, "POST", "/ui/code", ""); status != http.StatusForbidden || !strings.Contains(body, "NO_RIGHT") {
		t.Errorf("a code for who may not see the dashboard: %d %s", status, body)
	}
	if status, body := k.request(k.anonClient, here.master, "", "POST", "/ui/code", ""); status != http.StatusUnauthorized {
		t.Errorf("a code for nobody: %d %s", status, body)
	}
	if status, body := here.request(here.client, here.master, "", "POST", "/ui/login", "code=x", "Content-Type", "application/x-www-form-urlencoded", "Sec-Fetch-Site", "cross-site"); status != http.StatusForbidden || !strings.Contains(body, "CROSS_ORIGIN") {
		t.Errorf("a login that another page asks for: %d %s", status, body)
	}
}

// Rotating or revoking a token invalidates its login sessions on every master, and closes their
// live streams.
func TestLoginSessionIsRevokedWithItsToken(t *testing.T) {
	k := startKeyedCluster(t, 3)
	for _, how := range []struct{ name, method, path, body, says string }{
		{"renewed", "POST", "/v1/tokens/renewed:renew", `{"keep_old": "0s"}`, "token renewed was rotated"},
		{"removed", "DELETE", "/v1/tokens/removed", "", "token removed was revoked by"},
	} {
		token := k.createToken(how.name, "watch")
		var open []*http.Response
		var all []*testBrowser
		for _, m := range k.masters {
			k.awaitCatchUp(m)
			b := k.newBrowser(m)
			b.logIn(token)
			resp := k.openRequest(b.client, m, "", "GET", "/ui/live", "")
			defer resp.Body.Close()
			all, open = append(all, b), append(open, resp)
		}
		if status, body := k.request(k.rootClient, k.masters[0], "", how.method, how.path, how.body); status != http.StatusOK {
			t.Fatalf("%d %s", status, body)
		}
		for i, b := range all {
			if _, err := io.Copy(io.Discard, open[i].Body); err != nil && strings.Contains(err.Error(), "Timeout") {
				t.Errorf("%s: an open page of master %d outlives its token: %v", how.name, i, err)
			}
			k.awaitCatchUp(b.master)
			if status, body := b.getPage("/ui/"); status != http.StatusUnauthorized || !strings.Contains(body, how.says) {
				t.Errorf("%s, master %d: %d %s, want %q", how.name, i, status, body, how.says)
			}
		}
	}
}

// A login with the cluster key has full access.
func TestLoginWithClusterKey(t *testing.T) {
	k := startKeyedCluster(t, 3)
	for i, m := range k.masters {
		b := k.newBrowser(m)
		b.logIn("")
		if _, body := b.getPage("/ui/"); !strings.Contains(body, "cluster key") {
			t.Errorf("master %d: the page does not say who has logged in: %s", i, body)
		}
		if status, body := k.request(b.client, m, "", "POST", "/v1/tokens", `{"name": "t`+string(rune('0'+i))+`", "may": ["work"]}`); status != http.StatusOK {
			t.Errorf("master %d: %d %s", i, status, body)
		}
	}
}

// A page that loses its master continues at another master with a ticket. A ticket works once, only
// at that master, and only while the login is valid.
func TestFailoverTicketsAreSingleUse(t *testing.T) {
	k := startKeyedCluster(t, 3)
	ada := k.createToken("ada", "watch")
	for _, m := range k.masters {
		k.awaitCatchUp(m)
	}
	b := k.newBrowser(k.masters[0])
	b.logIn(ada)
	resp := k.openRequest(b.client, b.master, "", "GET", "/ui/live", "")
	defer resp.Body.Close()
	var tickets map[string]string
	for lines := bufio.NewScanner(resp.Body); tickets == nil && lines.Scan(); {
		if data, found := strings.CutPrefix(lines.Text(), `data: {"127.`); found {
			if err := json.Unmarshal([]byte(`{"127.`+data), &tickets); err != nil {
				t.Fatal(err)
			}
		}
	}
	one, two := k.masters[1], k.masters[2]
	if len(tickets) != 2 || tickets[one.addr] == "" || tickets[two.addr] == "" {
		t.Fatalf("got tickets %v, want them for %s and %s", tickets, one.addr, two.addr)
	}
	for _, tt := range []struct {
		name, ticket string
		at           *testMaster
		status       int
	}{
		{"for another master", tickets[one.addr], two, http.StatusForbidden},
		{"at its master", tickets[one.addr], one, http.StatusOK},
		{"again", tickets[one.addr], one, http.StatusForbidden},
		{"changed", tickets[two.addr][1:], two, http.StatusForbidden},
	} {
		other := k.newBrowser(tt.at)
		status, body := other.postForm("/ui/login", url.Values{"code": {tt.ticket}, "to": {"/ui/queues?lost=n1"}})
		if status != tt.status || (status == http.StatusOK && !strings.Contains(body, "n1 was lost")) {
			t.Errorf("%s: %d %s, want %d", tt.name, status, body, tt.status)
		}
	}
	k.request(k.rootClient, k.masters[0], "", "DELETE", "/v1/tokens/ada", "")
	k.awaitCatchUp(two)
	if status, body := k.newBrowser(two).postForm("/ui/login", url.Values{"code": {tickets[two.addr]}}); status != http.StatusForbidden || !strings.Contains(body, "was revoked") {
		t.Errorf("a ticket of a removed token: %d %s", status, body)
	}
}

// Browsers send cookies to every port of a host, and one host may run several clusters.
func TestLoginsToTwoClustersCoexist(t *testing.T) {
	one, two := startKeyedCluster(t, 1), startKeyedCluster(t, 1)
	b := one.newBrowser(one.masters[0])
	other := two.newBrowser(two.masters[0])
	other.client.Jar = b.client.Jar
	b.logIn("")
	other.logIn("")
	if status, body := b.getPage("/ui/"); status != http.StatusOK || !strings.Contains(body, "Log out") {
		t.Errorf("after a login to another cluster: %d %s", status, body)
	}
}

// A master accepts the host names in its certificates. For any other name, the error explains how
// to add it.
func TestCertificateNamesAreAllowedHosts(t *testing.T) {
	k := startKeyedCluster(t, 1)
	m := k.masters[0]
	for host, want := range map[string]int{k.key.Pin().String() + ".taskraft.internal": http.StatusOK, "elsewhere.example": http.StatusMisdirectedRequest} {
		if status, body := k.request(k.rootClient, m, "", "GET", "/v1/queues", "", "Host", host); status != want {
			t.Errorf("%s: %d %s, want %d", host, status, body, want)
		}
	}
	if status, body := k.request(k.anonClient, m, "", "GET", "/ui/", "", "Host", "elsewhere.example", "Accept", "text/html"); status != http.StatusMisdirectedRequest || !strings.Contains(body, "--http-host") {
		t.Errorf("the dashboard under another name: %d %s", status, body)
	}
	if status, body := k.newBrowser(m).getPage("/ui"); status != http.StatusUnauthorized || !strings.Contains(body, "<form") {
		t.Errorf("without the last slash: %d %s", status, body)
	}
}
