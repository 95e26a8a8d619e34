package stub

import (
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"
)

// isolateMounts makes every mount read-only, except for the writable paths. Landlock does not
// protect a file's mode, owner, times or extended attributes, but a read-only mount does.
func (p *Plan) isolateMounts() {
	if len(p.MapIDs) > 0 { // the worker cannot write the id maps, because its children are not dumpable until their exec
		user := strconv.FormatUint(p.MapIDs[0], 10)
		group := strconv.FormatUint(p.MapIDs[1], 10)
		mustWriteFile("/proc/self/setgroups", "deny")
		mustWriteFile("/proc/self/uid_map", user+" "+user+" 1")
		mustWriteFile("/proc/self/gid_map", group+" "+group+" 1")
	}
	must("detach its mounts", unix.MountSetattr(unix.AT_FDCWD, "/", unix.AT_RECURSIVE, &unix.MountAttr{Propagation: unix.MS_SLAVE}))
	copies := make([]int, len(p.Writable))
	for i, path := range p.Writable {
		var err error
		copies[i], err = unix.OpenTree(unix.AT_FDCWD, path, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE)
		must("copy the mount of "+path, err)
	}
	must("make its mounts read-only", unix.MountSetattr(unix.AT_FDCWD, "/", unix.AT_RECURSIVE, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY}))
	for i, path := range p.Writable {
		must("mount "+path, unix.MoveMount(copies[i], "", unix.AT_FDCWD, path, unix.MOVE_MOUNT_F_EMPTY_PATH))
	}
	if p.SharedAccess != 0 {
		mountSharedMemory(p.SharedAccess)
	}
	if p.NoStdin { // reopen /dev/null, because the inherited descriptor refers to a writable mount
		null, err := unix.Open("/dev/null", unix.O_RDONLY|unix.O_CLOEXEC, 0)
		must("open /dev/null", err)
		must("open /dev/null", unix.Dup3(null, 0, 0))
	}
}

// mountSharedMemory mounts a private tmpfs at SharedMemory, which is freed with the command's mount
// namespace.
func mountSharedMemory(access uint64) {
	if unix.Mount("tmpfs", SharedMemory, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=1777") != nil {
		// The host has no /dev/shm, or forbids the mount. Continue without it, because most
		// commands need no shared memory.
		return
	}
	fd, err := unix.Open(SharedMemory, unix.O_PATH|unix.O_CLOEXEC, 0)
	must("open "+SharedMemory, err)
	rule := unix.LandlockPathBeneathAttr{Allowed_access: access, Parent_fd: int32(fd)}
	if _, _, errno := unix.Syscall6(unix.SYS_LANDLOCK_ADD_RULE, RulesetFD, unix.LANDLOCK_RULE_PATH_BENEATH, uintptr(unsafe.Pointer(&rule)), 0, 0, 0); errno != 0 {
		fail("allow "+SharedMemory, errno)
	}
}

func mustWriteFile(file, text string) {
	fd, err := unix.Open(file, unix.O_WRONLY|unix.O_CLOEXEC, 0)
	must("open "+file, err)
	_, err = unix.Write(fd, []byte(text))
	must("write "+file, err)
	must("write "+file, unix.Close(fd)) // a mount with a file open for writing cannot become read-only
}
