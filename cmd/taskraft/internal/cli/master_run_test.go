package cli

import (
	"context"
	"io"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// A master that runs under systemd sends a notification when it is ready, and another when it
// stops.
func TestServiceManagerIsNotified(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	t.Setenv("NOTIFY_SOCKET", socket)
	wantNotification := func(want string) {
		t.Helper()
		if err := conn.SetReadDeadline(time.Now().Add(20 * time.Second)); err != nil {
			t.Fatal(err)
		}
		var b [64]byte
		n, err := conn.Read(b[:])
		if err != nil || string(b[:n]) != want {
			t.Fatalf("heard %q, %v; want %q", b[:n], err, want)
		}
	}

	raft, err := localcluster.FreeAddress()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var out, errOut syncBuffer
	code := make(chan int)
	go func() {
		code <- Run(ctx, masterArgsWith(t, "--raft-addr", raft, "--peers", "n1="+raft), app.IO{Out: &out, Err: &errOut}, "v0-test")
	}()
	wantNotification("READY=1")
	cancel()
	wantNotification("STOPPING=1")
	runResult{code: <-code, errOut: errOut.String()}.wantCode(t, exit.OK, "version=v0-test", "stopped")
}

// A master whose log output is never read still starts, becomes the leader and stops.
func TestMasterWithBlockedLog(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	var raft, grpc string
	for _, addr := range []*string{&raft, &grpc} {
		var err error
		if *addr, err = localcluster.FreeAddress(); err != nil {
			t.Fatal(err)
		}
	}
	unread, stderr := io.Pipe()
	defer unread.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	args := masterArgsWith(t, "--raft-addr", raft, "--peers", "n1="+raft, "--grpc-addr", grpc)
	code := make(chan int, 1)
	go func() { code <- Run(ctx, args, app.IO{Out: io.Discard, Err: stderr}, "v0-test") }()

	c, err := client.New(client.Config{Masters: []string{grpc}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	call, end := context.WithTimeout(ctx, time.Minute)
	defer end()
	if _, err := c.Queues(call); err != nil {
		t.Fatal(err)
	}
	cancel()
	runResult{code: <-code}.wantCode(t, exit.OK)
}
