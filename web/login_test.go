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

// browser is somebody without a token or certificate, who keeps cookies and follows links.
type browser struct {
	*keyed
	client *http.Client
	at     *master
}

func (k *keyed) browser(m *master) *browser {
	k.t.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		k.t.Fatal(err)
	}
	return &browser{k, &http.Client{Transport: k.anybody.Transport, Jar: jar, Timeout: 2 * time.Minute}, m}
}

// see opens a page as browsers do.
func (b *browser) see(path string) (int, string) {
	b.t.Helper()
	return b.ask(b.client, b.at, "", "GET", path, "", "Accept", "text/html,*/*;q=0.8")
}

// send sends a form of the master's page.
func (b *browser) send(path string, form url.Values) (int, string) {
	b.t.Helper()
	return b.ask(b.client, b.at, "", "POST", path, form.Encode(),
		"Content-Type", "application/x-www-form-urlencoded", "Accept", "text/html", "Sec-Fetch-Site", "same-origin")
}

// code asks a master for a code: by a token's bearer, or for "" with the cluster key.
func (k *keyed) code(m *master, token string) string {
	k.t.Helper()
	c := k.anybody
	if token == "" {
		c = k.root
	}
	status, body := k.ask(c, m, token, "POST", "/ui/code", "")
	var answer struct{ Code string }
	if err := json.Unmarshal([]byte(body), &answer); err != nil || status != http.StatusOK || answer.Code == "" {
		k.t.Fatalf("a code: %d %s", status, body)
	}
	return answer.Code
}

func (b *browser) logIn(token string) {
	b.t.Helper()
	if status, body := b.send("/ui/login", url.Values{"code": {b.code(b.at, token)}, "to": {"/ui/queues"}}); status != http.StatusOK || !strings.Contains(body, "<h1>Queues</h1>") {
		b.t.Fatalf("log in: %d %s", status, body)
	}
}

func TestLogin(t *testing.T) {
	k := startKeyed(t, 3)
	ada := k.give("ada", "watch", "operate:mail")
	k.make("/v1/tasks", `{"queue": "mail"}`, "id")
	for i, m := range k.masters {
		k.follow(m)
		b := k.browser(m)
		if status, body := b.see("/ui/tasks?state=DEAD"); status != http.StatusUnauthorized || !strings.Contains(body, `value="/ui/tasks?state=DEAD"`) || strings.Contains(body, k.masters[(i+1)%3].addr) {
			t.Errorf("master %d, before the login: %d %s", i, status, body)
		}
		b.logIn(ada)
		status, body := b.see("/ui/")
		if status != http.StatusOK || !strings.Contains(body, "ada") || !strings.Contains(body, "Log out") {
			t.Errorf("master %d, after the login: %d %s", i, status, body)
		}
		// The leader decides about what the page asks for, also if another master shows it.
		for queue, want := range map[string]string{"mail": "paused", "other": "ada may operate mail, not other"} {
			if _, body = b.send("/ui/do", url.Values{"verb": {"queue.pause"}, "target": {queue}, "back": {"/ui/queues"}}); !strings.Contains(body, want) {
				t.Errorf("master %d, pause %s: want %q in %s", i, queue, want, body)
			}
		}
		if status, _ = b.send("/ui/logout", nil); status != http.StatusOK {
			t.Errorf("master %d, log out: %d", i, status)
		}
		if status, _ = b.see("/ui/"); status != http.StatusUnauthorized {
			t.Errorf("master %d, after the logout: %d", i, status)
		}
	}
	if _, body := k.ask(k.root, k.masters[0], "", "GET", "/v1/events?types=queue_paused", ""); !strings.Contains(body, `client:ada/127.0.0.1`) {
		t.Errorf("no event names who has logged in: %s", body)
	}
}

// What a code is good for: once, at any master, and for no more than its maker may do.
func TestCodes(t *testing.T) {
	k := startKeyed(t, 3)
	ada, mail := k.give("ada", "watch"), k.give("mail", "submit:mail")
	for _, m := range k.masters {
		k.follow(m)
	}
	here, other := k.browser(k.masters[0]), k.browser(k.masters[1])
	code, moved := k.code(here.at, ada), k.code(here.at, ada)
	for _, tt := range []struct {
		name   string
		b      *browser
		code   string
		status int
	}{
		{"at another master", other, moved, http.StatusOK},
		{"again at its own", k.browser(here.at), moved, http.StatusForbidden},
		{"again at a third", k.browser(k.masters[2]), moved, http.StatusForbidden},
		{"as people type it", here, " " + strings.ToUpper(strings.ReplaceAll(code, "-", " ")), http.StatusOK},
		{"again", k.browser(here.at), code, http.StatusForbidden},
		{"none", k.browser(here.at), "", http.StatusForbidden},
		{"a token", k.browser(here.at), ada, http.StatusForbidden},
	} {
		if status, body := tt.b.send("/ui/login", url.Values{"code": {tt.code}}); status != tt.status {
			t.Errorf("%s: %d %s, want %d", tt.name, status, body, tt.status)
		}
	}
	if status, body := k.ask(k.anybody, here.at, mail, "POST", "/ui/code", ""); status != http.StatusForbidden || !strings.Contains(body, "NO_RIGHT") {
		t.Errorf("a code for who may not see the dashboard: %d %s", status, body)
	}
	if status, body := k.ask(k.anybody, here.at, "", "POST", "/ui/code", ""); status != http.StatusUnauthorized {
		t.Errorf("a code for nobody: %d %s", status, body)
	}
	if status, body := here.ask(here.client, here.at, "", "POST", "/ui/login", "code=x", "Content-Type", "application/x-www-form-urlencoded", "Sec-Fetch-Site", "cross-site"); status != http.StatusForbidden || !strings.Contains(body, "CROSS_ORIGIN") {
		t.Errorf("a login that another page asks for: %d %s", status, body)
	}
}

