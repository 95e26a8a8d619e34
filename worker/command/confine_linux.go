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

// sandbox holds the Landlock, seccomp and namespace settings for sandboxed commands.
type sandbox struct {
	read, write    []string
	granted        []string // the paths of read that come from Config.AllowRead
	handledAccess  uint64   // the file access rights that this kernel's Landlock can restrict
	landlockScopes uint64   // Landlock scopes, which limit signals and abstract sockets to the sandbox
	seccompFilter  string   // the encoded BPF program
	namespaceErr   error    // why commands cannot get their own namespaces; nil if they can
}

const (
	readAccess = unix.LANDLOCK_ACCESS_FS_EXECUTE | unix.LANDLOCK_ACCESS_FS_READ_FILE | unix.LANDLOCK_ACCESS_FS_READ_DIR
	// writeAccess excludes the creation of device files, which would give a root command access to
	// whole disks.
	writeAccess = fileAccess | unix.LANDLOCK_ACCESS_FS_READ_DIR | unix.LANDLOCK_ACCESS_FS_REMOVE_DIR | unix.LANDLOCK_ACCESS_FS_REMOVE_FILE |
		unix.LANDLOCK_ACCESS_FS_MAKE_DIR | unix.LANDLOCK_ACCESS_FS_MAKE_REG | unix.LANDLOCK_ACCESS_FS_MAKE_SOCK |
		unix.LANDLOCK_ACCESS_FS_MAKE_FIFO | unix.LANDLOCK_ACCESS_FS_MAKE_SYM | unix.LANDLOCK_ACCESS_FS_REFER
	// fileAccess holds the rights that Landlock accepts in a rule for a single file.
	fileAccess = unix.LANDLOCK_ACCESS_FS_EXECUTE | unix.LANDLOCK_ACCESS_FS_READ_FILE | unix.LANDLOCK_ACCESS_FS_WRITE_FILE |
		unix.LANDLOCK_ACCESS_FS_TRUNCATE | unix.LANDLOCK_ACCESS_FS_IOCTL_DEV
	makeDeviceAccess = unix.LANDLOCK_ACCESS_FS_MAKE_CHAR | unix.LANDLOCK_ACCESS_FS_MAKE_BLOCK
)

// The versions of the Landlock ABI that introduced features.
const (
	landlockReferVersion    = 2 // Linux 5.19; before it, a command cannot rename a file into another directory
	landlockTruncateVersion = 3 // Linux 6.2; before it, only read-only mounts keep a command from truncating files
	landlockIoctlVersion    = 5 // Linux 6.10
	landlockScopeVersion    = 6 // Linux 6.12

)

// newSandbox returns a sandbox that uses the features of the running kernel. It fails if Landlock
// is missing.
func newSandbox(read, write []string) (*sandbox, error) {
	version, err := landlockCreateRuleset(nil, unix.LANDLOCK_CREATE_RULESET_VERSION)
	if err != nil {
		return nil, fmt.Errorf("cannot sandbox commands: Landlock is required (Linux 5.13 or later, with Landlock enabled): %w", err)
	}
	return newSandboxForVersion(version, read, write)
}

// newSandboxForVersion returns a sandbox that uses the features of a version of the Landlock ABI.
func newSandboxForVersion(version int, read, write []string) (*sandbox, error) {
	s := &sandbox{read: slices.Concat(systemPaths(), read), granted: read, write: write, handledAccess: writeAccess | makeDeviceAccess}
	if version < landlockReferVersion {
		s.handledAccess &^= unix.LANDLOCK_ACCESS_FS_REFER
	}
	if version < landlockTruncateVersion {
		s.handledAccess &^= unix.LANDLOCK_ACCESS_FS_TRUNCATE
	}
	if version < landlockIoctlVersion {
		s.handledAccess &^= unix.LANDLOCK_ACCESS_FS_IOCTL_DEV
	}
	if version >= landlockScopeVersion {
		s.landlockScopes = unix.LANDLOCK_SCOPE_SIGNAL | unix.LANDLOCK_SCOPE_ABSTRACT_UNIX_SOCKET
	}
	filter, err := buildSeccompFilter()
	if err != nil {
		return nil, err
	}
	calls, err := binary.Append(nil, binary.NativeEndian, filter)
	s.seccompFilter = string(calls)
	return s, err
}

// warnAboutGaps logs what the sandbox cannot prevent on this host.
func (s *sandbox) warnAboutGaps(log *slog.Logger, otherUser bool) {
	log.Warn("sandboxed commands can use the network and Unix sockets such as Docker's, can see other processes' command lines and any file's metadata, and can change the CPU affinity of their user's processes")
	if s.namespaceErr != nil {
		log.Warn("sandboxed commands can change the mode, owner and times of their user's files anywhere, and use its System V IPC: preventing this requires CAP_SYS_ADMIN as root, or else user namespaces",
			"err", s.namespaceErr)
	}
	if s.namespaceErr != nil && s.handledAccess&unix.LANDLOCK_ACCESS_FS_TRUNCATE == 0 {
		log.Warn("sandboxed commands can truncate their user's files anywhere: preventing this requires namespaces, or else Linux 6.2 or later")
	}
	if s.landlockScopes == 0 && !otherUser {
		log.Warn("sandboxed commands can signal the worker and other processes of its user: preventing this requires Linux 6.12 or later")
	}
}

