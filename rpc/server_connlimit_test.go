package rpc

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
)

// connectMany starts n handshakes concurrently. The returned channel receives a context for each
// connection that is accepted.
func connectMany(l *connLimiter, n int) <-chan context.Context {
	in := make(chan context.Context, n)
	for range n {
		go func() {
			near, _ := net.Pipe()
			if _, info, err := l.ServerHandshake(near); err == nil {
				in <- peer.NewContext(context.Background(), &peer.Peer{AuthInfo: info})
			}
		}()
	}
	synctest.Wait()
	return in
}

func TestConnLimiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newConnLimiter(nil, nil)
		in := connectMany(l, 3*maxNewConns)
		if len(in) != maxNewConns {
			t.Fatalf("%d were accepted, want %d", len(in), maxNewConns)
		}
		first := <-in
		releaseConnSlot(first)
		releaseConnSlot(first) // a second call on the same connection
		synctest.Wait()
		if len(in) != maxNewConns {
			t.Fatalf("after the first call of one, %d others are accepted, want %d", len(in), maxNewConns)
		}
		time.Sleep(newConnTimeout)
		synctest.Wait()
		if got := len(in); got != 2*maxNewConns {
			t.Fatalf("%d silent ones later, %d others are accepted, want %d", maxNewConns, got, 2*maxNewConns)
		}
		time.Sleep(2 * newConnTimeout)
	})
}

func TestConnLimiterClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newConnLimiter(nil, nil)
		connectMany(l, maxNewConns)
		failed := make(chan error)
		go func() {
			near, _ := net.Pipe()
			_, _, err := l.ServerHandshake(near)
			failed <- err
		}()
		synctest.Wait()
		l.close()
		l.close()
		if err := <-failed; !errors.Is(err, grpc.ErrServerStopped) {
			t.Errorf("a waiting connection gets %v", err)
		}
		time.Sleep(newConnTimeout)
	})
}

// A connection that is closed while it waits takes no slot.
func TestConnLimiterSkipsClosedConnection(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	l := newConnLimiter(nil, nil)
	for _, gone := range []bool{false, true} {
		far, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		near, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := far.Write([]byte("PRI")); err != nil {
			t.Fatal(err)
		}
		want := error(nil)
		if gone {
			far.Close()
			want = io.EOF
			for !isPeerClosed(near) && t.Context().Err() == nil { // until the kernel has noticed it
				time.Sleep(time.Millisecond)
			}
		}
		if _, _, err := l.ServerHandshake(near); !errors.Is(err, want) {
			t.Errorf("gone %v: %v, want %v", gone, err, want)
		}
		far.Close()
		near.Close()
	}
	if n := len(l.newConnSlots); n > 1 {
		t.Errorf("%d slots are taken, want 1", n)
	}
}
