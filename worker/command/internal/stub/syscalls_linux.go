package stub

import (
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// pinned holds everything that the arguments of the system calls point to. That keeps the values
// alive and on the heap, where they do not move.
var pinned []any

func pin[T any](p *T) uintptr {
	pinned = append(pinned, p)
	return uintptr(unsafe.Pointer(p))
}

func cString(s string) uintptr {
	p, err := syscall.BytePtrFromString(s)
	must(OpExec, err)
	return pin(p)
}

func cStringArray(list []string) uintptr {
	p, err := syscall.SlicePtrFromStrings(list)
	must(OpExec, err)
	return pin(&p[0])
}

type syscallList []rawSyscall

func (s *syscallList) add(op string, trap uintptr, args ...uintptr) {
	next := rawSyscall{trap: trap, report: append([]byte{0}, op...)}
	copy(next.args[:], args)
	*s = append(*s, next)
}

// buildSyscalls returns the system calls that turn this thread into the command. Their order
// matters, because later calls drop privileges that earlier ones need.
func (p *Plan) buildSyscalls() (s syscallList) {
	if p.Group {
		syscall.CloseOnExec(GroupFD)
		s.add("move it into its cgroup", unix.SYS_WRITE, GroupFD, cString("0"), 1)
	}
	for l := p.Limits; len(l) > 0; l = l[3:] {
		var current unix.Rlimit
		must("read its limits", unix.Prlimit(0, int(l[0]), nil, &current))
		limit := &unix.Rlimit{Cur: min(l[1], current.Max), Max: min(l[2], current.Max)} // never above the worker's own hard limit
		s.add("set its limits", unix.SYS_PRLIMIT64, 0, uintptr(l[0]), pin(limit))
	}
	if len(p.User) > 0 {
		s.addSetUser(p.User[0], p.User[1], p.User[1:])
	}
	if p.Dir != "" {
		s.add(OpExec, unix.SYS_CHDIR, cString(p.Dir))
	}
	if len(p.User) > 0 || p.Filter != "" {
		s.add("give up new privileges", unix.SYS_PRCTL, unix.PR_SET_NO_NEW_PRIVS, 1)
	}
	if p.Filter != "" {
		s.addSandbox(p.Filter, p.Keep)
	}
	// Set the parent death signal last, because the kernel clears it when the user changes.
	s.add("tie it to the worker", unix.SYS_PRCTL, unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL))
	s.add("report to the worker", unix.SYS_WRITE, SocketFD, pin(new(byte(reportReady))), 1)
	s.add(OpExec, unix.SYS_EXECVE, cString(p.Path), cStringArray(p.Args), cStringArray(p.Env))
	return s
}

func (s *syscallList) addSetUser(user, group uint64, groups []uint64) {
	setgroups := uintptr(unix.SYS_SETGROUPS)
	setgid := uintptr(unix.SYS_SETGID)
	setuid := uintptr(unix.SYS_SETUID)
	if runtime.GOARCH == "386" || runtime.GOARCH == "arm" { // the default calls take 16-bit ids there
		setgroups = 206
		setgid = 214
		setuid = 213
	}
	ids := make([]uint32, len(groups))
	for i, id := range groups {
		ids[i] = uint32(id)
	}
	s.add("set its groups", setgroups, uintptr(len(ids)), pin(&ids[0]))
	s.add("set its group", setgid, uintptr(group))
	s.add("set its user", setuid, uintptr(user))
}

func (s *syscallList) addSandbox(filter string, keep uint64) {
	// Landlock does not restrict descriptors that the worker has inherited, such as a terminal.
	s.add("close inherited files", unix.SYS_CLOSE_RANGE, SocketFD, 1<<31-1, unix.CLOSE_RANGE_CLOEXEC)
	s.add("apply Landlock", unix.SYS_LANDLOCK_RESTRICT_SELF, RulesetFD)

	header := &unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	sets := new([2]unix.CapUserData)
	must("read capabilities", unix.Capget(header, &sets[0]))
	low := sets[0].Permitted & uint32(keep)
	*sets = [2]unix.CapUserData{{Effective: low, Permitted: low}}
	s.add("drop capabilities", unix.SYS_CAPSET, pin(header), pin(sets))

	program := make([]unix.SockFilter, len(filter)/unix.SizeofSockFilter)
	copy(unsafe.Slice((*byte)(unsafe.Pointer(&program[0])), len(filter)), filter)
	s.add("apply seccomp", unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, pin(&unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]}))
}
