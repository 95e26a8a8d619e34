package command

import (
	"fmt"
	"slices"

	seccomp "github.com/elastic/go-seccomp-bpf"
	"github.com/elastic/go-seccomp-bpf/arch"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// deniedSyscalls are the system calls that administer the machine, inspect other processes, or
// reach parts of the kernel that commands have no use for. Calls that an architecture lacks are
// omitted from its filter.
var deniedSyscalls = []string{
	"mount", "umount", "umount2", "pivot_root", "chroot", "open_tree", "open_tree_attr", "move_mount", "mount_setattr",
	"fsopen", "fsconfig", "fsmount", "fspick", "swapon", "swapoff", "quotactl", "quotactl_fd", "open_by_handle_at",
	"init_module", "finit_module", "delete_module", "kexec_load", "kexec_file_load", "reboot",
	"bpf", "perf_event_open", "userfaultfd", "io_uring_setup", "io_uring_enter", "io_uring_register",
	"keyctl", "add_key", "request_key",
	"unshare", "setns",
	"ptrace", "process_vm_readv", "process_vm_writev", "process_madvise", "pidfd_getfd", "kcmp",
	"settimeofday", "clock_settime", "clock_settime64", "clock_adjtime", "clock_adjtime64", "adjtimex", "stime",
	"acct", "syslog", "vhangup", "iopl", "ioperm", "modify_ldt", "sethostname", "setdomainname",
}

// buildSeccompFilter returns the BPF program that allows or denies each system call of a sandboxed
// command.
func buildSeccompFilter() ([]unix.SockFilter, error) {
	machine, err := arch.GetInfo("")
	if err != nil {
		return nil, fmt.Errorf("cannot sandbox commands: %w", err)
	}
	known := slices.DeleteFunc(slices.Clone(deniedSyscalls), func(name string) bool {
		_, ok := machine.SyscallNames[name]
		return !ok
	})
	when := func(name string, conditions ...seccomp.Condition) seccomp.NameWithConditions {
		return seccomp.NameWithConditions{Name: name, Conditions: conditions}
	}
	nonzero := func(argument uint32) seccomp.Condition {
		return seccomp.Condition{Argument: argument, Operation: seccomp.NotEqual}
	}
	above := func(argument uint32, value uint64) seccomp.Condition {
		return seccomp.Condition{Argument: argument, Operation: seccomp.GreaterThan, Value: value}
	}
	// ioprioGroup is IOPRIO_WHO_PGRP, which makes ioprio_set target a process group. The next
	// higher value targets all processes of a user, and is denied. The same goes for setpriority
	// and unix.PRIO_PGRP.
	const ioprioGroup = 2
	policy := seccomp.Policy{DefaultAction: seccomp.ActionAllow, Syscalls: []seccomp.SyscallGroup{
		{
			Names: known, Action: failWith(unix.EPERM),
			NamesWithCondtions: []seccomp.NameWithConditions{
				when("clone", seccomp.Condition{Operation: seccomp.BitsSet, Value: unix.CLONE_NEWUSER}),
				// These calls modify another process by its id, which Landlock does not restrict.
				// The id 0 means the caller.
				when("prlimit64", nonzero(0), nonzero(2)),
				when("sched_setscheduler", nonzero(0)), when("sched_setparam", nonzero(0)), when("sched_setattr", nonzero(0)),
				when("setpriority", nonzero(1)), when("setpriority", above(0, unix.PRIO_PGRP)),
				when("ioprio_set", nonzero(1)), when("ioprio_set", above(0, ioprioGroup)),
			},
		},
		// A filter cannot inspect the flags of clone3. After ENOSYS, C libraries fall back to
		// clone.
		{Names: []string{"clone3"}, Action: failWith(unix.ENOSYS)},
	}}
	rules, err := policy.Assemble()
	if err != nil {
		return nil, fmt.Errorf("filter calls: %w", err)
	}
	// Deny the system calls of other architectures first. They have different numbers, so the
	// policy would allow all of them.
	raw, err := bpf.Assemble(append([]bpf.Instruction{
		bpf.LoadAbsolute{Off: 4, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: uint32(machine.ID), SkipTrue: 1},
		bpf.RetConstant{Val: uint32(failWith(unix.ENOSYS))},
	}, rules...))
	if err != nil {
		return nil, fmt.Errorf("filter calls: %w", err)
	}
	filter := make([]unix.SockFilter, len(raw))
	for i, r := range raw {
		filter[i] = unix.SockFilter{Code: r.Op, Jt: r.Jt, Jf: r.Jf, K: r.K}
	}
	return filter, nil
}

// failWith returns the seccomp action that makes a system call fail with errno.
func failWith(errno unix.Errno) seccomp.Action { return seccomp.ActionErrno | seccomp.Action(errno) }
