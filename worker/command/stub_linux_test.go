package command

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A sandboxed command can change the mode, owner and times of writable files, and of no others.
func TestConfinedMetadata(t *testing.T) {
	outside := t.TempDir()
	readable := t.TempDir()
	writable := t.TempDir()
	r := newRunnerOrSkip(t, Config{Confine: true, AllowRead: []string{readable}, AllowWrite: []string{writable}})
	if err := r.sandbox.namespaceErr; err != nil {
		t.Skipf("this machine has no namespaces for programs: %v", err)
	}
	then := time.Unix(1e9, 0)
	for dir, may := range map[string]bool{outside: false, readable: false, writable: true} {
		file := filepath.Join(dir, "file")
		if err := errors.Join(os.WriteFile(file, nil, 0o600), os.Chtimes(file, then, then)); err != nil {
			t.Fatal(err)
		}
		for _, script := range []string{`chmod 666 "$F"`, `touch -c "$F"`, `chown "$(id -u)" "$F"`, `chmod 666 "/proc/$PPID/root$F"`} {
			p := sh(script)
			p.Env = env{"F": file}
			if got, err := runPayload(t, t.Context(), r, p); (err == nil) != (may && !strings.Contains(script, "/proc")) {
				t.Errorf("%s in a directory that is writable: %v: %+v, %v", script, may, got, err)
			}
		}
		if info, err := os.Stat(file); err != nil || (info.Mode() != 0o600 || !info.ModTime().Equal(then)) != may {
			t.Errorf("the file is %v (%v)", info, err)
		}
	}
	if got, err := runPayload(t, t.Context(), r, sh(`touch f && chmod 400 f && touch -d 2020-01-01 f && test "$(id -u)" = `+strconv.Itoa(os.Getuid()))); err != nil {
		t.Errorf("its own file: %+v, %v", got, err)
	}
	if err := os.WriteFile(filepath.Join(outside, "new"), nil, 0o600); err != nil {
		t.Errorf("the worker's own mounts have changed: %v", err)
	}
}

// A sandboxed command gets a private /dev/shm, unless that would hide an allowed path.
func TestConfinedSharedMemory(t *testing.T) {
	r := newRunnerOrSkip(t, Config{Confine: true})
	if err := r.sandbox.namespaceErr; err != nil {
		t.Skipf("this machine has no namespaces for programs: %v", err)
	}
	hosts, err := os.MkdirTemp("/dev/shm", "taskraft-test")
	if err != nil {
		t.Skipf("this machine has no shared memory: %v", err)
	}
	defer os.RemoveAll(hosts)
	for range 2 { // the second command sees no files of the first
		if got, err := runPayload(t, t.Context(), r, sh("mkdir "+hosts+" && cd "+hosts+" && echo x >a && ln a b && cat b")); err != nil {
			t.Errorf("its own: %+v, %v", got, err)
		}
	}
	for _, cfg := range []Config{{AllowRead: []string{hosts}}, {AllowWrite: []string{"/dev/shm"}}} {
		cfg.Confine = true
		if got, err := runPayload(t, t.Context(), newRunnerOrSkip(t, cfg), sh("ls "+hosts)); err != nil || got.Stdout != "" {
			t.Errorf("the host's: %+v, %v", got, err)
		}
	}
}

// Without namespaces, Landlock still applies, and the worker logs what the sandbox does not cover.
func TestSandboxWithoutNamespaces(t *testing.T) {
	r := newRunnerOrSkip(t, Config{Confine: true})
	r.sandbox.namespaceErr = syscall.EPERM
	p := sh(`touch mine && ! touch "$OUTSIDE/new"`)
	p.Env = env{"OUTSIDE": t.TempDir()}
	if got, err := runPayload(t, t.Context(), r, p); err != nil {
		t.Errorf("%+v, %v", got, err)
	}
	var log bytes.Buffer
	r.sandbox.warnAboutGaps(slog.New(slog.NewTextHandler(&log, nil)), false)
	if !strings.Contains(log.String(), "mode, owner and times") || !strings.Contains(log.String(), "network") {
		t.Errorf("the log has %s", &log)
	}
}

// A sandboxed command can change its own limits and priority, but not those of another process.
func TestConfinedProgramLeavesOthersAlone(t *testing.T) {
	confined := newRunnerOrSkip(t, Config{Confine: true})
	other := exec.CommandContext(t.Context(), "sleep", "1000")
	if err := other.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = other.Wait() })
	for _, script := range []string{"prlimit --pid %d --nofile=9:9", "renice -n 19 -p %d", "ionice -c 3 -p %d", "chrt --idle -p 0 %d"} {
		p := sh(fmt.Sprintf(script, other.Process.Pid))
		if got, err := runPayload(t, t.Context(), confined, p); err == nil {
			t.Errorf("a confined program could %s: %+v", script, got)
		}
		if got, err := runPayload(t, t.Context(), newTestRunner(t, "*"), p); err != nil {
			t.Errorf("another could not %s: %+v, %v", script, got, err)
		}
	}
	if got, err := runPayload(t, t.Context(), confined, sh("ulimit -n 50 && nice ionice -c 3 sh -c 'ulimit -n'")); err != nil || got.Stdout != "50\n" {
		t.Errorf("its own: %+v, %v", got, err)
	}
}