// configure adds the sandbox settings for one command to plan and attr. They describe the helper
// process that sets up the sandbox and then executes the command (see package stub). dir is the
// command's private directory.
func (s *sandbox) configure(plan *stub.Plan, attr *syscall.SysProcAttr, dir string) {
	plan.Filter = s.seccompFilter
	if len(plan.User) == 0 {
		plan.Keep = keptCapabilities
	}
	plan.Writable = outermostPaths(append(slices.Clone(s.write), dir))
	if s.namespaceErr != nil || slices.Contains(plan.Writable, "/") {
		return
	}
	plan.Isolate, attr.Cloneflags = true, unix.CLONE_NEWNS|unix.CLONE_NEWIPC
	if !overlapsSharedMemory(slices.Concat(plan.Writable, outermostPaths(append([]string{plan.Path}, s.granted...)))) {
		plan.SharedAccess = writeAccess & s.handledAccess
	}
	if os.Geteuid() != 0 { // an unprivileged process can change mounts only in a user namespace
		attr.Cloneflags = attr.Cloneflags | unix.CLONE_NEWUSER
		attr.AmbientCaps = []uintptr{unix.CAP_SYS_ADMIN}
		plan.MapIDs = []uint64{uint64(os.Geteuid()), uint64(os.Getegid())}
		plan.Keep = 0
	}
}

// overlapsSharedMemory reports whether any of the resolved paths contains, or is inside, the host's
// shared memory directory. A private shared memory mount would hide those files from the command.
func overlapsSharedMemory(paths []string) bool {
	shared, err := filepath.EvalSymlinks(stub.SharedMemory)
	return err == nil && (isWithin(shared, paths) || slices.ContainsFunc(paths, func(path string) bool { return isWithin(path, []string{shared}) }))
}

// outermostPaths resolves the paths that exist, and omits those that are inside others. Each path
// becomes a mount, and nested mounts would prevent renames between them.
func outermostPaths(paths []string) (out []string) {
	var resolved []string
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil && info.Mode()&os.ModeDevice != 0 {
			continue // a device is writable on any mount, and /dev/ptmx works only on its original one
		}
		if target, err := filepath.EvalSymlinks(path); err == nil {
			resolved = append(resolved, target)
		}
	}
	slices.Sort(resolved) // a directory comes before its content
	for _, path := range resolved {
		if !isWithin(path, out) {
			out = append(out, path)
		}
	}
	return out
}

// landlockCreateRuleset calls landlock_create_ruleset(2). It returns the descriptor of a new
// ruleset, or the information that flags requests.
func landlockCreateRuleset(rules *unix.LandlockRulesetAttr, flags uintptr) (int, error) {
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

// newRuleset returns the Landlock ruleset for one command. It allows the sandbox's paths, the
// program's file, and everything in dir. The ruleset has no effect until the stub applies it.
func (s *sandbox) newRuleset(program, dir string) (*os.File, error) {
	fd, err := landlockCreateRuleset(&unix.LandlockRulesetAttr{Handled_access_fs: s.handledAccess, Scoped: s.landlockScopes}, 0)
	if err != nil {
		return nil, fmt.Errorf("confine: make rules: %w", err)
	}
	rules := os.NewFile(uintptr(fd), "landlock")
	for _, paths := range []struct {
		access uint64
		of     []string
	}{{readAccess, s.read}, {writeAccess, allowedDevices}, {writeAccess, s.write}, {writeAccess, []string{dir}}} {
		for _, path := range paths.of {
			if err := allowPath(fd, path, paths.access&s.handledAccess); err != nil {
				return nil, errors.Join(fmt.Errorf("confine: allow %s: %w", path, err), rules.Close())
			}
		}
	}
	if err := allowProgram(fd, program); err != nil {
		return nil, errors.Join(fmt.Errorf("confine: allow %s: %w", program, err), rules.Close())
	}
	return rules, nil
}

// allowProgram adds a rule for an executable file. The task chooses the path, which may have been
// replaced by a link to a directory or a secret since it was checked. A path that is not an
// executable regular file gets no rule.
func allowProgram(rules int, path string) error {
	return allowPathIf(rules, path, readAccess, func(mode uint32) bool { return mode&unix.S_IFMT == unix.S_IFREG && mode&0o111 != 0 })
}

// allowPath adds a rule for the file or directory that is currently at path. It does nothing if
// there is none.
func allowPath(rules int, path string, access uint64) error {
	return allowPathIf(rules, path, access, func(uint32) bool { return true })
}

// allowPathIf is like allowPath, but adds the rule only if accept returns true for the file's mode.
func allowPathIf(rules int, path string, access uint64, accept func(mode uint32) bool) error {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	var stat unix.Stat_t
	if err := unix.Fstat(fd, &stat); err != nil || !accept(stat.Mode) {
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

// keptCapabilities are the capabilities that a sandboxed root command keeps. They concern files,
// users and ports, as a backup or a package build needs. The others, which administer the machine,
// are dropped.
const keptCapabilities = 1<<unix.CAP_CHOWN | 1<<unix.CAP_DAC_OVERRIDE | 1<<unix.CAP_DAC_READ_SEARCH | 1<<unix.CAP_FOWNER |
	1<<unix.CAP_FSETID | 1<<unix.CAP_KILL | 1<<unix.CAP_SETGID | 1<<unix.CAP_SETUID | 1<<unix.CAP_NET_BIND_SERVICE
