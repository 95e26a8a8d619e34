package e2e

import (
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// dashboardHost is a host name that resolves to every master. The browser does not share its
// cookies with 127.0.0.1.
const dashboardHost = "tasks.example"

// newTrustingBrowser opens a tab that accepts the certificates of the trusted masters. If none are
// given, it accepts any certificate.
func newTrustingBrowser(t *testing.T, width, height int, trusted ...*localcluster.Master) *browser {
	t.Helper()
	trust := chromedp.Flag("ignore-certificate-errors", true)
	if len(trusted) > 0 {
		var keys []string
		for _, m := range trusted {
			conn, err := tls.Dial("tcp", m.HTTP, &tls.Config{InsecureSkipVerify: true})
			must(t, err)
			sum := sha256.Sum256(conn.ConnectionState().PeerCertificates[0].RawSubjectPublicKeyInfo)
			must(t, conn.Close())
			keys = append(keys, base64.StdEncoding.EncodeToString(sum[:]))
		}
		trust = chromedp.Flag("ignore-certificate-errors-spki-list", strings.Join(keys, ","))
	}
	return newBrowser(t, width, height, trust, chromedp.Flag("host-resolver-rules", "MAP "+dashboardHost+" 127.0.0.1"))
}

// startDashboardWithKey starts a cluster with a cluster key, and with one task in each of the
// queues mail and reports. It returns the paths of the key and of the token ada, which may watch
// everything but operate only mail.
func startDashboardWithKey(t *testing.T) (c *localcluster.Cluster, key, adaTokenFile string) {
	t.Helper()
	key, _ = newKey(t)
	c = newClusterWithKey(t, binary, key, "--http-host", dashboardHost)
	adaTokenFile = filepath.Join(t.TempDir(), "ada.token")
	mustRunCLI(t, c, "token", "create", "ada", "--may", "watch", "--may", "operate:mail", "--out", adaTokenFile, "--cluster-key-file", key)
	for _, queue := range []string{"mail", "reports"} {
		mustRunCLI(t, c, "submit", "--kind", "none", "--queue", queue, "--cluster-key-file", key)
	}
	return c, key, adaTokenFile
}

// dashboardURL returns the URL of a master's dashboard under dashboardHost.
func dashboardURL(m *localcluster.Master) string {
	return "https://" + strings.Replace(m.HTTP, "127.0.0.1", dashboardHost, 1) + "/ui/"
}

// requestLoginCode gets a dashboard login code from m for the token in tokenFile.
func requestLoginCode(t *testing.T, c *localcluster.Cluster, m *localcluster.Master, tokenFile string) string {
	t.Helper()
	code, _, _ := strings.Cut(mustRunCLI(t, c, "ui", "--code", "--http", m.HTTP, "--token-file", tokenFile), "\n")
	return code
}

func (b *browser) logIn(code string) {
	b.t.Helper()
	b.waitForText("main", "Log in")
	b.run(chromedp.SendKeys("[name=code]", code))
	b.clickButton("Log in")
}

// TestDashboardLogin checks that a user logs in with a code, sees only the permitted actions, and
// is logged out on request or when the token is revoked.
func TestDashboardLogin(t *testing.T) {
	c, key, ada := startDashboardWithKey(t)
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	b := newTrustingBrowser(t, 1280, 860)
	b.open(dashboardURL(leader) + "queues")
	b.checkAccessibility("the login")
	b.saveScreenshot("login")
	b.logIn("abcd-efgh-jkmn")
	b.waitForText("main", "login code: it was already used")
	b.checkAccessibility("a refused login")
	b.logIn(requestLoginCode(t, c, leader, ada))
	b.waitForText("h1", "Queues")
	b.waitForText(".viewer", "ada")
	b.checkAccessibility("a page with its viewer")
	b.clickButton("Pause mail")
	b.waitForText("#says", "paused")
	if evalJS[bool](b, `[...document.querySelectorAll("button")].some((x) => x.ariaLabel === "Pause reports")`) {
		t.Error("there is a button for a queue in which ada may do nothing")
	}
	b.clickButton("Log out")
	b.waitForText("main", "You are logged out")
	b.open(dashboardURL(leader) + "queues")
	b.logIn(requestLoginCode(t, c, leader, ada))
	b.waitForText("h1", "Queues")

	checkTokenPages(t, c, leader, key)

	// The open page notices the revocation without a reload.
	mustRunCLI(t, c, "token", "remove", "ada", "--yes", "--cluster-key-file", key)
	b.waitForText("main", "token ada was revoked by")
	b.waitForText("main", "Log in")
	b.checkNoErrors()

	for name, media := range map[string]string{"dark": "dark", "narrow": "light"} {
		width := map[string]int{"dark": 1280, "narrow": 390}[name]
		b := newTrustingBrowser(t, width, 860)
		b.run(cdpAction(emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: media}}}))
		b.open(dashboardURL(leader))
		b.checkAccessibility("the login, " + name)
		b.saveScreenshot("login-" + name)
		if overflow := evalJS[int](b, "document.documentElement.scrollWidth - innerWidth"); overflow > 0 {
			t.Errorf("the login is %d pixels wider than a screen of %d", overflow, width)
		}
	}
}

