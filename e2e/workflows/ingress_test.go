package workflows

import (
	"bytes"
	"crypto/rand"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/ingress"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// TestIngress runs all SDKs in a network namespace that can reach only a TLS-terminating proxy with
// its default limits.
func TestIngress(t *testing.T) {
	for _, kind := range ingress.Kinds {
		t.Run(kind, func(t *testing.T) {
			s := newEnvBehindProxy(t, kind)
			t.Run("untrusted", s.testTokensWithheldFromUntrustedProxy)
			t.Run("large", s.testLargeValuesThroughProxy)
			s.startWorkers(t, languages)
			t.Run("kills", s.runCasesWithKills)
		})
	}
}

func newEnvBehindProxy(t *testing.T, kind string) *testEnv {
	s := prepareEnv(t, languages, "--http-host", ingress.Host)
	key := filepath.Join(s.Dir(), "cluster.key")
	admin := func(args ...string) string {
		cmd := exec.CommandContext(t.Context(), s.Binary(), args...)
		cmd.Env = []string{"TASKRAFT_CLUSTER_KEY_FILE=" + key, "TASKRAFT_MASTERS=" + strings.Join(s.Addrs(), ",")}
		out, err := cmd.Output()
		must(t, err)
		return string(out)
	}
	admin("key", "new", key)
	s.startMasters(t, key)
	cfg := ingress.Config{Kind: kind, Dir: s.Dir(), MastersCA: []byte(admin("key", "ca"))}
	if kind == "nginx" {
		cfg.Prefix = "/taskraft"
	}
	for _, m := range s.Masters() {
		cfg.Masters = append(cfg.Masters, m.HTTP)
	}
	proxy, outside := startProxy(t, cfg)

	token, _, _ := strings.Cut(admin("token", "create", "outside", "--may", "work", "--may", "submit", "--may", "operate"), "\n")
	s.netNamespace = outside
	s.processEnv = []string{
		token, "TASKRAFT_MASTERS=" + proxy.URL, "TASKRAFT_HTTP=" + proxy.URL, "TASKRAFT_CA_FILE=" + proxy.CAFile, "TASKRAFT_TRUST_PROXY=" + ingress.Host,
	}
	must(t, s.client.Close())
	var err error
	s.client, err = client.New(client.Config{Masters: []string{proxy.URL}, Token: strings.TrimPrefix(token, "TASKRAFT_TOKEN=")})
	must(t, err)
	return s
}

// startProxy starts a proxy. It returns the proxy, and a network namespace that can reach nothing
// else.
func startProxy(t *testing.T, cfg ingress.Config) (*ingress.Proxy, *os.File) {
	cfg.Manual = repoRoot + "/docs/operate/ingress.md"
	proxy, err := ingress.Start(t.Context(), cfg)
	if errors.Is(err, exec.ErrNotFound) {
		t.Skipf("%s is not installed", cfg.Kind)
	}
	must(t, err)
	t.Cleanup(func() { must(t, proxy.Kill()) })
	outside, err := ingress.NewIsolatedNetwork(proxy.Addr, proxy.Addr)
	if errors.Is(err, os.ErrPermission) {
		t.Skipf("no network namespaces here: %v", err)
	}
	must(t, err)
	t.Cleanup(func() { must(t, outside.Close()) })
	return proxy, outside.Net
}

// runExternalClients runs a Python and a TypeScript client in the environment's network namespace.
// It returns one error for each, which includes the client's output, or nil if that client
// succeeded.
func (s *testEnv) runExternalClients(t *testing.T, size int, env []string) []error {
	r := s.newCaseRun(t, "")
	failures := make([]error, 2)
	var wg sync.WaitGroup
	for i, argv := range [][]string{{sdkPython, "-B", "testdata/outsider.py"}, {"node", "testdata/outsider.mjs"}} {
		wg.Go(func() {
			var out bytes.Buffer
			cmd := exec.CommandContext(r.ctx, argv[0], append(argv[1:], strconv.Itoa(size))...)
			cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "HOME=" + os.Getenv("HOME"), "PYTHONPATH=" + repoRoot + "/sdk/python"}, env...)
			cmd.Stdout, cmd.Stderr = &out, &out
			if err := localcluster.RunInNetwork(s.netNamespace, cmd.Run); err != nil {
				failures[i] = errors.Join(err, errors.New(out.String()))
			}
		})
	}
	wg.Wait()
	return failures
}

func (s *testEnv) testTokensWithheldFromUntrustedProxy(t *testing.T) {
	for _, env := range [][]string{s.processEnv[:3], s.processEnv[:4]} { // without and with the proxy's CA
		for _, err := range s.runExternalClients(t, 1024, env) {
			if err == nil || !strings.Contains(err.Error(), "set TASKRAFT_TRUST_PROXY") {
				t.Errorf("got %v, want advice to trust the proxy", err)
			}
		}
	}
}

// testLargeValuesThroughProxy uploads large values from all three SDKs, and kills the leader during
// the uploads.
func (s *testEnv) testLargeValuesThroughProxy(t *testing.T) {
	const size = 16 << 20
	r := s.newCaseRun(t, "unserved")
	payload := bytes.Repeat([]byte(rand.Text()+"......"), size/32)
	var id uint64
	var failures []error
	var submitErr error
	var wg sync.WaitGroup
	wg.Go(func() { failures = s.runExternalClients(t, size, s.processEnv) })
	wg.Go(func() {
		var receipt client.Receipt
		receipt, submitErr = s.client.Submit(r.ctx, client.Task{Queue: r.queue, Kind: "none", Payload: payload})
		id = receipt.ID
	})
	for _, used := range []int{size, size * 3 / 2, size * 5 / 2} {
		err := localcluster.Poll(r.ctx, 10*time.Millisecond, "the uploads proceed", func() bool {
			status, _ := s.client.Blobs(r.ctx)
			return int(status.GetUsed()) >= used
		})
		if err != nil {
			break
		}
		leader, err := s.Leader(r.ctx)
		must(t, err)
		must(t, leader.Kill())
		must(t, leader.Start())
	}
	wg.Wait()
	must(t, errors.Join(append(failures, submitErr)...))
	if got, err := s.client.Get(r.ctx, id); err != nil || !bytes.Equal(got.GetSpec().GetPayload(), payload) {
		t.Errorf("the payload came back with %d bytes: %v", len(got.GetSpec().GetPayload()), err)
	}
}
