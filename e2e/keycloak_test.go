package e2e

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// TestKeycloakSignIn follows docs/operate/sso.md. The dashboard is at tasks.example and Keycloak at 127.0.0.1, which
// are different sites for SameSite cookies.
func TestKeycloakSignIn(t *testing.T) {
	needKeycloak(t)
	s := newSignOnSite(t)
	ada := newTrusting(t, 1280, 860)
	s.signInAcrossFailover(ada)
	s.rejectOtherGroup()
	s.logInCLIWithRotatedKey(ada)
	s.restartWithoutKeycloak(ada)

	s.admin("issuer revoke corp --claim groups=billing")
	ada.shows("main", "Sign in with corp") // the open page notices
	if out, err := s.person("", "queue pause billing.invoices"); err == nil || !strings.Contains(out, "the login has ended") {
		t.Errorf("the CLI after the rule was removed: %v: %s", err, out)
	}
	ada.clean()
}

// signOnSite is a cluster behind a load balancer, with Keycloak as its issuer.
type signOnSite struct {
	t                   *testing.T
	cluster             *localcluster.Cluster
	keycloak            *keycloak
	url, key, configDir string
	preferred           atomic.Pointer[localcluster.Master] // gets all requests while it runs
}

func newSignOnSite(t *testing.T) *signOnSite {
	s := &signOnSite{t: t, configDir: t.TempDir()}
	secret, secretFile := rand.Text(), filepath.Join(t.TempDir(), "oidc.secret")
	must(t, os.WriteFile(secretFile, []byte(secret+"\n"), 0o600))
	s.key, _ = newKey(t)
	s.cluster = newClusterWithKey(t, binary, s.key, "--http-host", lockedName, "--oidc-secret-file", secretFile)
	balancer := s.startBalancer()
	s.url = strings.Replace(balancer.URL, "127.0.0.1", lockedName, 1)
	callback := s.url + "/ui/login/callback"
	s.keycloak = startKeycloak(t, balancer, callback, secret)

	s.admin("issuer set corp --client-id taskraft", "--url", s.keycloak.url+"/realms/shop", "--redirect-url", callback, "--provider-ca", s.keycloak.caFile)
	s.admin("issuer allow corp --claim groups=oncall --may operate")
	s.admin("issuer allow corp --claim groups=billing --may operate:billing.* --may submit:billing.*")
	s.admin("submit --kind none --queue billing.invoices")
	s.admin("submit --kind none --queue payroll")
	return s
}

// startBalancer starts a proxy that sends each request to the next master that accepts a connection.
func (s *signOnSite) startBalancer() *httptest.Server {
	var turn atomic.Int32
	dial := func(ctx context.Context, network, _ string) (conn net.Conn, err error) {
		all, n := s.cluster.Masters(), int(turn.Add(1))
		for _, m := range []*localcluster.Master{s.preferred.Load(), all[n%len(all)], all[(n+1)%len(all)]} {
			if m != nil && conn == nil {
				conn, err = new(net.Dialer).DialContext(ctx, network, m.HTTP)
			}
		}
		return conn, err
	}
	quiet := slog.NewLogLogger(slog.DiscardHandler, 0)
	server := httptest.NewUnstartedServer(http.MaxBytesHandler(&httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "https", r.In.Host },
		Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}},
		ErrorLog:  quiet,
	}, 1<<20))
	server.Config.ErrorLog = quiet
	server.StartTLS()
	s.t.Cleanup(server.Close)
	return server
}

// admin runs a command with the cluster key.
func (s *signOnSite) admin(line string, more ...string) string {
	s.t.Helper()
	return cli(s.t, s.cluster, append(append(strings.Fields(line), more...), "--cluster-key-file", s.key)...)
}

// person runs a command with only what taskraft login has saved.
func (s *signOnSite) person(stdin, line string) (string, error) {
	cmd := exec.CommandContext(within(s.t, time.Minute), binary, strings.Fields(line)...)
	cmd.Env, cmd.Stdin = []string{"XDG_CONFIG_HOME=" + s.configDir}, strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s *signOnSite) personSees(stdin, line, want string) {
	s.t.Helper()
	if out, err := s.person(stdin, line); err != nil || !strings.Contains(out, want) {
		s.t.Fatalf("taskraft %s: %v, want %q in:\n%s", line, err, want, out)
	}
}

