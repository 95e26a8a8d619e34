package main

import (
	"errors"
	"os"
	"runtime"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// Page faults stand in for instructions, which many virtual machines cannot count.
func TestCountEventCoversNewThreads(t *testing.T) {
	const threads, pages = 32, 100
	stop := countEvent(unix.PERF_TYPE_SOFTWARE, unix.PERF_COUNT_SW_PAGE_FAULTS, []int{os.Getpid()})
	var touched sync.WaitGroup
	for range threads {
		memory, err := unix.Mmap(-1, 0, pages*os.Getpagesize(), unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
		if err != nil {
			t.Fatal(err)
		}
		defer unix.Munmap(memory)
		_ = unix.Madvise(memory, unix.MADV_NOHUGEPAGE) // fails only without huge pages
		touched.Add(1)
		go func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			for page := range pages {
				memory[page*os.Getpagesize()] = 1
			}
			touched.Done()
			<-t.Context().Done()
		}()
	}
	touched.Wait()
	got, err := stop()
	if errors.Is(err, os.ErrPermission) || errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	}
	if err != nil || got < threads*pages {
		t.Errorf("got %d page faults and the error %v, want at least %d", got, err, threads*pages)
	}
}