// TestTeamDashboard logs in with a token that has a role in only one of two queues, and checks that
// the other queue is hidden until the token gets a role there.
func TestTeamDashboard(t *testing.T) {
	t.Parallel()
	c, key, ada := startDashboardWithKey(t)
	mustRunCLI(t, c, "token", "allow", "ada", "--only", "--may", "operate:mail", "--cluster-key-file", key)
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	b := newTrustingBrowser(t, 1280, 860)
	b.open(dashboardURL(leader))
	b.logIn(requestLoginCode(t, c, leader, ada))
	b.waitForText("#q-mail", "mail")
	b.checkAccessibility("a team's overview")
	b.saveScreenshot("team")
	for _, absent := range []string{"reports", "Workers", "Batches"} {
		if strings.Contains(evalJS[string](b, "document.body.textContent"), absent) {
			t.Errorf("the team's overview has %q", absent)
		}
	}
	mustRunCLI(t, c, "token", "allow", "ada", "--may", "watch:reports", "--cluster-key-file", key)
	b.waitForText("#q-reports", "reports")
	b.checkNoErrors()
}

// TestLoginSurvivesLeaderKill kills the leader while its page is open. The page must move to
// another master, for which the browser has no cookie, and the user must stay logged in.
func TestLoginSurvivesLeaderKill(t *testing.T) {
	c, key, ada := startDashboardWithKey(t)
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	b := newTrustingBrowser(t, 1280, 860)
	leaderOnlyTab := newTrustingBrowser(t, 1280, 860, leader)
	for _, b := range []*browser{b, leaderOnlyTab} {
		b.open(dashboardURL(leader) + "queues")
		b.logIn(requestLoginCode(t, c, leader, ada))
		b.waitForText("h1", "Queues")
		b.waitUntil("document.body.dataset.tickets === '2'")
	}

	must(t, leader.Kill())
	leaderOnlyTab.waitForText("#choose", "Continue on another master") // the user must accept the other masters' certificates first
	if links := evalJS[int](leaderOnlyTab, `[...document.querySelectorAll("#choose a")].filter((a) => a.pathname === "/ui/login" && a.hash).length`); links != 2 {
		t.Errorf("there are %d links to other masters, want 2", links)
	}
	b.waitForText("#says", leader.Name+" was lost")
	b.waitForText(".viewer", "ada")
	if host := evalJS[string](b, "location.hostname + location.hash"); host != "127.0.0.1" {
		t.Errorf("the page is at %s, want another host and no ticket in its address", host)
	}
	mustRunCLI(t, c, "submit", "--kind", "none", "--queue", "after-the-kill", "--cluster-key-file", key)
	b.waitForText("main", "after-the-kill")
	b.clickButton("Pause mail")
	b.waitForText("#says", "paused")
	b.checkNoErrors()
}

// TestUICommand checks that taskraft ui opens the dashboard in a browser, without a certificate or
// a warning. The page must survive a kill of the master that serves it, and a second browser must
// not get access.
func TestUICommand(t *testing.T) {
	c, key, ada := startDashboardWithKey(t)
	dir := t.TempDir()
	opened := filepath.Join(dir, "opened")
	must(t, os.WriteFile(filepath.Join(dir, "xdg-open"), []byte("#!/bin/sh\necho \"$1\" >"+opened+".new && mv "+opened+".new "+opened+"\n"), 0o700))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	ctx := withTimeout(t, 4*time.Minute)
	ui := startCLI(ctx, t, c, "ui", "--token-file", ada)
	must(t, localcluster.Poll(ctx, 20*time.Millisecond, "a browser is opened", func() bool { _, err := os.Stat(opened); return err == nil }))
	file := strings.TrimSpace(mustReadFile(t, opened))
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the browser's file: %v, %v, want it to be for its user alone", info, err)
	}

	b := newBrowser(t, 1280, 860)
	b.open("file://" + file)
	b.waitForText("h1", "Overview")
	b.waitForText(".viewer", "ada")
	page := evalJS[string](b, "location.href")
	b.open(strings.TrimSuffix(page, "ui/") + "ui/queues")
	b.clickButton("Pause mail")
	b.waitForText("#says", "paused")
	other := newBrowser(t, 1280, 860)
	for _, address := range []string{page, strings.TrimSpace(ui.stdout.String())} {
		other.open(address)
		other.waitForText("main", "its code has been used")
	}

	name := evalJS[string](b, "document.body.dataset.name")
	for _, m := range c.Masters() {
		if m.Name == name {
			must(t, m.Kill())
		}
	}
	b.waitForText("#says", "This page is now served by")
	mustRunCLI(t, c, "submit", "--kind", "none", "--queue", "after-the-kill", "--cluster-key-file", key)
	b.waitForText("main", "after-the-kill")
	b.clickButton("Log out")
	b.waitForText("main", "You are logged out")
	if code := ui.waitExitCode(t); code != 0 {
		t.Errorf("taskraft ui ended with code %d: %s", code, ui.stderr.String())
	}
	if _, err := os.Stat(file); !os.IsNotExist(err) {
		t.Errorf("the browser's file is still there: %v", err)
	}
	b.checkNoErrors()
}