// A session ends with its token, wherever it is shown, and so does what it has open.
func TestSessionEndsWithItsToken(t *testing.T) {
	k := startKeyed(t, 3)
	for _, how := range []struct{ name, method, path, body, says string }{
		{"renewed", "POST", "/v1/tokens/renewed:renew", `{"keep_old": "0s"}`, "token renewed was rotated"},
		{"removed", "DELETE", "/v1/tokens/removed", "", "token removed was revoked by"},
	} {
		token := k.give(how.name, "watch")
		var open []*http.Response
		var all []*browser
		for _, m := range k.masters {
			k.follow(m)
			b := k.browser(m)
			b.logIn(token)
			resp := k.open(b.client, m, "", "GET", "/ui/live", "")
			defer resp.Body.Close()
			all, open = append(all, b), append(open, resp)
		}
		if status, body := k.ask(k.root, k.masters[0], "", how.method, how.path, how.body); status != http.StatusOK {
			t.Fatalf("%d %s", status, body)
		}
		for i, b := range all {
			if _, err := io.Copy(io.Discard, open[i].Body); err != nil && strings.Contains(err.Error(), "Timeout") {
				t.Errorf("%s: an open page of master %d outlives its token: %v", how.name, i, err)
			}
			k.follow(b.at)
			if status, body := b.see("/ui/"); status != http.StatusUnauthorized || !strings.Contains(body, how.says) {
				t.Errorf("%s, master %d: %d %s, want %q", how.name, i, status, body, how.says)
			}
		}
	}
}

// Who has the cluster key may do everything, also with a session.
func TestLoginWithClusterKey(t *testing.T) {
	k := startKeyed(t, 3)
	for i, m := range k.masters {
		b := k.browser(m)
		b.logIn("")
		if _, body := b.see("/ui/"); !strings.Contains(body, "cluster key") {
			t.Errorf("master %d: the page does not say who has logged in: %s", i, body)
		}
		if status, body := k.ask(b.client, m, "", "POST", "/v1/tokens", `{"name": "t`+string(rune('0'+i))+`", "may": ["work"]}`); status != http.StatusOK {
			t.Errorf("master %d: %d %s", i, status, body)
		}
	}
}

// A page that loses its master goes on at another one with a ticket: once, there, and no longer than
// the login lasts.
func TestTickets(t *testing.T) {
	k := startKeyed(t, 3)
	ada := k.give("ada", "watch")
	for _, m := range k.masters {
		k.follow(m)
	}
	b := k.browser(k.masters[0])
	b.logIn(ada)
	resp := k.open(b.client, b.at, "", "GET", "/ui/live", "")
	defer resp.Body.Close()
	var tickets map[string]string
	for lines := bufio.NewScanner(resp.Body); tickets == nil && lines.Scan(); {
		if data, is := strings.CutPrefix(lines.Text(), `data: {"127.`); is {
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
		at           *master
		status       int
	}{
		{"for another master", tickets[one.addr], two, http.StatusForbidden},
		{"at its master", tickets[one.addr], one, http.StatusOK},
		{"again", tickets[one.addr], one, http.StatusForbidden},
		{"changed", tickets[two.addr][1:], two, http.StatusForbidden},
	} {
		other := k.browser(tt.at)
		status, body := other.send("/ui/login", url.Values{"code": {tt.ticket}, "to": {"/ui/queues?lost=n1"}})
		if status != tt.status || status == http.StatusOK && !strings.Contains(body, "n1 was lost") {
			t.Errorf("%s: %d %s, want %d", tt.name, status, body, tt.status)
		}
	}
	k.ask(k.root, k.masters[0], "", "DELETE", "/v1/tokens/ada", "")
	k.follow(two)
	if status, body := k.browser(two).send("/ui/login", url.Values{"code": {tickets[two.addr]}}); status != http.StatusForbidden || !strings.Contains(body, "was revoked") {
		t.Errorf("a ticket of a removed token: %d %s", status, body)
	}
}

// Browsers send cookies to every port of a host, and several clusters may be there.
func TestLoginsOfTwoClusters(t *testing.T) {
	one, two := startKeyed(t, 1), startKeyed(t, 1)
	b, other := one.browser(one.masters[0]), two.browser(two.masters[0])
	other.client.Jar = b.client.Jar
	b.logIn("")
	other.logIn("")
	if status, body := b.see("/ui/"); status != http.StatusOK || !strings.Contains(body, "Log out") {
		t.Errorf("after a login to another cluster: %d %s", status, body)
	}
}

// A master is known by the names of its certificates, and people learn why it is not by others.
func TestNamesOverTLS(t *testing.T) {
	k := startKeyed(t, 1)
	m := k.masters[0]
	for host, want := range map[string]int{k.key.Pin().String() + ".taskraft.internal": http.StatusOK, "elsewhere.example": http.StatusMisdirectedRequest} {
		if status, body := k.ask(k.root, m, "", "GET", "/v1/queues", "", "Host", host); status != want {
			t.Errorf("%s: %d %s, want %d", host, status, body, want)
		}
	}
	if status, body := k.ask(k.anybody, m, "", "GET", "/ui/", "", "Host", "elsewhere.example", "Accept", "text/html"); status != http.StatusMisdirectedRequest || !strings.Contains(body, "--http-host") {
		t.Errorf("the dashboard under another name: %d %s", status, body)
	}
	if status, body := k.browser(m).see("/ui"); status != http.StatusUnauthorized || !strings.Contains(body, "<form") {
		t.Errorf("without the last slash: %d %s", status, body)
	}
}
