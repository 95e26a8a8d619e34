package command

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/worker"
)

// newRunnerOrSkip returns a runner with options that not every machine supports. It skips the test
// if a worker with these options would fail to start.
func newRunnerOrSkip(t *testing.T, cfg Config) *runner {
	t.Helper()
	cfg.Allow, cfg.Logger = []string{"*"}, slog.New(slog.DiscardHandler)
	r, err := newRunner(cfg)
	if err == nil {
		err = r.probeHost()
	}
	if err != nil {
		t.Skipf("not on this machine: %v", err)
	}
	return r
}

// Each file operation is denied to a sandboxed command, and works without the sandbox.
func TestConfinedFiles(t *testing.T) {
	confined := newRunnerOrSkip(t, Config{Confine: true})
	free := newTestRunner(t, "*")
	dir := t.TempDir()
	p := payload{Env: env{"SECRET": filepath.Join(dir, "token"), "OUTSIDE": dir, "WORKER": strconv.Itoa(os.Getpid())}}
	if err := os.WriteFile(p.Env["SECRET"], []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, script := range map[string]string{
		"read a file":                       `cat "$SECRET"`,
		"list a directory":                  `ls "$OUTSIDE"`,
		"write a new file":                  `echo x >"$OUTSIDE/new"`,
		"change a file":                     `echo x >>"$SECRET"`,
		"rename a file":                     `mv "$SECRET" "$SECRET.2" && mv "$SECRET.2" "$SECRET"`,
		"take a file":                       `ln "$SECRET" mine && rm mine`,
		"read the environment of a process": `cat /proc/$WORKER/environ >/dev/null`,
	} {
		t.Run(name, func(t *testing.T) {
			p := p
			p.Argv = []string{"/bin/sh", "-c", script}
			if got, err := runPayload(t, t.Context(), confined, p); err == nil {
				t.Errorf("a confined program could: %+v", got)
			}
			p.Dir = t.TempDir()
			if got, err := runPayload(t, t.Context(), free, p); err != nil {
				t.Errorf("another could not: %+v, %v", got, err)
			}
		})
	}
	if data, err := os.ReadFile(p.Env["SECRET"]); err != nil || string(data) != "secretx\n" {
		t.Errorf("the worker reads %q, %v", data, err)
	}
}

// The Landlock of Linux 5.13 to 6.1 also keeps a command from a file, with the help of read-only mounts.
func TestSandboxOfOlderKernels(t *testing.T) {
	for version := 1; version < landlockTruncateVersion; version++ {
		r := newRunnerOrSkip(t, Config{Confine: true})
		older, err := newSandboxForVersion(version, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		older.namespaceErr = r.sandbox.namespaceErr
		r.sandbox = older
		token := filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(token, []byte("secret"), 0o600); err != nil {
			t.Fatal(err)
		}
		p := sh(`echo x >mine && echo y >mine && ! cat "$TOKEN" && ! truncate -s 0 "$TOKEN" && ! perl -e 'truncate($ARGV[0], 0) or die' "$TOKEN"`)
		if older.namespaceErr != nil {
			p = sh(`echo x >mine && ! cat "$TOKEN"`)
		}
		p.Env = env{"TOKEN": token}
		if got, err := runPayload(t, t.Context(), r, p); err != nil {
			t.Errorf("version %d: %+v, %v", version, got, err)
		}
	}
}

// If a sandboxed script cannot read its interpreter, the error suggests --allow-read.
func TestConfinedInterpreter(t *testing.T) {
	r := newRunnerOrSkip(t, Config{Confine: true})
	dir := t.TempDir()
	shell := filepath.Join(dir, "shell")
	script := filepath.Join(dir, "script")
	text, err := os.ReadFile("/bin/sh")
	if err == nil {
		err = errors.Join(os.WriteFile(shell, text, 0o755), os.WriteFile(script, []byte("#!"+shell+"\necho ran\n"), 0o755))
	}
	if err != nil {
		t.Fatal(err)
	}
	p := payload{Argv: []string{script}}
	if _, err := runPayload(t, t.Context(), r, p); !worker.IsCannotRun(err) || !strings.Contains(err.Error(), "--allow-read") {
		t.Errorf("without its interpreter: %v", err)
	}
	r.sandbox.read = append(r.sandbox.read, dir)
	if got, err := runPayload(t, t.Context(), r, p); err != nil || got.Stdout != "ran\n" {
		t.Errorf("with it: %+v, %v", got, err)
	}
}

func TestConfinedSignals(t *testing.T) {
	confined := newRunnerOrSkip(t, Config{Confine: true})
	if confined.sandbox.landlockScopes == 0 {
		t.Skip("this kernel cannot keep signals in")
	}
	p := sh(`kill -0 $WORKER`)
	p.Env = env{"WORKER": strconv.Itoa(os.Getpid())}
	if _, err := runPayload(t, t.Context(), confined, p); err == nil {
		t.Error("a confined program can signal its worker")
	}
	if _, err := runPayload(t, t.Context(), newTestRunner(t, "*"), p); err != nil {
		t.Errorf("another cannot: %v", err)
	}
	if _, err := runPayload(t, t.Context(), confined, sh(`sleep 1000 & kill $!; ! wait $!`)); err != nil {
		t.Errorf("a confined program cannot signal what it has started: %v", err)
	}
}

// Two concurrent sandboxed commands cannot read each other's files.
func TestConfinedFromEachOther(t *testing.T) {
	r := newRunnerOrSkip(t, Config{Confine: true})
	file := filepath.Join(t.TempDir(), "pids")
	r.sandbox.write = append(r.sandbox.write, filepath.Dir(file))
	p := sh(`echo secret >mine; { echo $$; echo .; } >$PIDS; read line <$PIDS.fifo; cat mine`)
	p.Env = env{"PIDS": file}
	if out, err := exec.Command("mkfifo", file+".fifo").CombinedOutput(); err != nil {
		t.Fatalf("%s, %v", out, err)
	}
	type outcome struct {
		got commandResult
		err error
	}
	first := make(chan outcome)
	go func() {
		got, err := runPayload(t, context.WithoutCancel(t.Context()), r, p)
		first <- outcome{got, err}
	}()
	waitForPIDFile(t, file)
	dir, err := os.Readlink("/proc/" + strconv.Itoa(pidsIn(t, file)[0]) + "/cwd")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := runPayload(t, t.Context(), r, sh("cat "+dir+"/mine")); err == nil || !strings.Contains(got.Stderr, "denied") {
		t.Errorf("the second program: %+v, %v", got, err)
	}
	if err := os.WriteFile(file+".fifo", []byte("\n"), 0); err != nil {
		t.Fatal(err)
	}
	if o := <-first; o.err != nil || o.got.Stdout != "secret\n" {
		t.Errorf("the first program: %+v, %v", o.got, o.err)
	}
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("its directory is left: %v", err)
	}
}

// The usual tools of builds, backups and scripts work in the sandbox.
func TestConfinedTools(t *testing.T) {
	addOns, _ := filepath.Glob("/opt") // a machine's default compiler may be a script that starts one from there
	r := newRunnerOrSkip(t, Config{Confine: true, AllowRead: addOns})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("served")) }))
	defer server.Close()
	for name, script := range map[string]string{
		"sh":      `test "$HOME" = "$PWD" && test "$TMPDIR" = "$PWD" && test -z "$(ls -A)" && echo x >$(mktemp) && ls >/dev/null`,
		"bash":    `bash -c 'cat <<<text && cat <(echo more) && echo >/dev/stderr'`,
		"python3": `python3 -c 'import json, ssl, socket, subprocess, tempfile; tempfile.mkdtemp(); socket.getaddrinfo("127.0.0.1", 80); subprocess.check_call(["true"])'`,
		"git": `git init -q a && cd a && echo x >f && git add f && git -c user.name=a -c user.email=a@b commit -qm first &&
			cd .. && git clone -q a b && cmp a/f b/f`,
		"make": `printf 'all: out\nout:\n\techo made >out\n' >Makefile && make -s && cat out`,
		"cc":   `echo 'int main(void) { return 0; }' >a.c && cc a.c && ./a.out`,
		"curl": `test "$(curl -s ` + server.URL + `)" = served`,
		"tar":  `mkdir d && echo x >d/f && tar -czf d.tgz d && rm -r d && tar -xzf d.tgz && cat d/f`,
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := exec.LookPath(name); err != nil {
				t.Skip(err)
			}
			if got, err := runPayload(t, t.Context(), r, sh(script)); err != nil {
				t.Errorf("%+v, %v", got, err)
			}
		})
	}
}

