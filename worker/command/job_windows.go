package command

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
)

// On Windows, each command and all of its descendants run in their own job object. The command
// starts suspended, so that it cannot start anything before it is in the job. Windows kills the job
// when the worker exits for any reason, so no guard is needed.

// job holds the process handle and the job object of a running command.
type job struct{ process, object windows.Handle }

// jobs holds the running commands by process id, which takes the place of the process group id of
// other systems.
var jobs = struct {
	sync.Mutex
	of map[int]job
}{of: map[int]job{}}

func lookupJob(pid int) (job, bool) {
	jobs.Lock()
	defer jobs.Unlock()
	j, ok := jobs.of[pid]
	return j, ok
}

func processAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: windows.CREATE_NEW_PROCESS_GROUP | windows.CREATE_SUSPENDED}
}

// startProcess starts a command in a new job object.
func startProcess(cmd *exec.Cmd) error {
	if batchFilePattern.MatchString(cmd.Path) {
		line, err := batchCommandLine(cmd.Path, cmd.Args[1:])
		if err != nil {
			return err
		}
		system, err := windows.GetSystemDirectory() // not COMSPEC or PATH, which may name another shell
		if err != nil {
			return fmt.Errorf("find cmd.exe: %w", err)
		}
		cmd.Path = filepath.Join(system, "cmd.exe")
		cmd.SysProcAttr.CmdLine = line
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	pid := cmd.Process.Pid
	j, err := newJob(pid)
	if err == nil {
		err = resumeProcess(pid)
	}
	if err != nil {
		err = errors.Join(fmt.Errorf("put %s into a job object: %w", cmd.Path, err), cmd.Process.Kill())
		_ = cmd.Wait() // it was killed
		return errors.Join(err, j.close())
	}
	jobs.Lock()
	defer jobs.Unlock()
	jobs.of[pid] = j
	return nil
}

func newJob(pid int) (j job, err error) {
	if j.object, err = windows.CreateJobObject(nil, nil); err != nil {
		return j, err
	}
	limits := windows.JOBOBJECT_EXTENDED_LIMIT_INFORMATION{
		BasicLimitInformation: windows.JOBOBJECT_BASIC_LIMIT_INFORMATION{LimitFlags: windows.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE},
	}
	if _, err = windows.SetInformationJobObject(j.object, windows.JobObjectExtendedLimitInformation,
		uintptr(unsafe.Pointer(&limits)), uint32(unsafe.Sizeof(limits))); err != nil {
		return j, err
	}
	const rights = windows.PROCESS_SET_QUOTA | windows.PROCESS_TERMINATE | windows.SYNCHRONIZE
	if j.process, err = windows.OpenProcess(rights, false, uint32(pid)); err != nil {
		return j, err
	}
	return j, windows.AssignProcessToJobObject(j.object, j.process)
}

func (j job) close() (err error) {
	for _, h := range []windows.Handle{j.process, j.object} {
		if h != 0 {
			err = errors.Join(err, windows.CloseHandle(h))
		}
	}
	return err
}

// resumeProcess resumes the first thread of a suspended process.
func resumeProcess(pid int) error {
	list, err := windows.CreateToolhelp32Snapshot(windows.TH32CS_SNAPTHREAD, 0)
	if err != nil {
		return err
	}
	defer windows.CloseHandle(list)
	t := windows.ThreadEntry32{Size: uint32(unsafe.Sizeof(windows.ThreadEntry32{}))}
	for err = windows.Thread32First(list, &t); err == nil; err = windows.Thread32Next(list, &t) {
		if t.OwnerProcessID != uint32(pid) {
			continue
		}
		thread, err := windows.OpenThread(windows.THREAD_SUSPEND_RESUME, false, t.ThreadID)
		if err != nil {
			return err
		}
		_, err = windows.ResumeThread(thread)
		return errors.Join(err, windows.CloseHandle(thread))
	}
	return err
}

// signalGroup kills a command and its descendants if sig is SIGKILL. For any other signal it sends
// Ctrl+Break, which has no effect if the command has exited or has no console.
func signalGroup(pid int, sig syscall.Signal) {
	if sig != syscall.SIGKILL {
		_ = windows.GenerateConsoleCtrlEvent(windows.CTRL_BREAK_EVENT, uint32(pid))
		return
	}
	if j, ok := lookupJob(pid); ok {
		_ = windows.TerminateJobObject(j.object, 1)
	}
}

// awaitExit waits until the command has exited.
func awaitExit(pid int) {
	if j, ok := lookupJob(pid); ok {
		_, _ = windows.WaitForSingleObject(j.process, windows.INFINITE) // the caller's Wait reports any error
	}
}

// isGroupRunning reports whether a command's job still has processes.
func isGroupRunning(pid int) bool {
	var info struct { // JOBOBJECT_BASIC_ACCOUNTING_INFORMATION
		_               [4]int64
		_, _, active, _ uint32
	}
	j, ok := lookupJob(pid)
	return ok && windows.QueryInformationJobObject(j.object, windows.JobObjectBasicAccountingInformation,
		uintptr(unsafe.Pointer(&info)), uint32(unsafe.Sizeof(info)), nil) == nil && info.active > 0
}

// reapGroup closes the handles of a command's job, which kills any remaining processes.
func reapGroup(pid int, _ time.Duration) {
	jobs.Lock()
	defer jobs.Unlock()
	_ = jobs.of[pid].close()
	delete(jobs.of, pid)
}

func killByRunID(string, func(string) bool) int { return 0 }

func (*commandRegistry) reapOrphans() int { return 0 }
