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
	requireKeycloak(t)
	s := newSSOFixture(t)
	ada := newTrustingBrowser(t, 1280, 860)
	s.signInAcrossFailover(ada)
	s.checkOtherGroupRejected()
	s.logInCLIWithRotatedKey(ada)
	s.restartWithoutKeycloak(ada)

	s.runAsAdmin("issuer revoke corp --claim groups=billing")
	ada.waitForText("main", "Sign in with corp") // the open page notices the revocation
	if out, err := s.runAsUser("", "queue pause billing.invoices"); err == nil || !strings.Contains(out, "the login has ended") {
		t.Errorf("the CLI after the rule was removed: %v: %s", err, out)
	}
	ada.checkNoErrors()
}

// ssoFixture is a cluster behind a load balancer, with Keycloak as its issuer.
type ssoFixture struct {
	t                   *testing.T
	cluster             *localcluster.Cluster
	keycloak            *keycloakServer
	url, key, configDir string
	preferred           atomic.Pointer[localcluster.Master] // if set, the balancer tries this master first
}

func newSSOFixture(t *testing.T) *ssoFixture {
	s := &ssoFixture{t: t, configDir: t.TempDir()}
	secret := rand.Text()
	secretFile := filepath.Join(t.TempDir(), "oidc.secret")
	must(t, os.WriteFile(secretFile, []byte(secret+"\n"), 0o600))
	s.key, _ = newKey(t)
	s.cluster = newClusterWithKey(t, binary, s.key, "--http-host", dashboardHost, "--oidc-secret-file", secretFile)
	balancer := s.startBalancer()
	s.url = strings.Replace(balancer.URL, "127.0.0.1", dashboardHost, 1)
	callback := s.url + "/ui/login/callback"
	s.keycloak = startKeycloak(t, balancer, callback, secret)

	s.runAsAdmin("issuer set corp --client-id taskraft", "--url", s.keycloak.url+"/realms/shop", "--redirect-url", callback, "--provider-ca", s.keycloak.caFile)
	s.runAsAdmin("issuer allow corp --claim groups=oncall --may operate")
	s.runAsAdmin("issuer allow corp --claim groups=billing --may operate:billing.* --may submit:billing.*")
	s.runAsAdmin("submit --kind none --queue billing.invoices")
	s.runAsAdmin("submit --kind none --queue payroll")
	return s
}

