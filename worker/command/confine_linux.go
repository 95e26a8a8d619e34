package command

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/taskraft/taskraft/worker/command/internal/stub"
)

const canConfine = true

// confinement is what confined programs may do.
type confinement struct {
	read, write []string
	granted     []string // the part of read that the configuration names
	handled     uint64   // the kinds of access to files that the kernel can refuse
	scoped      uint64   // what ends at programs that are confined together
	calls       string   // the seccomp program
	notIsolated error    // why programs have no namespaces of their own; nil: they have
}

const (
	readAccess = unix.LANDLOCK_ACCESS_FS_EXECUTE | unix.LANDLOCK_ACCESS_FS_READ_FILE | unix.LANDLOCK_ACCESS_FS_READ_DIR
	// writeAccess leaves out new device files: who may make one is root, and gets at whole disks by it.
	writeAccess = fileAccess | unix.LANDLOCK_ACCESS_FS_READ_DIR | unix.LANDLOCK_ACCESS_FS_REMOVE_DIR | unix.LANDLOCK_ACCESS_FS_REMOVE_FILE |
		unix.LANDLOCK_ACCESS_FS_MAKE_DIR | unix.LANDLOCK_ACCESS_FS_MAKE_REG | unix.LANDLOCK_ACCESS_FS_MAKE_SOCK |
		unix.LANDLOCK_ACCESS_FS_MAKE_FIFO | unix.LANDLOCK_ACCESS_FS_MAKE_SYM | unix.LANDLOCK_ACCESS_FS_REFER
	// fileAccess is what a rule for a single file may have.
	fileAccess = unix.LANDLOCK_ACCESS_FS_EXECUTE | unix.LANDLOCK_ACCESS_FS_READ_FILE | unix.LANDLOCK_ACCESS_FS_WRITE_FILE |
		unix.LANDLOCK_ACCESS_FS_TRUNCATE | unix.LANDLOCK_ACCESS_FS_IOCTL_DEV
	makeDevices = unix.LANDLOCK_ACCESS_FS_MAKE_CHAR | unix.LANDLOCK_ACCESS_FS_MAKE_BLOCK
)

// Versions of Landlock's interface.
const (
	landlockTruncates = 3 // Linux 6.2: before it, a program could empty any file
	landlockIoctls    = 5 // Linux 6.10
	landlockScopes    = 6 // Linux 6.12

)

// newConfinement finds out what this kernel can do.
func newConfinement(read, write []string) (*confinement, error) {
	version, err := landlock(nil, unix.LANDLOCK_CREATE_RULESET_VERSION)
	if err == nil && version < landlockTruncates {
		err = fmt.Errorf("its version is %d, want %d", version, landlockTruncates)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot sandbox commands: Landlock is required (Linux 6.2 or later, with Landlock enabled): %w", err)
	}
	c := &confinement{read: slices.Concat(systemPaths(), read), granted: read, write: write, handled: writeAccess | makeDevices}
	if version < landlockIoctls {
		c.handled &^= unix.LANDLOCK_ACCESS_FS_IOCTL_DEV
	}
	if version >= landlockScopes {
		c.scoped = unix.LANDLOCK_SCOPE_SIGNAL | unix.LANDLOCK_SCOPE_ABSTRACT_UNIX_SOCKET
	}
	filter, err := callFilter()
	if err != nil {
		return nil, err
	}
	calls, err := binary.Append(nil, binary.NativeEndian, filter)
	c.calls = string(calls)
	return c, err
}

// warn logs what the sandbox cannot prevent on this host.
func (c *confinement) warn(log *slog.Logger, otherUser bool) {
	log.Warn("sandboxed commands can use the network and Unix sockets such as Docker's, can see other processes' command lines and any file's metadata, and can change the CPU affinity of their user's processes")
	if c.notIsolated != nil {
		log.Warn("sandboxed commands can change the mode, owner and times of their user's files anywhere, and use its System V IPC: preventing this requires CAP_SYS_ADMIN as root, or else user namespaces",
			"err", c.notIsolated)
	}
	if c.scoped == 0 && !otherUser {
		log.Warn("sandboxed commands can signal the worker and other processes of its user: preventing this requires Linux 6.12 or later")
	}
}

// describe adds the sandbox of a program with the directory dir to its plan and to the attributes of
// its process.
func (c *confinement) describe(plan *stub.Plan, attr *syscall.SysProcAttr, dir string) {
	plan.Filter = c.calls
	if len(plan.User) == 0 {
		plan.Keep = keptCapabilities
	}
	plan.Writable = outermost(append(slices.Clone(c.write), dir))
	if c.notIsolated != nil || slices.Contains(plan.Writable, "/") {
		return
	}
	plan.Isolate, attr.Cloneflags = true, unix.CLONE_NEWNS|unix.CLONE_NEWIPC
	if !reachSharedMemory(slices.Concat(plan.Writable, outermost(append([]string{plan.Path}, c.granted...)))) {
		plan.SharedAccess = writeAccess & c.handled
	}
	if os.Geteuid() != 0 { // only a user namespace lets it change mounts
		attr.Cloneflags, attr.AmbientCaps = attr.Cloneflags|unix.CLONE_NEWUSER, []uintptr{unix.CAP_SYS_ADMIN}
		plan.MapIDs, plan.Keep = []uint64{uint64(os.Geteuid()), uint64(os.Getegid())}, 0
	}
}

