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
	"github.com/taskraft/taskraft/sso/ssotest"
)

// laptop runs the CLI in a network that has one address.
type laptop struct {
	t   *testing.T
	net *os.File
	dir string
	env []string
}

func newLaptop(t *testing.T, addr, target string, env ...string) *laptop {
	outside, err := ingress.NewIsolatedNetwork(addr, target)
	if errors.Is(err, os.ErrPermission) {
		t.Skipf("no network namespaces here: %v", err)
	}
	must(t, err)
	t.Cleanup(func() { must(t, outside.Close()) })
	dir := t.TempDir()
	return &laptop{t, outside.Net, dir, append(env, "XDG_CONFIG_HOME="+dir, "PATH="+os.Getenv("PATH"))}
}

func (l *laptop) try(stdin, line string) (string, error) {
	var out bytes.Buffer
	cmd := exec.CommandContext(within(l.t, 3*time.Minute), binary, strings.Fields(line)...)
	cmd.Env, cmd.Dir = l.env, l.dir
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(stdin), &out, &out
	err := localcluster.RunInNetwork(l.net, cmd.Run)
	return out.String(), err
}

func (l *laptop) sees(line, want string) {
	l.t.Helper()
	if out, err := l.try("", line); err != nil || !strings.Contains(out, want) {
		l.t.Fatalf("taskraft %s: %v, want %q in:\n%s", line, err, want, out)
	}
}

// useTheCLI runs commands that need the leader, each master, and the masters' HTTP ports, before and after a failover.
func (l *laptop) useTheCLI(c *localcluster.Cluster) {
	for _, m := range c.Masters() {
		must(l.t, c.AwaitCatchUp(within(l.t, time.Minute), m))
	}
	if out, err := l.try("", "cluster status"); err != nil || strings.Count(out, "follower") != 2 {
		l.t.Fatalf("status: %v\n%s", err, out)
	}
	l.sees("api GET /v1/whoami", "admin")
	l.sees("snapshot save backup", "")
	l.sees("debug bundle --cpu-profile 0s bundle.zip", "")
	l.sees("submit --queue far -- echo hello", "1")

	leader, err := c.Leader(within(l.t, time.Minute))
	must(l.t, err)
	must(l.t, leader.Kill())
	l.sees("worker run --queue far --allow-command echo --exit-when-done", "")
	l.sees("task wait 1", "hello")
}

func TestLoginAndCLIThroughAnIngress(t *testing.T) {
	t.Parallel()
	for _, kind := range ingress.Kinds {
		t.Run(kind, func(t *testing.T) {
			key, _ := newKey(t)
			c := newClusterWithKey(t, binary, key, "--http-host", ingress.Host)
			admin := func(line string, more ...string) string {
				return cli(t, c, append(append(strings.Fields(line), more...), "--cluster-key-file", key)...)
			}
			ca, err := exec.CommandContext(t.Context(), binary, "key", "ca", "--cluster-key-file", key).Output()
			must(t, err)
			cfg := ingress.Config{Kind: kind, Manual: repository + "/docs/operate/ingress.md", Dir: t.TempDir(), MastersCA: ca}
			for _, m := range c.Masters() {
				cfg.Masters = append(cfg.Masters, m.HTTP)
			}
			proxy, err := ingress.Start(t.Context(), cfg)
			if errors.Is(err, exec.ErrNotFound) {
				t.Skipf("%s is not installed", kind)
			}
			must(t, err)
			t.Cleanup(func() { must(t, proxy.Kill()) })

			provider, providerCA := ssotest.Start(t), filepath.Join(t.TempDir(), "provider.pem")
			must(t, os.WriteFile(providerCA, []byte(provider.CA), 0o600))
			provider.SetUser(ssotest.Claims{"sub": "ada", "email": "ada@example.com", "email_verified": true}, nil)
			admin("issuer set corp", "--client-id", ssotest.ClientID, "--url", provider.URL, "--redirect-url", proxy.URL+"/ui/login/callback", "--provider-ca", providerCA)
			admin("issuer allow corp --claim email=ada@example.com --may admin")

			b := newBrowser(t, 1200, 800, chromedp.IgnoreCertErrors)
			b.beginSignIn(proxy.URL + "/ui/")
			b.shows("body:has(.viewer), [role=alert]", "ada@example.com")
			b.beginSignIn(proxy.URL + "/ui/login/cli")
			b.shows("main", "use "+proxy.URL+" as the masters' address")

			l := newLaptop(t, proxy.Addr, proxy.Addr)
			if out, err := l.try(value[string](b, "document.querySelector('#token').innerText"), "login --sso "+proxy.URL); err != nil {
				t.Fatalf("login: %v\n%s", err, out)
			}
			l.sees("token create helper --may watch", "TASKRAFT_MASTERS="+proxy.URL+"\n")
			l.useTheCLI(c)
		})
	}
}

func TestCLIThroughAForwardToAFollower(t *testing.T) {
	t.Parallel()
	key, _ := newKey(t)
	c := newClusterWithKey(t, binary, key)
	followers, err := c.Followers(within(t, time.Minute))
	must(t, err)
	const forward = "127.0.0.1:7400"
	newLaptop(t, forward, followers[0].GRPC, "TASKRAFT_MASTERS="+forward, "TASKRAFT_TOKEN_FILE="+newToken(t, c, key, "ada", "admin")).useTheCLI(c)
}