// startBalancer starts a proxy that sends each request to the next master that accepts a connection.
func (s *ssoFixture) startBalancer() *httptest.Server {
	var requestCount atomic.Int32
	dial := func(ctx context.Context, network, _ string) (conn net.Conn, err error) {
		all, n := s.cluster.Masters(), int(requestCount.Add(1))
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

// runAsAdmin runs a CLI command with the cluster key.
func (s *ssoFixture) runAsAdmin(line string, more ...string) string {
	s.t.Helper()
	return mustRunCLI(s.t, s.cluster, append(append(strings.Fields(line), more...), "--cluster-key-file", s.key)...)
}

// runAsUser runs a CLI command with only the credentials that taskraft login has saved.
func (s *ssoFixture) runAsUser(stdin, line string) (string, error) {
	cmd := exec.CommandContext(withTimeout(s.t, time.Minute), binary, strings.Fields(line)...)
	cmd.Env = []string{"XDG_CONFIG_HOME=" + s.configDir}
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s *ssoFixture) expectUserOutput(stdin, line, want string) {
	s.t.Helper()
	if out, err := s.runAsUser(stdin, line); err != nil || !strings.Contains(out, want) {
		s.t.Fatalf("taskraft %s: %v, want %q in:\n%s", line, err, want, out)
	}
}

func (b *browser) startSignIn(url string) {
	b.t.Helper()
	b.open(url)
	b.waitForText("a.sign-in", "Sign in with corp")
	b.run(chromedp.Click("a.sign-in"))
}

// fillKeycloakForm waits for Keycloak's sign-in form, and fills it in. Every user's password equals
// the user name.
func (b *browser) fillKeycloakForm(user string) {
	b.t.Helper()
	b.waitUntil("document.readyState === 'complete' && !!document.querySelector('#kc-login')")
	b.run(chromedp.SendKeys("#username", user), chromedp.SendKeys("#password", user))
}

// signInAcrossFailover starts a sign-in at the leader, and kills the leader before the callback.
func (s *ssoFixture) signInAcrossFailover(b *browser) {
	t := s.t
	targetURL := s.url + "/ui/tasks?queue=billing.invoices&state=ready"
	leader, err := s.cluster.Leader(withTimeout(t, time.Minute))
	must(t, err)
	s.preferred.Store(leader)
	b.startSignIn(targetURL)
	b.fillKeycloakForm("ada")
	must(t, leader.Kill())
	b.clickButton("Sign In")
	b.waitForText("body:has(.viewer), [role=alert]", "ada@example.com")
	if gotURL := evalJS[string](b, "location.href"); gotURL != targetURL {
		t.Errorf("the sign-in has led to %s, want %s", gotURL, targetURL)
	}
	b.open(s.url + "/ui/queues")
	b.waitForText("main", "billing.invoices")
	if strings.Contains(evalJS[string](b, "document.body.textContent"), "payroll") {
		t.Error("the page has another team's queue")
	}
	s.preferred.Store(nil)
	must(t, leader.Start())
	must(t, s.cluster.AwaitCatchUp(withTimeout(t, time.Minute), leader))
}

func (s *ssoFixture) checkOtherGroupRejected() {
	b := newTrustingBrowser(s.t, 1280, 860)
	b.startSignIn(s.url + "/ui/")
	b.fillKeycloakForm("sam")
	b.clickButton("Sign In")
	b.waitForText("[role=alert]", "sales")
	if status := evalJS[int](b, "performance.getEntriesByType('navigation')[0].responseStatus"); status != http.StatusForbidden {
		s.t.Errorf("a person without a rule gets status %d", status)
	}
	if tokens := s.runAsAdmin("token list"); strings.Contains(tokens, "sam@") {
		s.t.Errorf("a person without a rule has a token:\n%s", tokens)
	}
	b.checkNoErrors()
}

// logInCLIWithRotatedKey signs in again, with an ID token whose key the masters have not seen.
func (s *ssoFixture) logInCLIWithRotatedKey(b *browser) {
	changes := func() int { return strings.Count(s.runAsAdmin("events --since oldest --type issuer_set"), "corp") }
	before := changes()
	s.keycloak.rotateKey(s.t)
	b.startSignIn(s.url + "/ui/login/cli") // the user is still signed in at Keycloak
	b.waitForText("main", "TASKRAFT_MASTERS=127.0.0.1:")
	s.expectUserOutput(evalJS[string](b, "document.querySelector('#token').innerText"), "login --sso "+s.url, "logged in as ada@example.com")
	s.expectUserOutput("", "queue pause billing.invoices", "paused")
	if out, err := s.runAsUser("", "queue pause payroll"); err == nil {
		s.t.Errorf("the person has paused another team's queue: %s", out)
	}
	must(s.t, localcluster.Poll(withTimeout(s.t, time.Minute), time.Second, "events show the new key and name the person", func() bool {
		return changes() > before && strings.Contains(s.runAsAdmin("events --since oldest --queue billing.invoices"), "ada@example.com")
	}))
}

// restartWithoutKeycloak kills Keycloak and restarts a master. The browser's and the CLI's logins
// must both work through that master, although it has not reached Keycloak since its start.
func (s *ssoFixture) restartWithoutKeycloak(b *browser) {
	t := s.t
	must(t, s.keycloak.Kill())
	m, err := s.cluster.Leader(withTimeout(t, time.Minute))
	must(t, err)
	must(t, m.Stop())
	must(t, m.Start())
	must(t, s.cluster.AwaitCatchUp(withTimeout(t, time.Minute), m))
	s.preferred.Store(m)
	b.open(s.url + "/ui/queues")
	b.waitUntil(fmt.Sprintf("document.body.dataset.name === %q", m.Name))
	b.clickButton("Resume billing.invoices")
	b.waitForText("#says", "resumed")
	b.waitForText(".viewer", "ada@example.com")
	s.expectUserOutput("", "queue list --masters "+m.GRPC, "billing.invoices")
}
