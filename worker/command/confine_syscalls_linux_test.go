package command

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"unsafe"

	"github.com/elastic/go-seccomp-bpf/arch"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// syscallProbes make system calls that the sandbox denies. Each is harmless: it affects only its
// own process, or fails because of its arguments.
var syscallProbes = map[string]func() error{
	"trace a process": func() error {
		child := exec.Command("sleep", "1000")
		if err := child.Start(); err != nil {
			return err
		}
		defer func() { _ = errors.Join(child.Process.Kill(), child.Wait()) }()
		return unix.PtraceSeize(child.Process.Pid)
	},
	"read another process's memory": func() error {
		var b [1]byte
		local := []unix.Iovec{{Base: &b[0], Len: 1}}
		_, err := unix.ProcessVMReadv(os.Getpid(), local, []unix.RemoteIovec{{Base: uintptr(unsafe.Pointer(&b[0])), Len: 1}}, 0)
		return err
	},
	"leave a namespace": func() error {
		child := exec.Command("true")
		child.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWUTS}
		return child.Run()
	},
	"make a user namespace": func() error {
		child := exec.Command("true")
		child.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER}
		return child.Run()
	},
	"copy a mount": func() error {
		fd, err := unix.OpenTree(unix.AT_FDCWD, ".", unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
		if err == nil {
			err = unix.Close(fd)
		}
		return err
	},
	"use a keyring": func() error {
		_, err := unix.KeyctlGetKeyringID(unix.KEY_SPEC_PROCESS_KEYRING, true)
		return err
	},
	"make a BPF map": func() error {
		attr := struct{ kind, key, value, entries uint32 }{2, 4, 4, 1} // an array with one element
		fd, _, errno := unix.Syscall(unix.SYS_BPF, 0, uintptr(unsafe.Pointer(&attr)), unsafe.Sizeof(attr))
		if errno != 0 {
			return errno
		}
		return unix.Close(int(fd))
	},
	"load a module": func() error {
		if err := unix.FinitModule(-1, "", 0); !errors.Is(err, unix.EBADF) { // EBADF shows that the call was allowed
			return err
		}
		return nil
	},
}

// Each probe fails in a sandboxed command, and succeeds without the sandbox if the machine allows
// it at all.
func TestConfinedCalls(t *testing.T) {
	if name := os.Getenv("COMMAND_TEST_CALL"); name != "" {
		if err := syscallProbes[name](); err != nil {
			fmt.Println(err)
			os.Exit(3)
		}
		os.Exit(0)
	}
	confined := newRunnerOrSkip(t, Config{Confine: true})
	free := newTestRunner(t, "*")
	for name := range syscallProbes {
		t.Run(name, func(t *testing.T) {
			p := payload{Argv: []string{os.Args[0], "-test.run=^TestConfinedCalls$"}, Env: env{"COMMAND_TEST_CALL": name}}
			if got, err := runPayload(t, t.Context(), confined, p); got.ExitCode != 3 {
				t.Errorf("a confined program could: %+v, %v", got, err)
			}
			if got, err := runPayload(t, t.Context(), free, p); err != nil {
				t.Skipf("this machine refuses it to everybody: %s", got.Stdout)
			}
		})
	}
}

// The filter decides by the system call, its arguments and its architecture.
func TestSeccompFilter(t *testing.T) {
	filter, err := buildSeccompFilter()
	if err != nil {
		t.Skip(err)
	}
	raw := make([]bpf.RawInstruction, len(filter))
	for i, f := range filter {
		raw[i] = bpf.RawInstruction{Op: f.Code, Jt: f.Jt, Jf: f.Jf, K: f.K}
	}
	program, whole := bpf.Disassemble(raw)
	vm, err := bpf.NewVM(program)
	if err != nil || !whole {
		t.Fatal(whole, err)
	}
	machine, err := arch.GetInfo("")
	if err != nil {
		t.Fatal(err)
	}
	const allow = unix.SECCOMP_RET_ALLOW
	for name, tt := range map[string]struct {
		call, arch, argument, want uint32
	}{
		"read":                    {unix.SYS_READ, 0, 0, allow},
		"mount":                   {unix.SYS_MOUNT, 0, 0, uint32(failWith(unix.EPERM))},
		"the last of the list":    {unix.SYS_SETDOMAINNAME, 0, 0, uint32(failWith(unix.EPERM))},
		"clone a process":         {unix.SYS_CLONE, 0, uint32(unix.SIGCHLD), allow},
		"clone a namespace":       {unix.SYS_CLONE, 0, unix.CLONE_NEWUSER | uint32(unix.SIGCHLD), uint32(failWith(unix.EPERM))},
		"clone3":                  {unix.SYS_CLONE3, 0, 0, uint32(failWith(unix.ENOSYS))},
		"be traced":               {unix.SYS_PTRACE, 0, unix.PTRACE_TRACEME, uint32(failWith(unix.EPERM))},
		"its own priority":        {unix.SYS_SETPRIORITY, 0, unix.PRIO_PROCESS, allow},
		"its user's priority":     {unix.SYS_SETPRIORITY, 0, unix.PRIO_USER, uint32(failWith(unix.EPERM))},
		"its user's I/O priority": {unix.SYS_IOPRIO_SET, 0, 3, uint32(failWith(unix.EPERM))},
		"its own limits":          {unix.SYS_PRLIMIT64, 0, 0, allow},
		"read another's limits":   {unix.SYS_PRLIMIT64, 0, 7, allow},
		"trace":                   {unix.SYS_PTRACE, 0, unix.PTRACE_ATTACH, uint32(failWith(unix.EPERM))},
		"another architecture":    {unix.SYS_READ, 1, 0, uint32(failWith(unix.ENOSYS))},
		"its number of a mount":   {21, 1, 0, uint32(failWith(unix.ENOSYS))},
	} {
		// struct seccomp_data: number, architecture, instruction pointer, and six arguments of two
		// words each, low word first
		call := make([]byte, 64)
		binary.BigEndian.PutUint32(call, tt.call)
		binary.BigEndian.PutUint32(call[4:], uint32(machine.ID)^tt.arch)
		binary.BigEndian.PutUint32(call[16:], tt.argument)
		if got, err := vm.Run(call); err != nil || uint32(got) != tt.want {
			t.Errorf("%s: got %#x, %v, want %#x", name, got, err, tt.want)
		}
	}
}