// No thread of the worker shares a command's sandbox, so the command cannot signal any of them.
func TestNoThreadOfTheWorkerIsConfined(t *testing.T) {
	r := newRunnerOrSkip(t, Config{Confine: true})
	own, err := os.ReadFile("/proc/self/status")
	if err != nil {
		t.Fatal(err)
	}
	_, filters, _ := strings.Cut(string(own), "Seccomp_filters:\t")
	filters, _, _ = strings.Cut(filters, "\n")
	got, err := runPayload(t, t.Context(), r, sh(`cat /proc/$PPID/task/*/status | grep Seccomp_filters | sort -u | cut -f 2`))
	if err != nil || got.Stdout != filters+"\n" {
		t.Errorf("the worker's threads have %q filters (%v), want %s", got.Stdout, err, filters)
	}
	if r.sandbox.landlockScopes != 0 {
		if got, _ := runPayload(t, t.Context(), r, sh(`for t in /proc/$PPID/task/*; do kill -0 ${t##*/} && echo $t; done`)); got.Stdout != "" {
			t.Errorf("it can signal %s", got.Stdout)
		}
	}
}

// The command inherits no descriptors, variables or signal settings from the stub. The stub works
// even with limits under which the Go runtime could not run.
func TestStubLeavesNoTrace(t *testing.T) {
	p := sh(`ls /proc/$$/fd; env | grep -E '^GO(GC|DEBUG|MAXPROCS)=|STUB'; ulimit -Sn; grep -E 'SigBlk|SigIgn' /proc/self/status; cat; echo "$0" "$1"`)
	p.Argv = append(p.Argv, "", strings.Repeat("é ", 30_000))
	p.Stdin = "input\n"
	p.Env = env{"GOGC": "7"}
	want, err := runPayload(t, t.Context(), newTestRunner(t, "*"), p)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range []*runner{newLimitedRunner(t, Limits{Memory: 16 << 20}), newRunnerOrSkip(t, Config{Confine: true})} {
		if got, err := runPayload(t, t.Context(), r, p); err != nil || got.Stdout != want.Stdout {
			t.Errorf("got %.200q (%v), want %.200q", got.Stdout, err, want.Stdout)
		}
	}
}

// runTestInSubprocess runs one test of this package in a new process.
func runTestInSubprocess(t *testing.T, test string, change func(*exec.Cmd)) {
	t.Helper()
	exe := filepath.Join(publicTempDir(t), "test")
	data, err := os.ReadFile("/proc/self/exe")
	if err == nil {
		err = os.WriteFile(exe, data, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), exe, "-test.run=^"+test+"$")
	cmd.Dir, cmd.Env = "/", append(os.Environ(), "COMMAND_TEST_RERUN=1")
	change(cmd)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// isTestSubprocess reports whether runTestInSubprocess has started this process. If so and the test
// passes, the process exits without the check for leaked goroutines, which a slowly starting guard
// could fail.
func isTestSubprocess(t *testing.T) bool {
	if os.Getenv("COMMAND_TEST_RERUN") == "" {
		return false
	}
	t.Cleanup(func() {
		if !t.Failed() {
			os.Exit(0)
		}
	})
	return true
}

// A worker that is not root gets its mounts from a user namespace.
func TestSandboxOfAnOrdinaryUser(t *testing.T) {
	if isTestSubprocess(t) {
		if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil { // as taskraft does
			t.Fatal(err)
		}
		if exec.Command("unshare", "--user", "--mount", "--map-root-user", "true").Run() == nil && newRunnerOrSkip(t, Config{Confine: true}).sandbox.namespaceErr != nil {
			t.Errorf("no namespaces: %v", newRunnerOrSkip(t, Config{Confine: true}).sandbox.namespaceErr)
		}
		t.Run("metadata", TestConfinedMetadata)
		t.Run("shared memory", TestConfinedSharedMemory)
		t.Run("others", TestConfinedProgramLeavesOthersAlone)
		return
	}
	unprivilegedUser(t)
	runTestInSubprocess(t, t.Name(), func(cmd *exec.Cmd) {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	})
}

// A sandboxed command can open a pseudo-terminal if the paths that the documentation names are
// allowed.
func TestAllowedPseudoTerminals(t *testing.T) {
	r := newRunnerOrSkip(t, Config{Confine: true, AllowWrite: []string{"/dev/ptmx", "/dev/pts"}})
	if got, err := runPayload(t, t.Context(), r, sh("true </dev/ptmx")); err != nil {
		t.Errorf("%+v, %v", got, err)
	}
}

// A sandboxed command cannot reach the terminal in which the worker was started.
func TestConfinedProgramHasNoTerminal(t *testing.T) {
	confined := newRunnerOrSkip(t, Config{Confine: true})
	if isTestSubprocess(t) {
		for _, script := range []string{"echo x >/dev/tty", "echo x >&9"} {
			if got, err := runPayload(t, t.Context(), confined, sh(script)); err == nil {
				t.Errorf("a confined program could %s: %+v", script, got)
			}
			if got, err := runPayload(t, t.Context(), newTestRunner(t, "*"), sh(script)); err != nil {
				t.Errorf("another could not %s: %+v, %v", script, got, err)
			}
		}
		return
	}
	control, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer control.Close()
	n, err := unix.IoctlGetInt(int(control.Fd()), unix.TIOCGPTN)
	if err = errors.Join(err, unix.IoctlSetPointerInt(int(control.Fd()), unix.TIOCSPTLCK, 0)); err != nil {
		t.Fatal(err)
	}
	terminal, err := os.OpenFile("/dev/pts/"+strconv.Itoa(n), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer terminal.Close()
	runTestInSubprocess(t, t.Name(), func(cmd *exec.Cmd) {
		cmd.Stdin, cmd.ExtraFiles = terminal, []*os.File{9 - 3: terminal}
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	})
}