// reachSharedMemory reports whether one of the resolved paths is above or in the host's shared memory.
// A program's own would hide those files.
func reachSharedMemory(paths []string) bool {
	shared, err := filepath.EvalSymlinks(stub.SharedMemory)
	return err == nil && (within(shared, paths) || slices.ContainsFunc(paths, func(path string) bool { return within(path, []string{shared}) }))
}

// outermost resolves the paths that exist, and drops those within others. Each becomes a mount, and
// files cannot be renamed from one mount to another.
func outermost(paths []string) (out []string) {
	var resolved []string
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil && info.Mode()&os.ModeDevice != 0 {
			continue // it is writable on any mount, and /dev/ptmx works only on its own
		}
		if is, err := filepath.EvalSymlinks(path); err == nil {
			resolved = append(resolved, is)
		}
	}
	slices.Sort(resolved) // a directory comes before its content
	for _, path := range resolved {
		if !within(path, out) {
			out = append(out, path)
		}
	}
	return out
}

// landlock makes a set of rules, or answers what flags ask.
func landlock(rules *unix.LandlockRulesetAttr, flags uintptr) (int, error) {
	var size uintptr
	if rules != nil {
		size = unsafe.Sizeof(*rules)
	}
	n, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, uintptr(unsafe.Pointer(rules)), size, flags)
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// ruleset returns the Landlock rules of a program. They allow what c does, the program's own file, and
// whatever is in dir. Making them restricts nobody.
func (c *confinement) ruleset(program, dir string) (*os.File, error) {
	fd, err := landlock(&unix.LandlockRulesetAttr{Handled_access_fs: c.handled, Scoped: c.scoped}, 0)
	if err != nil {
		return nil, fmt.Errorf("confine: make rules: %w", err)
	}
	rules := os.NewFile(uintptr(fd), "landlock")
	for _, paths := range []struct {
		access uint64
		of     []string
	}{{readAccess, c.read}, {writeAccess, devices}, {writeAccess, c.write}, {writeAccess, []string{dir}}} {
		for _, path := range paths.of {
			if err := allowPath(fd, path, paths.access&c.handled); err != nil {
				return nil, errors.Join(fmt.Errorf("confine: allow %s: %w", path, err), rules.Close())
			}
		}
	}
	if err := allowProgram(fd, program); err != nil {
		return nil, errors.Join(fmt.Errorf("confine: allow %s: %w", program, err), rules.Close())
	}
	return rules, nil
}

// allowProgram adds a rule for an executable file. The task chooses the path, which may have become a
// link to a directory or a secret since it was checked. Such a path gets no rule.
func allowProgram(rules int, path string) error {
	return allowIf(rules, path, readAccess, func(mode uint32) bool { return mode&unix.S_IFMT == unix.S_IFREG && mode&0o111 != 0 })
}

// allowPath adds a rule for what is at path now; if there is nothing, none is needed.
func allowPath(rules int, path string, access uint64) error {
	return allowIf(rules, path, access, func(uint32) bool { return true })
}

// allowIf is allowPath for a file whose mode is wanted.
func allowIf(rules int, path string, access uint64, wanted func(mode uint32) bool) error {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	var stat unix.Stat_t
	if err := unix.Fstat(fd, &stat); err != nil || !wanted(stat.Mode) {
		return err
	}
	if stat.Mode&unix.S_IFMT != unix.S_IFDIR {
		access &= fileAccess
	}
	rule := unix.LandlockPathBeneathAttr{Allowed_access: access, Parent_fd: int32(fd)}
	if _, _, errno := unix.Syscall6(unix.SYS_LANDLOCK_ADD_RULE, uintptr(rules), unix.LANDLOCK_RULE_PATH_BENEATH, uintptr(unsafe.Pointer(&rule)), 0, 0, 0); errno != 0 {
		return errno
	}
	return nil
}

// keptCapabilities are those of root that are about files, users and ports: what a backup or a
// package build needs. The others are about the machine.
const keptCapabilities = 1<<unix.CAP_CHOWN | 1<<unix.CAP_DAC_OVERRIDE | 1<<unix.CAP_DAC_READ_SEARCH | 1<<unix.CAP_FOWNER |
	1<<unix.CAP_FSETID | 1<<unix.CAP_KILL | 1<<unix.CAP_SETGID | 1<<unix.CAP_SETUID | 1<<unix.CAP_NET_BIND_SERVICE
