package e2e

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/taskraft/taskraft/lab/ingress"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/server/sso/ssotest"
)

// isolatedCLI runs the CLI in a network namespace from which only one address is reachable.
type isolatedCLI struct {
	t            *testing.T
	netNamespace *os.File
	dir          string
	env          []string
}

func newIsolatedCLI(t *testing.T, addr, target string, env ...string) *isolatedCLI {
	outside, err := ingress.NewIsolatedNetwork(addr, target)
	if errors.Is(err, os.ErrPermission) {
		t.Skipf("no network namespaces here: %v", err)
	}
	must(t, err)
	t.Cleanup(func() { must(t, outside.Close()) })
	dir := t.TempDir()
	return &isolatedCLI{t, outside.Net, dir, append(env, "XDG_CONFIG_HOME="+dir, "PATH="+os.Getenv("PATH"))}
}

func (cli *isolatedCLI) try(stdin, line string) (string, error) {
	var out bytes.Buffer
	cmd := exec.CommandContext(withTimeout(cli.t, 3*time.Minute), binary, strings.Fields(line)...)
	cmd.Env, cmd.Dir = cli.env, cli.dir
	cmd.Stdin = strings.NewReader(stdin)
	cmd.Stdout = &out
	cmd.Stderr = &out
	err := localcluster.RunInNetwork(cli.netNamespace, cmd.Run)
	return out.String(), err
}

func (cli *isolatedCLI) expectOutput(line, want string) {
	cli.t.Helper()
	if out, err := cli.try("", line); err != nil || !strings.Contains(out, want) {
		cli.t.Fatalf("taskraft %s: %v, want %q in:\n%s", line, err, want, out)
	}
}

// checkCommands runs commands that need the leader, each master, and the masters' HTTP ports. It
// then kills the leader, and runs a task.
func (cli *isolatedCLI) checkCommands(c *localcluster.Cluster) {
	for _, m := range c.Masters() {
		must(cli.t, c.AwaitCatchUp(withTimeout(cli.t, time.Minute), m))
	}
	if out, err := cli.try("", "cluster status"); err != nil || strings.Count(out, "follower") != 2 {
		cli.t.Fatalf("status: %v\n%s", err, out)
	}
	cli.expectOutput("api GET /v1/whoami", "admin")
	cli.expectOutput("snapshot save backup", "")
	cli.expectOutput("debug bundle --cpu-profile 0s bundle.zip", "")
	cli.expectOutput("submit --queue far -- echo hello", "1")

	leader, err := c.Leader(withTimeout(cli.t, time.Minute))
	must(cli.t, err)
	must(cli.t, leader.Kill())
	cli.expectOutput("worker run --queue far --allow-command echo --exit-when-done", "")
	cli.expectOutput("task wait 1", "hello")
}

func TestLoginAndCLIThroughAnIngress(t *testing.T) {
	t.Parallel()
	for _, kind := range ingress.Kinds {
		t.Run(kind, func(t *testing.T) {
			key, _ := newKey(t)
			c := newClusterWithKey(t, binary, key, "--http-host", ingress.Host)
			admin := func(line string, more ...string) string {
				return mustRunCLI(t, c, append(append(strings.Fields(line), more...), "--cluster-key-file", key)...)
			}
			ca, err := exec.CommandContext(t.Context(), binary, "key", "ca", "--cluster-key-file", key).Output()
			must(t, err)
			cfg := ingress.Config{Kind: kind, Manual: repoRoot + "/docs/operate/ingress.md", Dir: t.TempDir(), MastersCA: ca}
			for _, m := range c.Masters() {
				cfg.Masters = append(cfg.Masters, m.HTTP)
			}
			proxy, err := ingress.Start(t.Context(), cfg)
			if errors.Is(err, exec.ErrNotFound) {
				t.Skipf("%s is not installed", kind)
			}
			must(t, err)
			t.Cleanup(func() { must(t, proxy.Kill()) })

			provider := ssotest.Start(t)
			providerCA := filepath.Join(t.TempDir(), "provider.pem")
			must(t, os.WriteFile(providerCA, []byte(provider.CA), 0o600))
			provider.SetUser(ssotest.Claims{"sub": "ada", "email": "ada@example.com", "email_verified": true}, nil)
			admin("issuer set corp", "--client-id", ssotest.ClientID, "--url", provider.URL, "--redirect-url", proxy.URL+"/ui/login/callback", "--provider-ca", providerCA)
			admin("issuer allow corp --claim email=ada@example.com --may admin")

			b := newBrowser(t, 1200, 800, chromedp.IgnoreCertErrors)
			b.startSignIn(proxy.URL + "/ui/")
			b.waitForText("body:has(.viewer), [role=alert]", "ada@example.com")
			b.startSignIn(proxy.URL + "/ui/login/cli")
			b.waitForText("main", "use "+proxy.URL+" as the masters' address")

			l := newIsolatedCLI(t, proxy.Addr, proxy.Addr)
			if out, err := l.try(evalJS[string](b, "document.querySelector('#token').innerText"), "login --sso "+proxy.URL); err != nil {
				t.Fatalf("login: %v\n%s", err, out)
			}
			l.expectOutput("token create helper --may watch", "TASKRAFT_MASTERS="+proxy.URL+"\n")
			l.checkCommands(c)
		})
	}
}

func TestCLIThroughAForwardToAFollower(t *testing.T) {
	t.Parallel()
	key, _ := newKey(t)
	c := newClusterWithKey(t, binary, key)
	followers, err := c.Followers(withTimeout(t, time.Minute))
	must(t, err)
	const forward = "127.0.0.1:7400"
	newIsolatedCLI(t, forward, followers[0].GRPC, "TASKRAFT_MASTERS="+forward, "TASKRAFT_TOKEN_FILE="+newToken(t, c, key, "ada", "admin")).checkCommands(c)
}
