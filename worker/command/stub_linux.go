package command

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/taskraft/taskraft/worker/command/internal/stub"
)

// prepareCmd modifies cmd so that it starts with the configured sandbox, user, limits and cgroup,
// through the stub if necessary. The caller must call awaitExec after starting cmd, even if that
// failed. awaitExec returns nil once the program has been executed, or the reason why it could not
// be.
func (r *runner) prepareCmd(cmd *exec.Cmd, ws workspace) (awaitExec func() error, err error) {
	cmd.SysProcAttr = processAttributes()
	if !r.isolatesCommands() && r.limits.perProcess() == (Limits{}) {
		if ws.cgroup != nil {
			startInCgroup(cmd.SysProcAttr, ws.cgroup)
		}
		return func() error { return nil }, nil
	}
	plan := &stub.Plan{
		Path: cmd.Path, Dir: cmd.Dir, Args: cmd.Args, Env: cmd.Environ(), NoStdin: cmd.Stdin == nil,
		Limits: r.limits.rlimits(), User: r.runAs.ids(), Group: ws.cgroup != nil,
	}
	// files holds the descriptors that the helper process (see package stub) inherits. The first
	// one becomes stub.SocketFD.
	files := make([]*os.File, 3)
	closeFiles := func() {
		for _, f := range files {
			_ = f.Close() // nothing was written, and some entries are nil
		}
	}
	if r.sandbox != nil {
		r.sandbox.configure(plan, cmd.SysProcAttr, ws.dir)
		files[stub.RulesetFD-stub.SocketFD], err = r.sandbox.newRuleset(cmd.Path, ws.dir)
	}
	if err == nil && plan.Group {
		files[stub.GroupFD-stub.SocketFD], err = os.OpenFile(filepath.Join(ws.cgroup.Name(), "cgroup.procs"), os.O_WRONLY, 0)
	}
	var socket *net.UnixConn
	if err == nil {
		socket, files[0], err = socketPair()
	}
	if err != nil {
		closeFiles()
		return nil, err
	}
	if r.isolatesCommands() { // a new session has no controlling terminal
		cmd.SysProcAttr.Setpgid, cmd.SysProcAttr.Setsid = false, true
	}
	cmd.Path = "/proc/self/exe"
	cmd.Args = []string{stub.Name}
	cmd.Dir = ""
	cmd.ExtraFiles = files
	cmd.Env = slices.Concat(stub.Environ, []string{runIDEnvPrefix + ws.runID})
	return func() error {
		closeFiles()
		defer socket.Close()
		return sendPlan(socket, plan)
	}, nil
}

// socketPair returns the worker's end and the stub's end of a new connection.
func socketPair() (*net.UnixConn, *os.File, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("create a socket: %w", err)
	}
	workerEnd := os.NewFile(uintptr(fds[0]), "stub")
	stubEnd := os.NewFile(uintptr(fds[1]), "worker")
	defer workerEnd.Close()
	conn, err := net.FileConn(workerEnd) // a net.Conn waits without blocking a thread
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("create a socket: %w", err), stubEnd.Close())
	}
	return conn.(*net.UnixConn), stubEnd, nil
}

// sendPlan tells the helper process (see package stub) which program to execute and how to set it
// up. It waits until the helper has executed the program or failed.
func sendPlan(socket *net.UnixConn, plan *stub.Plan) error {
	// The next two calls fail only if the helper process has exited. Their errors are ignored,
	// because stub.Outcome detects that below.
	_, _ = socket.Write(plan.Encode())
	_ = socket.CloseWrite()
	reports, _ := io.ReadAll(socket)
	switch op, errno := stub.Outcome(reports); {
	case errno == 0:
		return nil
	case op == stub.OpExec:
		return &fs.PathError{Op: op, Path: plan.Path, Err: errno}
	default:
		return fmt.Errorf("%s: %w", op, errno)
	}
}

// isProgramMissing reports whether err means that the setup of a command's process succeeded, but
// the program at path does not exist.
func isProgramMissing(err error, path string) bool {
	e, ok := errors.AsType[*fs.PathError](err)
	return ok && e.Path == path && errors.Is(e, syscall.ENOENT)
}
