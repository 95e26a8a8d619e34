package tasktest

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"runtime"
	"syscall"
	"testing"

	"go.uber.org/goleak"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/worker"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A master keeps its tasks across a restart, and a worker reconnects to it.
func TestRestartPreservesTasks(t *testing.T) {
	m := Start(t)
	c := m.Client()
	before, err := c.Submit(t.Context(), client.Task{Queue: "q", Payload: []byte("before")})
	if err != nil {
		t.Fatal(err)
	}
	if err := m.Stop(); err != nil {
		t.Fatal(err)
	}
	m.Work(worker.Config{Queues: []worker.Queue{{Name: "q"}}, Default: func(_ context.Context, t *worker.Task) (worker.Result, error) {
		return worker.Result{Data: t.Payload}, nil
	}})
	for range 2 { // first while it is stopped, and then while it is running
		if err := m.Restart(); err != nil {
			t.Fatal(err)
		}
		got, err := c.Wait(t.Context(), before.ID)
		if err != nil || got.GetState() != taskraftv1.TaskState_SUCCEEDED || string(got.GetResult()) != "before" {
			t.Fatalf("got %v, %v", got, err)
		}
	}
	after, err := c.Submit(t.Context(), client.Task{Queue: "q"})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := c.Wait(t.Context(), after.ID); err != nil || after.ID <= before.ID || got.GetState() != taskraftv1.TaskState_SUCCEEDED {
		t.Fatalf("got %v, %v", got, err)
	}
}

// Linux does not assign a port that has a socket. The test checks for that socket with a bind
// without SO_REUSEADDR, as a dialer makes it, which fails on exactly those ports.
func TestStoppedMasterKeepsItsPorts(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("depends on how Linux assigns ports")
	}
	m := Start(t)
	if err := m.Stop(); err != nil {
		t.Fatal(err)
	}
	for _, addr := range []string{m.raftAddr, m.grpcAddr} {
		dialer := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(netip.MustParseAddrPort(addr))}
		if _, err := dialer.Dial("tcp", m.grpcAddr); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("bind %s: got %v, want the address to be in use", addr, err)
		}
	}
	if err := m.Restart(); err != nil {
		t.Fatal(err)
	}
}

func TestCloseTwice(t *testing.T) {
	m, err := Open(Config{})
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := os.Stat(m.cfg.Dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the temporary directory is left: %v", err)
	}
	if err := m.Restart(); err == nil {
		t.Error("a closed master was started")
	}
}

func TestMaxPayloadIsEnforced(t *testing.T) {
	m, err := Open(Config{Dir: t.TempDir(), MaxPayload: 10})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	_, err = m.Client().Submit(t.Context(), client.Task{Payload: make([]byte, 11)})
	if _, ok := errors.AsType[*client.Error](err); !ok {
		t.Errorf("a payload of 11 bytes, where 10 are allowed: %v", err)
	}
}

// Stop returns the error of a worker that failed to start.
func TestWorkerStopReturnsRunError(t *testing.T) {
	m := Start(t)
	w := m.Work(worker.Config{Slots: -1, Default: func(context.Context, *worker.Task) (worker.Result, error) { return worker.Result{}, nil }})
	if err := w.Stop(); err == nil {
		t.Error("no error for -1 slots")
	}
	m.workers = nil // otherwise Close would report the error again
}
