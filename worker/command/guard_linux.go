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

// The guard is a process that outlives the worker's for a moment. However that one
// ends, the guard then kills what its programs have left running. It is the worker's
// own executable under another name, and not its child, so that the worker has no
// children but its programs.
const (
	guardName      = "command-guard"
	guardStartMode = "start" // its first process: starts the guard, and ends
	guardWatchMode = "watch"

	// guardReadInterval is how long the guard does not look after it has read: it wakes up a
	// few times a second, however many programs run.
	guardReadInterval = 50 * time.Millisecond
	guardKillTimeout  = 10 * time.Second // for processes that SIGKILL does not end
)

// The guard takes over before the program's main function would begin.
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
	_ = os.WriteFile("/proc/self/comm", []byte(guardName), 0) // else it is named exe
	runGuard(os.Args[2], groups)
	os.Exit(0)
}

func guardCommand(mode, runIDPrefix string, groups, notices *os.File) *exec.Cmd {
	cmd := &exec.Cmd{
		Path: "/proc/self/exe", Args: []string{guardName, mode, runIDPrefix}, Dir: "/", ExtraFiles: []*os.File{groups, notices},
		// A session of its own: signals of the worker's terminal and process group are
		// not for it, as they are not for programs.
		SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	// Nothing else: programs of the same user may read it, and the guard of an outer worker kills what
	// has a mark.
	cmd.Env = append([]string{}, selectEnv([]string{"TMPDIR", "GOCOVERDIR", "GORACE"}, nil)...) // nil would be all
	return cmd
}

// runGuard notes the process groups of running programs until the worker has ended,
// and kills what is left.
func runGuard(runIDPrefix string, groups io.Reader) {
	running := map[int32]bool{}
	buf := make([]byte, 64<<10) // as much as a pipe holds, and whole numbers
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
	cgroups, _ := findCgroupParent() // without any there is nothing to kill in them
	for delay := time.Millisecond; cgroups.removeAll(runIDPrefix)+killByRunID(runIDPrefix, all) > 0 && delay < guardKillTimeout; delay *= 2 {
		<-time.After(delay)
	}
	removeWorkspaceDirs(runIDPrefix)
}

// reportStopSignals tells the worker when its guard is asked to end. Nobody does that but
// who signals every process of a service, programs included.
func reportStopSignals(signals <-chan os.Signal, notices io.Writer) {
	for s := range signals {
		if s == syscall.SIGTERM || s == syscall.SIGINT {
			_, _ = notices.Write(binary.NativeEndian.AppendUint64(nil, uint64(time.Now().UnixNano()))) // the worker may have ended
		}
	}
}

// guard is the worker's side of it.
type guard struct {
	groups   *os.File // takes a program's process group when it starts, and its negative when it ends
	notices  *os.File
	lastStop time.Time // the last notice
}

// startGuard starts the guard of the programs with a mark. It needs none when the
// kernel ends them all together with this process.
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
	go func() { _ = cmd.Wait() }() // it ends at once; what it started shows by the pipe
	return &guard{groups: toGuard, notices: fromGuard}, nil
}

// send tells the guard of process groups. It reports whether there is a guard.
func (g *guard) send(pgids ...int) bool {
	var b []byte
	for _, pgid := range pgids {
		b = binary.NativeEndian.AppendUint32(b, uint32(int32(pgid)))
	}
	conn, err := g.groups.SyscallConn()
	if err != nil {
		return false
	}
	// A guard that does not read must not hold up programs: no second try.
	writeErr := conn.Write(func(fd uintptr) bool {
		_, err = syscall.Write(int(fd), b)
		return true
	})
	return writeErr == nil && !errors.Is(err, syscall.EPIPE)
}

// stopTime returns when the guard was last asked to end; zero: never.
func (g *guard) stopTime() time.Time {
	conn, err := g.notices.SyscallConn()
	if err != nil {
		return g.lastStop
	}
	var b [8]byte
	_ = conn.Read(func(fd uintptr) bool { // its only error is that the file is closed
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

func (g *guard) close() { _ = errors.Join(g.groups.Close(), g.notices.Close()) }