// A sandboxed command gets the access that AllowRead and AllowWrite grant, and no more.
func TestAllowedPaths(t *testing.T) {
	read, write := t.TempDir(), t.TempDir()
	t.Setenv("HOME", filepath.Join(write, "home"))
	if err := os.WriteFile(filepath.Join(read, "tool"), []byte("#!/bin/sh\necho ran\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	r := newRunnerOrSkip(t, Config{Confine: true, AllowRead: []string{read}, AllowWrite: []string{write}})
	p := sh(`"$R/tool" && echo kept >"$W/file" && mkdir "$HOME" && cd "$W" && cat file && ! touch "$R/new"`)
	p.Env = env{"R": read, "W": write}
	if got, err := runPayload(t, t.Context(), r, p); err != nil || got.Stdout != "ran\nkept\n" {
		t.Errorf("%+v, %v", got, err)
	}
	if data, err := os.ReadFile(filepath.Join(write, "file")); err != nil || string(data) != "kept\n" {
		t.Errorf("%q, %v", data, err)
	}
	// The program itself need not be in an allowed path.
	if got, err := runPayload(t, t.Context(), newRunnerOrSkip(t, Config{Confine: true}), payload{Argv: []string{filepath.Join(read, "tool")}}); err != nil || got.Stdout != "ran\n" {
		t.Errorf("%+v, %v", got, err)
	}
}

// removeTree removes read-only directories too.
func TestReadOnlyLeftovers(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "own")
	if err := os.MkdirAll(filepath.Join(dir, "a", "b"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{filepath.Join(dir, "a", "b"), filepath.Join(dir, "a")} {
		if err := os.Chmod(path, 0o500); err != nil {
			t.Fatal(err)
		}
	}
	if err := removeTree(dir); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("it is left: %v", err)
	}
}

func TestBadConfinement(t *testing.T) {
	for name, tt := range map[string]struct {
		cfg  Config
		want string
	}{
		"paths alone":        {Config{AllowRead: []string{"/usr"}}, "require Confine"},
		"a relative path":    {Config{Confine: true, AllowWrite: []string{"x"}}, "absolute"},
		"a missing path":     {Config{Confine: true, AllowRead: []string{filepath.Join(t.TempDir(), "none")}}, "no such file"},
		"processes alone":    {Config{Limits: Limits{Processes: 5}}, "requires cgroups"},
		"too many processes": {Config{ControlGroup: true, Limits: Limits{Processes: 1 << 23}}, "limit of processes"},
	} {
		tt.cfg.Allow = []string{"*"}
		if _, err := New(tt.cfg); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got %v, want %q", name, err, tt.want)
		}
	}
}

// If a program's path is a link to another file while the Landlock rules are built, the command
// gets no access to that file.
func TestReplacedProgramGrantsNoAccess(t *testing.T) {
	r := newRunnerOrSkip(t, Config{Confine: true})
	secret := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(secret, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, target := range []string{secret, filepath.Dir(secret)} {
		link := filepath.Join(t.TempDir(), "sh")
		if err := os.Symlink(target, link); err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		cmd := exec.CommandContext(t.Context(), link, "-c", `cat "$0" || echo denied`, secret)
		cmd.Stdout = &out
		settle, err := r.prepareCmd(cmd, workspace{dir: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		err = errors.Join(os.Remove(link), os.Symlink("/bin/sh", link), cmd.Start(), settle(), cmd.Wait())
		if err != nil || out.String() != "denied\n" {
			t.Errorf("through a link to %s: got %q (%v), want denied", target, &out, err)
		}
	}
}
