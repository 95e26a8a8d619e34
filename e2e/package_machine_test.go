package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// packageMachine is a machine on which packages can be installed. The releases are mounted at /mnt.
type packageMachine struct {
	*machine
	releasesDir string // the host directory that is mounted at /mnt
}

// newPackageMachine boots a machine with the releases that scripts/package-test.sh has built. It
// skips the test if there are none.
func newPackageMachine(t *testing.T) *packageMachine {
	t.Helper()
	releases := os.Getenv("E2E_RELEASES")
	if releases == "" {
		t.Skip("needs packages: make package-test makes them")
	}
	r := newMachineNetwork(t)
	r.sharedDir = releases
	root := &packageMachine{r.boot(t, "packages", "10.0.0.1"), releases}
	root.run(t, "mount --bind /run/wire /mnt")
	return root
}

// run runs a shell script on the machine, and returns its standard output.
func (m *packageMachine) run(t *testing.T, script string) string {
	t.Helper()
	return runNsenter(t, m.nsenterArgs("-c", "set -e\n"+script))
}

// runOnline runs a shell script on the machine with the host's network, so that it can fetch Debian
// packages.
func (m *packageMachine) runOnline(t *testing.T, script string) {
	t.Helper()
	runNsenter(t, slices.DeleteFunc(m.nsenterArgs("-c", "set -e\n"+script), func(arg string) bool { return arg == "--net" }))
}

func runNsenter(t *testing.T, args []string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "nsenter", args...)
	cmd.Env = []string{"HOME=/root", "DEBIAN_FRONTEND=noninteractive", "LC_ALL=C", "PATH=/usr/sbin:/usr/bin:/sbin:/bin"}
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		t.Fatalf("%s\n%v\n%s%s", args[len(args)-1], err, stdout.String(), stderr.String())
	}
	return stdout.String()
}

// startBackground starts a script whose last command execs a program. The returned process is
// nsenter, whose signals do not reach that program, so use stop. A program that is still running
// exits with the machine.
func (m *packageMachine) startBackground(t *testing.T, name, script string) *localcluster.Process {
	t.Helper()
	p, err := localcluster.Start(localcluster.Spec{
		Name: name, Path: "nsenter", Log: filepath.Join(t.TempDir(), "log"),
		Args: m.nsenterArgs("-c", "set -e\necho $$ >/run/"+name+".pid\n"+script),
	})
	must(t, err)
	t.Cleanup(func() {
		_ = p.Kill() // the process has already exited, unless the test failed
		if t.Failed() {
			t.Logf("%s:\n%s", name, p.LogTail(10_000))
		}
	})
	return p
}

// stop sends SIGTERM to a program from startBackground, and checks that it exits with status 0.
func (m *packageMachine) stop(t *testing.T, p *localcluster.Process) {
	t.Helper()
	m.run(t, "kill $(cat /run/"+p.Name()+".pid)")
	must(t, p.Wait(withTimeout(t, commandTimeout)))
}

// expectOutput runs a script on the machine, and compares its output with want, ignoring leading
// and trailing white space.
func (m *packageMachine) expectOutput(t *testing.T, script, want string) {
	t.Helper()
	if got := m.run(t, script); strings.TrimSpace(got) != strings.TrimSpace(want) {
		t.Errorf("%s\nprints:\n%s\nwant:\n%s", script, got, want)
	}
}

// installFakeSystemd makes package scripts believe that systemd is running, and replaces systemctl
// with a script that logs its arguments.
func (m *packageMachine) installFakeSystemd(t *testing.T) {
	t.Helper()
	m.run(t, `mkdir -p /run/systemd/system
		rm -f /usr/bin/systemctl
		printf '#!/bin/sh\necho "$*" >>/run/calls\n' >/usr/bin/systemctl
		chmod +x /usr/bin/systemctl`)
}

// takeSystemctlCalls returns and clears the log of the fake systemctl. Consecutive identical calls
// appear once.
func (m *packageMachine) takeSystemctlCalls(t *testing.T) string {
	t.Helper()
	return strings.TrimSpace(m.run(t, "touch /run/calls; uniq /run/calls; rm /run/calls"))
}

// debPath returns the path, on a packageMachine, of the deb for this architecture.
func debPath(dir, version string) string {
	return "/mnt/" + dir + "/dist/taskraft_" + version + "_" + runtime.GOARCH + ".deb"
}
