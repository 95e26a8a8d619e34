package command

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/taskraft/taskraft/worker"
)

// unprivilegedUser returns the user "nobody". It skips the test unless that user exists and the
// test runs as root.
func unprivilegedUser(t *testing.T) *user.User {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root runs programs as others")
	}
	u, err := user.Lookup("nobody")
	if err != nil {
		t.Skip(err)
	}
	return u
}

// publicTempDir returns a temporary directory that every user may enter.
func publicTempDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for d := dir; d != os.TempDir() && d != "/"; d = filepath.Dir(d) {
		if err := os.Chmod(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestRunAs(t *testing.T) {
	u := unprivilegedUser(t)
	as := newRunnerOrSkip(t, Config{RunAs: u.Username})
	free := newTestRunner(t, "*")
	got, err := runPayload(t, t.Context(), as, sh(`id -u; id -g; echo $HOME $USER; grep -E 'Cap(Prm|Eff)|NoNewPrivs' /proc/self/status; touch file && ls`))
	want := strings.Join([]string{
		u.Uid, u.Gid, u.HomeDir + " " + u.Username, "CapPrm:\t0000000000000000", "CapEff:\t0000000000000000", "NoNewPrivs:\t1", "file", "",
	}, "\n")
	if err != nil || got.Stdout != want {
		t.Errorf("got %q, %v, want %q", got.Stdout, err, want)
	}
	p := payload{Env: env{"DIR": publicTempDir(t)}}
	if err := os.WriteFile(filepath.Join(p.Env["DIR"], "token"), []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, script := range map[string]string{
		"read a file of the worker's user": `cat "$DIR/token"`,
		"write beside it":                  `echo x >"$DIR/new"`,
		"signal the worker":                `kill -0 $PPID`,
		"read the worker's environment":    `cat /proc/$PPID/environ >/dev/null`,
		"give a file away":                 `touch file && chown 1 file; test "$(stat -c %u file)" = 1`,
	} {
		t.Run(name, func(t *testing.T) {
			p := p
			p.Argv = []string{"/bin/sh", "-c", script}
			if got, err := runPayload(t, t.Context(), as, p); err == nil {
				t.Errorf("a program of %s could: %+v", u.Username, got)
			}
			p.Dir = t.TempDir()
			if got, err := runPayload(t, t.Context(), free, p); err != nil {
				t.Errorf("another could not: %+v, %v", got, err)
			}
		})
	}
}

// A task that names a directory which the user cannot enter does not make the worker decline its
// program.
func TestRunAsWithInaccessibleDir(t *testing.T) {
	r := newRunnerOrSkip(t, Config{RunAs: unprivilegedUser(t).Username})
	dir := filepath.Join(publicTempDir(t), "private")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if got, err := runPayload(t, t.Context(), r, payload{Argv: []string{"true"}, Dir: dir}); err == nil || worker.IsCannotRun(err) || !strings.Contains(err.Error(), dir) {
		t.Errorf("%+v, %v", got, err)
	}
}

// With all isolation options combined, a command runs and can be stopped.
func TestRunAsConfined(t *testing.T) {
	u := unprivilegedUser(t)
	r := newRunnerOrSkip(t, Config{RunAs: u.Uid + ":" + u.Gid, Confine: true, ControlGroup: true, Grace: 50 * time.Millisecond})
	got, err := runPayload(t, t.Context(), r, sh(`id -u; test "$HOME" = "$PWD" && echo x >f && cat f; grep Seccomp: /proc/self/status`))
	if err != nil || got.Stdout != u.Uid+"\nx\nSeccomp:\t2\n" {
		t.Errorf("%+v, %v", got, err)
	}
	ctx, cancel := withCause(t)
	go cancel(worker.ErrCancelled)
	if _, err := runPayload(t, ctx, r, sh(`trap '' TERM; while :; do sleep 0.01; done`)); !errors.Is(err, worker.ErrCancelled) {
		t.Errorf("got %v", err)
	}
}

func TestRunAsLimits(t *testing.T) {
	r := newRunnerOrSkip(t, Config{RunAs: unprivilegedUser(t).Username, Limits: Limits{Files: 32}})
	if got, err := runPayload(t, t.Context(), r, sh(`ulimit -n`)); err != nil || got.Stdout != "32\n" {
		t.Errorf("%+v, %v", got, err)
	}
}

// The run id of another user's process can be read even if root lacks CAP_SYS_PTRACE, as it may in
// a container.
func TestReadRunIDOfOtherUser(t *testing.T) {
	id, err := strconv.ParseUint(unprivilegedUser(t).Uid, 10, 32)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("cat")
	cmd.Env = []string{runIDEnvPrefix + "a-b"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(id), Gid: uint32(id)}}
	in, err1 := cmd.StdinPipe()
	out, err2 := cmd.StdoutPipe()
	if err := errors.Join(err1, err2, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := errors.Join(in.Close(), cmd.Wait()); err != nil {
			t.Error(err)
		}
	}()
	if _, err := io.WriteString(in, "x"); err != nil {
		t.Fatal(err)
	}
	if _, err := out.Read(make([]byte, 1)); err != nil { // the program is now running with its environment
		t.Fatal(err)
	}
	got, plain := "", error(nil)
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // never unlocked, so that the thread with the reduced capabilities exits
		header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
		var sets [2]unix.CapUserData
		if err := unix.Capget(&header, &sets[0]); err != nil {
			t.Error(err)
			return
		}
		sets[0].Effective &^= 1<<unix.CAP_SYS_PTRACE | 1<<unix.CAP_SYS_ADMIN
		sets[1].Effective &^= 1 << (unix.CAP_PERFMON - 32)
		if err := unix.Capset(&header, &sets[0]); err != nil {
			t.Error(err)
			return
		}
		environ := fmt.Sprintf("/proc/%d/environ", cmd.Process.Pid)
		_, plain = os.ReadFile(environ)
		got = readRunID(cmd.Process.Pid, "a-")
		if user, _ := unix.SetfsuidRetUid(0); user != 0 {
			t.Errorf("the thread stays user %d", user)
		}
	}()
	<-done
	if !errors.Is(plain, fs.ErrPermission) || got != "a-b" {
		t.Errorf("got mark %q; reading as root: %v", got, plain)
	}
}

func TestLookupAccount(t *testing.T) {
	u := unprivilegedUser(t)
	a, err := lookupAccount("nobody:0")
	if err != nil || a.credential.Gid != 0 || !slices.Contains(a.env, "USER="+u.Username) {
		t.Errorf("%+v, %v", a, err)
	}
	for _, text := range []string{"no such user", "nobody:no such group", "root", "0", "987654", ":"} {
		if a, err := lookupAccount(text); err == nil {
			t.Errorf("%q: got %+v", text, a)
		}
	}
	if err := classifyStartError(new(worker.Task), &payload{Argv: []string{"x"}}, syscall.EACCES); !worker.IsCannotRun(err) {
		t.Errorf("a program that its user may not run: %v", err)
	}
}
