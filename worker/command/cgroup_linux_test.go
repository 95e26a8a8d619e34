package command

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/worker"
)

func withCause(t *testing.T) (context.Context, context.CancelCauseFunc) {
	return context.WithCancelCause(t.Context())
}

// newCgroupRunnerOrSkip returns a runner with cgroups, and skips the test if they are unavailable.
func newCgroupRunnerOrSkip(t *testing.T, cfg Config) *runner {
	t.Helper()
	cfg.ControlGroup = true
	r := newRunnerOrSkip(t, cfg)
	if !r.useCgroups {
		t.Skip("this process may not make control groups")
	}
	return r
}

// escapeScript starts a process that escapes from its process group, its environment and its
// parent.
const escapeScript = `(env -i PIDS="$PIDS" setsid sh -c '{ echo $$; echo .; } >"$PIDS"; exec env -i sleep 1000' >/dev/null 2>&1 </dev/null &)
	until [ -s "$PIDS" ]; do sleep 0.01; done`

// With a cgroup, no process outlives its command. Without one, an escaped process survives.
func TestControlGroupLeavesNothing(t *testing.T) {
	for name, cfg := range map[string]Config{"alone": {}, "confined": {Confine: true, AllowWrite: []string{t.TempDir()}}} {
		t.Run(name, func(t *testing.T) {
			r := newCgroupRunnerOrSkip(t, cfg)
			p := sh(escapeScript)
			dir := t.TempDir()
			if cfg.Confine {
				dir = cfg.AllowWrite[0]
			}
			p.Env = env{"PIDS": filepath.Join(dir, "pids")}
			if got, err := runPayload(t, t.Context(), r, p); err != nil {
				t.Fatalf("%+v, %v", got, err)
			}
			wantDeadAfter(t, p.Env["PIDS"])
		})
	}
	t.Run("without", func(t *testing.T) {
		p := sh(escapeScript)
		p.Env = env{"PIDS": filepath.Join(t.TempDir(), "pids")}
		if got, err := runPayload(t, t.Context(), newTestRunner(t, "*"), p); err != nil {
			t.Fatalf("%+v, %v", got, err)
		}
		waitForPIDFile(t, p.Env["PIDS"])
		registry.scanForLeftovers()
		pid := pidsIn(t, p.Env["PIDS"])[0]
		if !isAlive(pid) {
			t.Error("it was found without a control group: the documentation says that it is not")
		}
		if err := killProcess(pid); err != nil {
			t.Error(err)
		}
	})
}

func wantDeadAfter(t *testing.T, pids string) {
	t.Helper()
	waitForPIDFile(t, pids)
	wantDead(t, pids)
}

func killProcess(pid int) error {
	p, err := os.FindProcess(pid)
	if err != nil {
		return err
	}
	return p.Kill()
}

// Cancelling a task kills its escaped processes too, and removes its cgroup.
func TestControlGroupIsKilled(t *testing.T) {
	r := newCgroupRunnerOrSkip(t, Config{Grace: time.Millisecond})
	p := sh(escapeScript + `; exec sleep 1000`)
	p.Env = env{"PIDS": filepath.Join(t.TempDir(), "pids")}
	ctx, cancel := withCause(t)
	go func() {
		waitForPIDFile(t, p.Env["PIDS"])
		cancel(worker.ErrCancelled)
	}()
	if _, err := runPayload(t, ctx, r, p); err == nil {
		t.Error("it was not cancelled")
	}
	wantDead(t, p.Env["PIDS"])
	eventually(t, "the groups are removed", func() bool {
		left, err := filepath.Glob(registry.cgroups.path(registry.runIDPrefix) + "*")
		return err == nil && len(left) == 0
	})
}

