//go:build unix

package command

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/taskraft/taskraft/worker"
)

func TestClassifyStartError(t *testing.T) {
	for _, tt := range []struct {
		errno                      syscall.Errno
		permanent, notHere, unwell bool
	}{
		{errno: syscall.E2BIG, permanent: true},
		{errno: syscall.ENOENT, notHere: true},
		{errno: syscall.EACCES, notHere: true},
		{errno: syscall.ENOEXEC, notHere: true},
		{errno: syscall.EAGAIN, unwell: true}, // RLIMIT_NPROC, or the control group's pids.max
		{errno: syscall.ENOMEM, unwell: true},
		{errno: syscall.EMFILE, unwell: true},
		{errno: syscall.ENFILE, unwell: true},
		{errno: syscall.ENOSPC, unwell: true},
		{errno: syscall.ETXTBSY},
		{errno: syscall.EINTR},
	} {
		err := classifyStartError(new(worker.Task), &payload{Argv: []string{"x"}}, fmt.Errorf("fork/exec: %w", tt.errno))
		if worker.IsPermanent(err) != tt.permanent || worker.IsCannotRun(err) != tt.notHere || worker.IsUnwell(err) != tt.unwell {
			t.Errorf("%v: permanent %v, not here %v, unwell %v", tt.errno, worker.IsPermanent(err), worker.IsCannotRun(err), worker.IsUnwell(err))
		}
	}
}

func TestDeferToOtherWorker(t *testing.T) {
	for _, tt := range []struct {
		errno             syscall.Errno
		task              worker.Task
		permanent, unwell bool
	}{
		{errno: syscall.EROFS, task: worker.Task{Attempt: 1, MaxAttempts: 1}, permanent: true},
		{errno: syscall.EROFS, task: worker.Task{Attempt: 1, MaxAttempts: 2}},
		{errno: syscall.ENOSPC, task: worker.Task{Attempt: 5, MaxAttempts: 1}, unwell: true},
		{errno: syscall.ENOSPC, task: worker.Task{Attempt: 6, MaxAttempts: 1}, permanent: true},
	} {
		err := deferToOtherWorker(&tt.task, tt.errno)
		if worker.IsPermanent(err) != tt.permanent || worker.IsUnwell(err) != tt.unwell {
			t.Errorf("%v in attempt %d of %d: permanent %v, unwell %v", tt.errno, tt.task.Attempt, tt.task.MaxAttempts, worker.IsPermanent(err), worker.IsUnwell(err))
		}
	}
}

// A program's file may be replaced while the worker runs, and may be missing briefly.
func TestProgramIsReplaced(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	bin := t.TempDir()
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	write := func(name, prints string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(bin, name+".new"), []byte("#!/bin/sh\necho "+prints+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(filepath.Join(bin, name+".new"), filepath.Join(bin, name)); err != nil {
			t.Fatal(err)
		}
	}
	run := func(r *runner, want string) {
		t.Helper()
		if got, err := runPayload(t, t.Context(), r, payload{Argv: []string{"tool"}}); err != nil || got.Stdout != want+"\n" {
			t.Errorf("got %q, %v, want %s", got.Stdout, err, want)
		}
	}
	write("tool", "old")
	r := newTestRunner(t, "tool")
	run(r, "old")
	write("tool", "new")
	run(r, "new")
	if err := os.Remove(filepath.Join(bin, "tool")); err != nil {
		t.Fatal(err)
	}
	r.allow.missingTimeout = testTimeout
	back := time.AfterFunc(50*time.Millisecond, func() { write("tool", "back") })
	defer back.Stop()
	run(r, "back")
}

func TestPrograms(t *testing.T) {
	if got, err := Programs([]string{"/bin/sh", "*"}); err != nil || got != nil {
		t.Errorf("all: %q, %v", got, err)
	}
	got, err := Programs([]string{"true"})
	if err != nil || len(got) != 2 || !filepath.IsAbs(got[0]) || !slices.Contains(got, "true") {
		t.Errorf("one: %q, %v", got, err)
	}
	if _, err := Programs([]string{"no-such-program"}); err == nil {
		t.Error("a missing program is accepted")
	}
}
