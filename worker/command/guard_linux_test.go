package command

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// processTreeScripts are commands with various kinds of descendants. Each writes the pids to check,
// and then a line with ".", to $PIDS.
var processTreeScripts = map[string]string{
	"alone":         `{ echo $$; echo .; } > $PIDS; exec sleep 1000`,
	"grandchildren": `sh -c 'sleep 1000 & { echo $$ $!; echo .; } > $PIDS; wait' & wait`,
	"session of its own": `setsid sh -c 'sleep 1000 & { echo $$ $!; echo .; } > $PIDS; wait' >/dev/null 2>&1 </dev/null &
		exec sleep 1000`,
	"double fork": `(setsid sh -c '{ echo $$; echo .; } > $PIDS; exec sleep 1000' >/dev/null 2>&1 </dev/null &)
		exec sleep 1000`,
	"no environment":  `env -i sh -c '{ echo $$; echo .; } > '$PIDS'; while :; do sleep 1; done' & wait`,
	"ignores signals": `sh -c 'trap "" TERM HUP INT; { echo $$; echo .; } > $PIDS; while :; do sleep 1; done' & wait`,
}

// guardedSuffix is the suffix of the file that shows that the guard knows of the command.
const guardedSuffix = ".guarded"

// createFileWhenGuarded creates path once a command has started and the guard has been told. If the
// worker were killed earlier, descendants without an environment would survive.
func createFileWhenGuarded(t *testing.T, path string) {
	eventually(t, "the guard knows of the program", func() bool {
		registry.mu.Lock()
		defer registry.mu.Unlock()
		for _, pgid := range registry.live {
			if pgid != 0 {
				return true
			}
		}
		return false
	})
	_ = os.WriteFile(path, nil, 0o600)
}

// When the worker is killed, all descendants of its commands are killed too.
func TestWorkerKilled(t *testing.T) {
	if pids := os.Getenv("COMMAND_TEST_PIDS"); pids != "" {
		p := sh(os.Getenv("COMMAND_TEST_SCRIPT"))
		p.Env = env{"PIDS": pids}
		var program sync.WaitGroup
		program.Go(func() { _, _ = runPayload(t, t.Context(), newTestRunner(t, "*"), p) })
		createFileWhenGuarded(t, pids+guardedSuffix)
		program.Wait()
		return
	}
	for name, script := range processTreeScripts {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			pids := filepath.Join(t.TempDir(), "pids")
			cmd := exec.Command(os.Args[0], "-test.run=^TestWorkerKilled$")
			cmd.Env = append(os.Environ(), "COMMAND_TEST_PIDS="+pids, "COMMAND_TEST_SCRIPT="+script)
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			waitForPIDFile(t, pids)
			eventually(t, "the guard knows of the program", func() bool {
				_, err := os.Stat(pids + guardedSuffix)
				return err == nil
			})
			if err := cmd.Process.Kill(); err != nil {
				t.Fatal(err)
			}
			_ = cmd.Wait() // it was killed
			wantDead(t, pids)
		})
	}
}

// A daemon that a command leaves behind is killed soon after the command exits.
func TestDaemonEndsWithItsTask(t *testing.T) {
	pids := filepath.Join(t.TempDir(), "pids")
	p := sh(`(setsid sh -c '{ echo $$; echo .; } > $PIDS; exec sleep 1000' >/dev/null 2>&1 </dev/null &); until [ -s $PIDS ]; do sleep 0.01; done`)
	p.Env = env{"PIDS": pids}
	if _, err := runPayload(t, t.Context(), newTestRunner(t, "*"), p); err != nil {
		t.Fatal(err)
	}
	waitForPIDFile(t, pids)
	wantDead(t, pids)
}

// guardPID returns the process id of the guard for a run id prefix, or 0 if there is none.
func guardPID(runIDPrefix string) int {
	for _, pid := range listPIDs() {
		dir := "/proc/" + strconv.Itoa(pid)
		name, _ := os.ReadFile(dir + "/comm")
		args, _ := os.ReadFile(dir + "/cmdline") // a zombie has none
		if string(name) == guardName+"\n" && strings.Contains(string(args), runIDPrefix) {
			return pid
		}
	}
	return 0
}

// A guard that was killed is replaced when the next command starts.
func TestGuardIsReplaced(t *testing.T) {
	c := &commandRegistry{runIDPrefix: "replaced-", killByRunID: killByRunID, live: map[string]int{}}
	t.Cleanup(func() {
		if c.guard != nil {
			c.guard.close()
		}
	})
	c.setProcessGroup("replaced-1", 1<<30)
	first := 0
	eventually(t, "there is a guard", func() bool {
		first = guardPID(c.runIDPrefix)
		return first != 0
	})
	if err := syscall.Kill(first, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	eventually(t, "there is another guard", func() bool {
		c.setProcessGroup("replaced-2", 1<<30+1) // as every command does
		now := guardPID(c.runIDPrefix)
		return now != 0 && now != first
	})
}

// The guard does not inherit the worker's environment, which every command of the same user could
// read from /proc.
func TestGuardHasNoSecrets(t *testing.T) {
	t.Setenv("DATABASE_PASSWORD", "secret")
	g, err := startGuard("secret-")
	if err != nil {
		t.Fatal(err)
	}
	defer g.close()
	eventually(t, "there is a guard", func() bool { return guardPID("secret-") != 0 })
	env, err := os.ReadFile("/proc/" + strconv.Itoa(guardPID("secret-")) + "/environ")
	if err != nil || strings.Contains(string(env), "secret") {
		t.Errorf("its environment: %q, %v", env, err)
	}
}

// The guard reports a SIGTERM, which shows that the whole service is being stopped.
func TestGuardReportsStopSignal(t *testing.T) {
	g, err := startGuard("told-")
	if err != nil {
		t.Fatal(err)
	}
	defer g.close()
	pid := 0
	eventually(t, "there is a guard", func() bool {
		pid = guardPID("told-")
		return pid != 0
	})
	if got := g.stopTime(); !got.IsZero() {
		t.Fatalf("stopped at %s before the signal", got)
	}
	if err := syscall.Kill(pid, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the notice", func() bool { return time.Since(g.stopTime()) < testTimeout })
}
