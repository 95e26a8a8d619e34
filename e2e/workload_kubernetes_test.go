package e2e

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// TestKubernetesWorkloadIdentity follows docs/operate/sso.md with a real Kubernetes API server. In
// each SDK, a single attempt must survive two token rotations, the expiry of the token that opened
// its stream, and a failover.
func TestKubernetesWorkloadIdentity(t *testing.T) {
	const tokenLifetime = 10 * time.Minute // the minimum that Kubernetes allows
	tools, err := filepath.Abs(repoRoot + "/.tools/kubernetes/bin")
	must(t, err)
	if _, err := os.Stat(tools); err != nil {
		t.Skip("needs Kubernetes, which scripts/install-tools.sh kubernetes installs with micromamba")
	}
	t.Parallel()
	p := newWorkloadPod(t)
	p.buildTypeScript()
	kubectl := startKubernetes(t, p, tools)
	must(t, os.WriteFile(p.path("chart.yaml"), []byte(renderChart(t, identityValues, chartTemplates...)), 0o600))
	kubectl("kubectl create namespace shop; kubectl -n shop create serviceaccount mailer; kubectl -n shop apply --dry-run=server -f chart.yaml")
	blocks := regexp.MustCompile("```sh\n([^`]*kubectl[^`]*)```").FindAllStringSubmatch(readRepoFile(t, "docs/operate/sso.md"), 2)
	setup, fixedKeys := blocks[0][1], blocks[1][1] // use fixed keys, because the masters cannot reach this issuer's URL
	kubectl(regexp.MustCompile("(?m)^taskraft issuer set .*\n").ReplaceAllLiteralString(setup, fixedKeys))
	p.runAsAdmin("taskraft token allow mailer --may work --may read --may watch")
	const tokenEvents = "taskraft events --since oldest -o json | grep -cE 'token_|issuer_'"
	before := p.runAsAdmin(tokenEvents)

	rotate := func() {
		p.projectToken(kubectl("kubectl -n shop create token mailer --audience taskraft --duration " + tokenLifetime.String()))
	}
	rotate()
	rejectedAt := time.Now().Add(tokenLifetime + jwtLeeway)
	p.runAsAdmin("cp token first")
	p.startWorkloads("go", "cli", "python", "typescript")
	must(t, localcluster.Poll(withTimeout(t, time.Minute), 200*time.Millisecond, "the tasks run", p.haveTasksStarted))
	for range 2 {
		sleepFor(t, tokenLifetime*2/5)
		rotate()
	}
	// Wait until the first token has been invalid for longer than a session's TTL.
	sleepFor(t, time.Until(rejectedAt)+15*time.Second)
	expectCLIFailure(t, p.cluster, 14, "expired at", "whoami", "--token-file", p.path("first"), "--ca-file", p.path("ca.pem"), "--call-timeout", "3s")
	if strings.Count(mustReadFile(t, p.path("go.log")), "msg=attached") < 2 {
		t.Error("the worker's stream has outlived its JWT")
	}

	leader, err := p.cluster.Leader(t.Context())
	must(t, err)
	must(t, leader.Kill())
	_, err = p.cluster.NextLeader(withTimeout(t, time.Minute), leader)
	must(t, err)
	must(t, leader.Start())
	sleepFor(t, 15*time.Second)
	p.finishAndCheck()
	if after := p.runAsAdmin(tokenEvents); after != before {
		t.Errorf("the number of events of tokens and issuers has changed from %s to %s", before, after)
	}
}

// startKubernetes starts etcd and an API server on loopback. It returns a function like
// workloadPod.runAsAdmin, whose scripts can call kubectl against that server.
func startKubernetes(t *testing.T, p *workloadPod, tools string) func(script string) string {
	ports, err := localcluster.FreePorts(3)
	must(t, err)
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	must(t, err)
	signing, password := p.path("signing.key"), rand.Text()
	must(t, os.WriteFile(signing, pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}), 0o600))
	must(t, os.WriteFile(p.path("users"), []byte(password+",admin,1,system:masters\n"), 0o600))
	etcd := fmt.Sprint("http://127.0.0.1:", ports[0])
	peer := fmt.Sprint("http://127.0.0.1:", ports[1])
	p.startProcess("etcd", tools+"/etcd", "--data-dir", p.path("etcd"), "--listen-client-urls", etcd, "--advertise-client-urls", etcd,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default="+peer)
	p.startProcess("kube-apiserver", tools+"/kube-apiserver", "--etcd-servers", etcd, "--cert-dir", p.dir,
		"--bind-address", "127.0.0.1", "--advertise-address", "127.0.0.1", "--secure-port", fmt.Sprint(ports[2]), "--endpoint-reconciler-type", "none",
		"--token-auth-file", p.path("users"), "--authorization-mode", "RBAC", "--service-account-issuer", "https://kubernetes.default.svc",
		"--service-account-key-file", signing, "--service-account-signing-key-file", signing)
	kubectl := fmt.Sprintf(`kubectl() { %q --server https://127.0.0.1:%d --certificate-authority apiserver.crt --token %s "$@"; }; `, tools+"/kubectl", ports[2], password)
	run := func(script string) string {
		return p.runAsAdmin(kubectl+script, "HOME="+p.dir, "KUBECONFIG="+os.DevNull)
	}
	must(t, localcluster.Poll(withTimeout(t, 3*time.Minute), time.Second, "the API server is ready", func() bool {
		return run("kubectl get --raw /readyz || true") == "ok"
	}))
	return run
}