func (b *browser) beginSignIn(url string) {
	b.t.Helper()
	b.open(url)
	b.shows("a.sign-in", "Sign in with corp")
	b.run(chromedp.Click("a.sign-in"))
}

// fillKeycloakForm waits for Keycloak's page. Every user's password is the user name.
func (b *browser) fillKeycloakForm(user string) {
	b.t.Helper()
	b.until("document.readyState === 'complete' && !!document.querySelector('#kc-login')")
	b.run(chromedp.SendKeys("#username", user), chromedp.SendKeys("#password", user))
}

// signInAcrossFailover begins a sign-in at the leader, and kills the leader before the callback.
func (s *signOnSite) signInAcrossFailover(b *browser) {
	t, wanted := s.t, s.url+"/ui/tasks?queue=billing.invoices&state=ready"
	leader, err := s.cluster.Leader(within(t, time.Minute))
	must(t, err)
	s.preferred.Store(leader)
	b.beginSignIn(wanted)
	b.fillKeycloakForm("ada")
	must(t, leader.Kill())
	b.press("Sign In")
	b.shows("body:has(.viewer), [role=alert]", "ada@example.com")
	if at := value[string](b, "location.href"); at != wanted {
		t.Errorf("the sign-in has led to %s, want %s", at, wanted)
	}
	b.open(s.url + "/ui/queues")
	b.shows("main", "billing.invoices")
	if strings.Contains(value[string](b, "document.body.textContent"), "payroll") {
		t.Error("the page has another team's queue")
	}
	s.preferred.Store(nil)
	must(t, leader.Start())
	must(t, s.cluster.AwaitCatchUp(within(t, time.Minute), leader))
}

func (s *signOnSite) rejectOtherGroup() {
	b := newTrusting(s.t, 1280, 860)
	b.beginSignIn(s.url + "/ui/")
	b.fillKeycloakForm("sam")
	b.press("Sign In")
	b.shows("[role=alert]", "sales")
	if status := value[int](b, "performance.getEntriesByType('navigation')[0].responseStatus"); status != http.StatusForbidden {
		s.t.Errorf("a person without a rule gets status %d", status)
	}
	if tokens := s.admin("token list"); strings.Contains(tokens, "sam@") {
		s.t.Errorf("a person without a rule has a token:\n%s", tokens)
	}
	b.clean()
}

// logInCLIWithRotatedKey signs in again, with an ID token whose key the masters have not seen.
func (s *signOnSite) logInCLIWithRotatedKey(b *browser) {
	changes := func() int { return strings.Count(s.admin("events --since oldest --type issuer_set"), "corp") }
	before := changes()
	s.keycloak.rotateKey(s.t)
	b.beginSignIn(s.url + "/ui/login/cli") // Keycloak remembers the person
	b.shows("main", "TASKRAFT_MASTERS=127.0.0.1:")
	s.personSees(value[string](b, "document.querySelector('#token').innerText"), "login --sso "+s.url, "logged in as ada@example.com")
	s.personSees("", "queue pause billing.invoices", "paused")
	if out, err := s.person("", "queue pause payroll"); err == nil {
		s.t.Errorf("the person has paused another team's queue: %s", out)
	}
	must(s.t, localcluster.Poll(within(s.t, time.Minute), time.Second, "events show the new key and name the person", func() bool {
		return changes() > before && strings.Contains(s.admin("events --since oldest --queue billing.invoices"), "ada@example.com")
	}))
}

// restartWithoutKeycloak uses both logins through a master that has never reached Keycloak since its start.
func (s *signOnSite) restartWithoutKeycloak(b *browser) {
	t := s.t
	must(t, s.keycloak.Kill())
	m, err := s.cluster.Leader(within(t, time.Minute))
	must(t, err)
	must(t, m.Stop())
	must(t, m.Start())
	must(t, s.cluster.AwaitCatchUp(within(t, time.Minute), m))
	s.preferred.Store(m)
	b.open(s.url + "/ui/queues")
	b.until(fmt.Sprintf("document.body.dataset.name === %q", m.Name))
	b.press("Resume billing.invoices")
	b.shows("#says", "resumed")
	b.shows(".viewer", "ada@example.com")
	s.personSees("", "queue list --masters "+m.GRPC, "billing.invoices")
}