// When the worker is killed, its guard kills the processes in the cgroups, and removes the cgroups
// and the directories.
func TestWorkerWithGroupsKilled(t *testing.T) {
	if pids := os.Getenv("COMMAND_TEST_PIDS"); pids != "" {
		r := newCgroupRunnerOrSkip(t, Config{Confine: true, AllowWrite: []string{filepath.Dir(pids)}})
		p := sh(escapeScript + `; pwd >"$PIDS.dir"; cat /proc/self/cgroup >"$PIDS.group"; echo >"$PIDS.done"; exec sleep 1000`)
		p.Env = env{"PIDS": pids}
		_, err := runPayload(t, t.Context(), r, p)
		t.Fatalf("it was not killed: %v", err)
	}
	newCgroupRunnerOrSkip(t, Config{Confine: true})
	pids := filepath.Join(t.TempDir(), "pids")
	cmd := exec.Command(os.Args[0], "-test.run=^TestWorkerWithGroupsKilled$")
	cmd.Env = append(os.Environ(), "COMMAND_TEST_PIDS="+pids)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the program runs", func() bool {
		_, err := os.Stat(pids + ".done")
		return err == nil
	})
	if err := cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = cmd.Wait() // it was killed
	wantDeadAfter(t, pids)
	dir, err := os.ReadFile(pids + ".dir")
	if err != nil {
		t.Fatal(err)
	}
	groups, err := os.ReadFile(pids + ".group")
	if err != nil {
		t.Fatal(err)
	}
	_, name, _ := strings.Cut(string(groups), "0::")
	name, _, _ = strings.Cut(name, "\n")
	eventually(t, "its directory and control group are removed", func() bool {
		_, dirErr := os.Stat(strings.TrimSpace(string(dir)))
		_, groupErr := os.Stat(filepath.Join(registry.cgroups.dir, filepath.Base(name)))
		return os.IsNotExist(dirErr) && os.IsNotExist(groupErr)
	})
}

// The limits of a cgroup apply to a command and its children together, if the kernel has the
// controllers.
func TestControlGroupLimits(t *testing.T) {
	r := newCgroupRunnerOrSkip(t, Config{Limits: Limits{Processes: 8, Memory: 64 << 20}})
	if got, err := runPayload(t, t.Context(), r, sh(`for i in 1 2 3 4 5 6 7 8 9; do sleep 2 & done`)); err == nil {
		t.Errorf("it has started them all: %+v", got)
	}
	script := `for i in 1 2 3; do head -c 40m /dev/zero | tail & done; wait`
	if got, err := runPayload(t, t.Context(), r, sh(script)); err == nil || !strings.Contains(err.Error(), "memory") {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestParseCgroupDir(t *testing.T) {
	const mounts = `24 1 0:22 / /proc rw,nosuid - proc proc rw
30 24 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw
`
	for name, tt := range map[string]struct{ own, mounts, want string }{
		"a service":             {"0::/system.slice/taskraft-worker.service\n", mounts, "/sys/fs/cgroup/system.slice/taskraft-worker.service"},
		"a container":           {"0::/\n", mounts, "/sys/fs/cgroup"},
		"both versions":         {"4:memory:/a\n0::/b\n", strings.ReplaceAll(mounts, "/sys/fs/cgroup", "/sys/fs/cgroup/unified"), "/sys/fs/cgroup/unified/b"},
		"a part of the tree":    {"0::/docker/1/x\n", strings.Replace(mounts, "0:26 /", "0:26 /docker/1", 1), "/sys/fs/cgroup/x"},
		"outside of that part":  {"0::/docker/2\n", strings.Replace(mounts, "0:26 /", "0:26 /docker/1", 1), ""},
		"version 1 alone":       {"4:memory:/a\n", mounts, ""},
		"version 2 not mounted": {"0::/\n", "", ""},
	} {
		if got, err := parseCgroupDir(tt.own, tt.mounts, ""); got != tt.want || (err == nil) != (tt.want != "") {
			t.Errorf("%s: got %q, %v, want %q", name, got, err, tt.want)
		}
	}
	const version1 = "31 24 0:27 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n32 24 0:28 / /sys/fs/cgroup/pids rw - cgroup cgroup rw,pids\n"
	if got, err := parseCgroupDir("8:pids:/a\n1:cpu:/b\n0::/c\n", mounts+version1, "pids"); got != "/sys/fs/cgroup/pids/a" {
		t.Errorf("version 1: got %q, %v", got, err)
	}
}
