package workflows

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/taskraft/taskraft/lab/ingress"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// TestConformanceBehindAProxy runs the SDKs' own conformance suites in a network namespace that can
// reach only a proxy. The suites start and kill masters without a cluster key, and those masters
// run outside that namespace.
func TestConformanceBehindAProxy(t *testing.T) {
	suites := map[string][]string{
		"python":     {"tests/test_conformance.py", "-k", "not test_calls_go_to_the_leader"},
		"typescript": {"conformance"},
	}
	binary := writeMasterNamespaceWrapper(t)
	for _, kind := range ingress.Kinds {
		t.Run(kind, func(t *testing.T) {
			for sdk, args := range suites {
				t.Run(sdk, func(t *testing.T) {
					t.Parallel()
					runSuiteBehindProxy(t, kind, binary, exec.CommandContext(t.Context(), filepath.Join(repoRoot, "sdk", sdk, "check.sh"), args...))
				})
			}
		})
	}
}

func runSuiteBehindProxy(t *testing.T, kind, binary string, suite *exec.Cmd) {
	first := reservePorts(t)
	cfg := ingress.Config{Kind: kind, Dir: t.TempDir()}
	for _, offset := range []int{12, 22, 32} { // the offsets of the masters' HTTP ports, as in the suites' places files
		cfg.Masters = append(cfg.Masters, fmt.Sprintf("127.0.0.1:%d", first+offset))
	}
	proxy, outside := startProxy(t, cfg)

	var out bytes.Buffer
	suite.Stdout, suite.Stderr = &out, &out
	suite.Env = append(os.Environ(), "STAGE_RESULTS=", "ONLY=", "CONFORMANCE_PROXY="+proxy.Addr,
		"TASKRAFT_TEST_PORT="+strconv.Itoa(first), "TASKRAFT_BINARY="+binary)
	if err := localcluster.RunInNetwork(outside, suite.Run); err != nil {
		t.Errorf("%v: %s", err, &out)
	}
}

// reservePorts returns the first port of a block that no other suite uses until the test finishes.
func reservePorts(t *testing.T) (first int) {
	holder := exec.Command("bash", "-c", `source "$0" && echo "$TASKRAFT_TEST_PORT" && exec cat`, filepath.Join(repoRoot, "scripts", "ports.sh"))
	holder.Env = append(os.Environ(), "TASKRAFT_TEST_PORT=")
	input, err := holder.StdinPipe()
	must(t, err)
	output, err := holder.StdoutPipe()
	must(t, err)
	must(t, holder.Start())
	t.Cleanup(func() { must(t, errors.Join(input.Close(), holder.Wait())) })
	_, err = fmt.Fscan(output, &first)
	must(t, err)
	return first
}

// writeMasterNamespaceWrapper writes a script that wraps the taskraft binary, and returns its path.
// The script runs `taskraft master` in the test's own network namespace, and other commands in the
// caller's.
func writeMasterNamespaceWrapper(t *testing.T) string {
	testNamespace, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		t.Skipf("no network namespaces here: %v", err)
	}
	t.Cleanup(func() { must(t, testNamespace.Close()) })
	binary := os.Getenv("E2E_BINARY")
	if binary == "" {
		t.Skip("needs the binary and all SDKs: make sdk-workflows builds them")
	}
	script := fmt.Sprintf(`#!/bin/sh
[ "$1" != master ] || exec nsenter --net=/proc/%d/fd/%d %[3]q "$@"
exec %[3]q "$@"
`, os.Getpid(), testNamespace.Fd(), binary)
	file := filepath.Join(t.TempDir(), "taskraft")
	must(t, os.WriteFile(file, []byte(script), 0o700))
	return file
}
