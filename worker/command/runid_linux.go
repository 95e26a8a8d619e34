package command

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"runtime"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// killByRunID kills the processes whose run id starts with prefix and satisfies shouldKill,
// together with their descendants, and returns their number. It can miss a process that is forked
// during the call, which the next call then finds.
func killByRunID(prefix string, shouldKill func(runID string) bool) int {
	kill := map[int]bool{}
	pids := listPIDs()
	for _, pid := range pids {
		if runID := readRunID(pid, prefix); runID != "" && shouldKill(runID) {
			kill[pid] = true
		}
	}
	if len(kill) == 0 {
		return 0
	}
	// Also find the descendants through their parent ids. They may have cleared their environment,
	// and with it the run id.
	parents := map[int]int{}
	for _, pid := range pids {
		if p, ok := readProcStat(pid); ok && !p.zombie {
			parents[pid] = p.parent
		}
	}
	for grown := true; grown; {
		grown = false
		for pid, parent := range parents {
			if kill[parent] && !kill[pid] {
				kill[pid], grown = true, true
			}
		}
	}
	for pid := range kill {
		if pid != os.Getpid() {
			_ = syscall.Kill(pid, syscall.SIGKILL) // the process may have exited already
		}
	}
	return len(kill)
}

// listPIDs returns the ids of all processes that are visible in /proc.
func listPIDs() []int {
	dir, err := os.Open("/proc")
	if err != nil {
		return nil
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(-1) // a partial listing is still useful
	var pids []int
	for _, name := range names {
		if pid, err := strconv.Atoi(name); err == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}

// readRunID returns the run id in a process's environment, or "" if it has none that starts with
// prefix.
func readRunID(pid int, prefix string) string {
	dir := "/proc/" + strconv.Itoa(pid)
	env, err := os.ReadFile(dir + "/environ")
	if errors.Is(err, fs.ErrPermission) && os.Geteuid() == 0 {
		env, err = readAsOwner(dir, "/environ")
	}
	if err != nil {
		return "" // the process has exited, or belongs to another user
	}
	_, found, ok := bytes.Cut(append([]byte{0}, env...), []byte("\x00"+runIDEnvPrefix+prefix))
	if !ok {
		return ""
	}
	rest, _, _ := bytes.Cut(found, []byte{0})
	return prefix + string(rest)
}

// readAsOwner reads dir+file with the file system ids of the owner of dir. In a container, root may
// lack CAP_SYS_PTRACE, and then cannot read the /proc files of other users' processes, even those
// that it has started.
func readAsOwner(dir, file string) ([]byte, error) {
	info, err := os.Stat(dir)
	if err != nil {
		return nil, err
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return nil, fs.ErrPermission
	}
	runtime.LockOSThread() // the ids change only for this thread
	defer runtime.UnlockOSThread()
	group, err := unix.SetfsgidRetGid(int(owner.Gid))
	if err != nil {
		return nil, err
	}
	defer unix.SetfsgidRetGid(group)
	user, err := unix.SetfsuidRetUid(int(owner.Uid))
	if err != nil {
		return nil, err
	}
	defer unix.SetfsuidRetUid(user) // restoring the original id is always allowed
	return os.ReadFile(dir + file)
}

// procStat holds the fields of /proc/PID/stat that this package needs.
type procStat struct {
	parent, group int
	zombie        bool // the process has exited, but has not been reaped
}

func readProcStat(pid int) (procStat, bool) {
	text, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return procStat{}, false
	}
	// The process name is in parentheses, and may itself contain parentheses.
	fields := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
	if len(fields) < 3 {
		return procStat{}, false
	}
	parent, err1 := strconv.Atoi(fields[1])
	group, err2 := strconv.Atoi(fields[2])
	return procStat{parent: parent, group: group, zombie: fields[0] == "Z"}, err1 == nil && err2 == nil
}
