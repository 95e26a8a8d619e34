package command

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"
)

// The guard is a process that briefly outlives the worker. However the worker exits, the guard
// kills the processes that its commands have left running. The guard is the worker's own executable
// under another name. It is started by a double fork, so that the worker's only children are its
// commands.
const (
	guardName      = "command-guard"
	guardStartMode = "start" // the intermediate process, which starts the guard and exits
	guardWatchMode = "watch"

	// guardReadInterval is how long the guard sleeps after each read. It limits the guard's
	// wakeups, however many commands run.
	guardReadInterval = 50 * time.Millisecond
	// guardKillTimeout bounds the backoff with which the guard retries killing processes that
	// survive SIGKILL. It gives up when the delay reaches this value.
	guardKillTimeout = 10 * time.Second
)

// init takes over if this executable was started as the guard, the process that cleans up after the
// worker. It then runs the guard and exits, so main never starts.
func init() {
	if len(os.Args) != 3 || os.Args[0] != guardName {
		return
	}
	groups, notices := os.NewFile(3, "groups"), os.NewFile(4, "notices")
	if os.Args[1] == guardStartMode {
		if err := guardCommand(guardWatchMode, os.Args[2], groups, notices).Start(); err != nil {
			os.Exit(1)
		}
		os.Exit(0)
	}
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2)
	go reportStopSignals(signals, notices)
	_ = os.WriteFile("/proc/self/comm", []byte(guardName), 0) // otherwise the process is named "exe"
	runGuard(os.Args[2], groups)
	os.Exit(0)
}

func guardCommand(mode, runIDPrefix string, groups, notices *os.File) *exec.Cmd {
	cmd := &exec.Cmd{
		Path: "/proc/self/exe", Args: []string{guardName, mode, runIDPrefix}, Dir: "/", ExtraFiles: []*os.File{groups, notices},
		// The guard gets its own session, so that, like the commands, it receives no signals from
		// the worker's terminal or process group.
		SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	// Pass no other variables. Commands of the same user can read the guard's environment, and the
	// guard of an outer worker would kill a process that has one of its run ids.
	cmd.Env = append([]string{}, selectEnv([]string{"TMPDIR", "GOCOVERDIR", "GORACE"}, nil)...) // nil would inherit the whole environment
	return cmd
}

// runGuard tracks the process groups of running commands until the worker exits and the pipe
// closes. It then kills the remaining processes, and removes the commands' cgroups and directories.
func runGuard(runIDPrefix string, groups io.Reader) {
	running := map[int32]bool{}
	buf := make([]byte, 64<<10) // the capacity of a pipe, and a multiple of the 4-byte message size
	for {
		n, err := io.ReadAtLeast(groups, buf, 4)
		if err != nil {
			break
		}
		for b := buf[:n&^3]; len(b) > 0; b = b[4:] {
			if pgid := int32(binary.NativeEndian.Uint32(b)); pgid > 0 {
				running[pgid] = true
			} else {
				delete(running, -pgid)
			}
		}
		<-time.After(guardReadInterval)
	}
	for pgid := range running {
		signalGroup(int(pgid), syscall.SIGKILL)
	}
	all := func(string) bool { return true }
	cgroups, _ := findCgroupParent() // nil if there are no cgroups, which removeAll accepts
	for delay := time.Millisecond; cgroups.removeAll(runIDPrefix)+killByRunID(runIDPrefix, all) > 0 && delay < guardKillTimeout; delay *= 2 {
		<-time.After(delay)
	}
	removeWorkspaceDirs(runIDPrefix)
}

// reportStopSignals tells the worker when the guard receives SIGTERM or SIGINT. That happens only
// when a service manager signals every process of the service, including the commands.
func reportStopSignals(signals <-chan os.Signal, notices io.Writer) {
	for s := range signals {
		if s == syscall.SIGTERM || s == syscall.SIGINT {
			_, _ = notices.Write(binary.NativeEndian.AppendUint64(nil, uint64(time.Now().UnixNano()))) // the worker may have exited
		}
	}
}

// guard holds the worker's pipes to and from the guard process, which kills the remaining commands
// when the worker exits.
type guard struct {
	pgidPipe       *os.File // carries a command's process group id when it starts, and the negated id when it exits
	stopSignalPipe *os.File
	lastStop       time.Time // time of the latest stop signal that the guard has reported
}

// startGuard starts the guard for the commands whose run ids have this prefix. It returns nil for
// PID 1, because the kernel kills all other processes when that exits.
func startGuard(runIDPrefix string) (*guard, error) {
	if os.Getpid() == 1 {
		return nil, nil
	}
	groups, toGuard, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("start the guard of programs: %w", err)
	}
	defer groups.Close()
	fromGuard, notices, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start the guard of programs: %w", err), toGuard.Close())
	}
	defer notices.Close()
	cmd := guardCommand(guardStartMode, runIDPrefix, groups, notices)
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(fmt.Errorf("start the guard of programs: %w", err), toGuard.Close(), fromGuard.Close())
	}
	// cmd is only the first child of a double fork, and exits as soon as it has started the guard
	// process. Its exit status is ignored, because a later write to the pipe shows whether the
	// guard is running.
	go func() { _ = cmd.Wait() }()
	return &guard{pgidPipe: toGuard, stopSignalPipe: fromGuard}, nil
}

// send writes process group ids to the pipe of the guard process, which kills those groups when the
// worker exits. A negated id removes its group again. send returns false if the guard process has
// exited.
func (g *guard) send(pgids ...int) bool {
	var b []byte
	for _, pgid := range pgids {
		b = binary.NativeEndian.AppendUint32(b, uint32(int32(pgid)))
	}
	conn, err := g.pgidPipe.SyscallConn()
	if err != nil {
		return false
	}
	// Write only once and without blocking, so that a guard that does not read cannot delay
	// commands.
	writeErr := conn.Write(func(fd uintptr) bool {
		_, err = syscall.Write(int(fd), b)
		return true
	})
	return writeErr == nil && !errors.Is(err, syscall.EPIPE)
}

// stopTime returns when the guard last received a stop signal, or zero if it never has.
func (g *guard) stopTime() time.Time {
	conn, err := g.stopSignalPipe.SyscallConn()
	if err != nil {
		return g.lastStop
	}
	var b [8]byte
	_ = conn.Read(func(fd uintptr) bool { // fails only if the file is closed
		for {
			n, err := syscall.Read(int(fd), b[:])
			if n != len(b) || err != nil {
				return true
			}
			g.lastStop = time.Unix(0, int64(binary.NativeEndian.Uint64(b[:])))
		}
	})
	return g.lastStop
}

func (g *guard) close() { _ = errors.Join(g.pgidPipe.Close(), g.stopSignalPipe.Close()) }
