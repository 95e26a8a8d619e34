package e2e

import (
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
	programs "github.com/taskraft/taskraft/worker/command"
)

// TestConfinedWorker checks the confinement settings of a worker's configuration file. A task's
// program can write to the allowed directory, but cannot read a file that the worker can read.
func TestConfinedWorker(t *testing.T) {
	t.Parallel()
	if _, err := programs.New(programs.Config{Allow: []string{"sh"}, Confine: true}); err != nil {
		t.Skipf("not on this machine: %v", err)
	}
	c := newCluster(t, "--same-user=false")
	cl := newClient(t, c.Addrs())
	ctx := withTimeout(t, 2*time.Minute)
	dir := t.TempDir()
	results := filepath.Join(dir, "results")
	token := filepath.Join(dir, "token")
	config := filepath.Join(dir, "worker.yaml")
	must(t, os.Mkdir(results, 0o700))
	must(t, os.WriteFile(token, []byte("secret"), 0o600))
	must(t, os.WriteFile(config, []byte("worker:\n  confine: true\n  allow_write: ["+results+"]\n  cgroup: true\n"), 0o600))
	startWorker(t, c, "w1", c.Addrs(), "--config", config)

	written, err := cl.Submit(ctx, commandTask(t, "default", "", "sh", "-c", "echo done >"+results+"/file && cat "+results+"/file"))
	must(t, err)
	stolen, err := cl.Submit(ctx, commandTask(t, "default", "", "sh", "-c", "cat "+token))
	must(t, err)
	task, err := cl.Wait(ctx, written.ID)
	must(t, err)
	if got, err := commandStdout(task); err != nil || got != "done\n" {
		t.Errorf("the program printed %q, %v", got, err)
	}
	task, err = cl.Wait(ctx, stolen.ID)
	must(t, err)
	if task.GetState() != taskraftv1.TaskState_DEAD || !strings.Contains(task.String(), "Permission denied") {
		t.Errorf("the program that reads the token: %v", task)
	}
}

// TestWorkerEnvironmentIsHiddenFromPrograms checks that the worker's own user cannot read the
// worker's environment, which may contain its token. The exception is a worker that is configured
// to dump core.
func TestWorkerEnvironmentIsHiddenFromPrograms(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("other systems have no /proc")
	}
	fakeMaster, err := net.Listen("tcp", "127.0.0.1:0") // never responds, so the worker keeps waiting
	must(t, err)
	defer fakeMaster.Close()
	for name, tt := range map[string]struct {
		env    string
		hidden bool
	}{"as always": {"GOTRACEBACK=single", true}, "for core dumps": {"GOTRACEBACK=crash", false}} {
		t.Run(name, func(t *testing.T) {
			exe, attributes := nonRootBinary(t)
			logs, logWriter := io.Pipe()
			cmd := exec.Command(exe, "worker", "run", "--allow-command", "true", "--masters", fakeMaster.Addr().String())
			cmd.Dir = "/"
			cmd.SysProcAttr = attributes
			cmd.Stderr = logWriter
			cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=/", tt.env}
			must(t, cmd.Start())
			conn, err := fakeMaster.Accept() // the worker connects after it has finished its setup
			must(t, err)
			go func() { _, _ = io.Copy(io.Discard, logs) }()
			read := exec.Command("cat", "/proc/"+strconv.Itoa(cmd.Process.Pid)+"/environ")
			read.Dir, read.SysProcAttr = "/", attributes
			if out, err := read.Output(); (err != nil) != tt.hidden {
				t.Errorf("its user reads %q, %v", out, err)
			}
			must(t, cmd.Process.Kill())
			_ = cmd.Wait() // reports only the kill
			must(t, conn.Close())
			must(t, logWriter.Close())
		})
	}
}

// nonRootBinary returns a path to the binary, and the attributes that run it as a user other than
// root. If the test runs as root, that is a copy of the binary and the user nobody.
func nonRootBinary(t *testing.T) (exe string, attr *syscall.SysProcAttr) {
	t.Helper()
	if os.Geteuid() != 0 {
		return binary, nil
	}
	const nobody = 65534
	dir := t.TempDir()
	for d := dir; d != os.TempDir() && d != "/"; d = filepath.Dir(d) {
		must(t, os.Chmod(d, 0o755))
	}
	exe = filepath.Join(dir, "taskraft")
	data, err := os.ReadFile(binary)
	must(t, err)
	must(t, os.WriteFile(exe, data, 0o755))
	return exe, &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
}
