package trust

import (
	"bytes"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
)

// countingConn counts writes and bytes, and fails once the bytes exceed a limit.
type countingConn struct {
	net.Conn
	writes, bytes, limit atomic.Int64 // a limit of 0 means no limit
}

func (c *countingConn) Write(b []byte) (int, error) {
	c.writes.Add(1)
	if sum := c.bytes.Add(int64(len(b))); c.limit.Load() > 0 && sum > c.limit.Load() {
		return 0, errors.New("full")
	}
	return c.Conn.Write(b)
}

// newCountedPair opens a TLS connection, and returns the sender's end, the socket below it, and the
// receiver's end.
func newCountedPair(t testing.TB) (*Conn, *countingConn, net.Conn) {
	t.Helper()
	k := newTestKey(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	arrived := make(chan net.Conn, 1)
	go func() {
		raw, err := l.Accept()
		if err == nil {
			c, err := newTestCreds(t, Master, k).AcceptMaster(raw)
			if err != nil {
				t.Error(err)
			}
			arrived <- c
		}
	}()
	raw, err := dialTo(l.Addr().String())(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	socket := &countingConn{Conn: raw}
	c, err := newTestCreds(t, Master, k).Secure(t.Context(), GRPC, socket)
	if err != nil {
		t.Fatal(err)
	}
	there := <-arrived
	t.Cleanup(func() { c.Close(); there.Close() })
	return c, socket, there
}

// Long and short writes of several goroutines arrive intact, and each long write takes few system
// calls.
func TestLongWritesAreBatched(t *testing.T) {
	c, socket, there := newCountedPair(t)
	const writers, each, long, short = 4, 50, 100_000, 100
	got := make(chan []byte)
	go func() {
		all := make([]byte, writers*each*(long+short))
		if _, err := io.ReadFull(there, all); err != nil {
			t.Error(err)
		}
		got <- all
	}()
	before := socket.writes.Load()
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for range each {
				for _, n := range []int{long, short} {
					if m, err := c.Write(bytes.Repeat([]byte{'a' + byte(w)}, n)); m != n || err != nil {
						t.Errorf("wrote %d of %d: %v", m, n, err)
					}
				}
			}
		})
	}
	wg.Wait()
	if n := socket.writes.Load() - before; n > 2*writers*each {
		t.Errorf("%d calls for %d writes", n, 2*writers*each)
	}
	for all := <-got; len(all) > 0; {
		run := len(all) - len(bytes.TrimLeft(all, string(all[:1])))
		if run%short != 0 {
			t.Fatalf("a write was torn after %d bytes", run)
		}
		all = all[run:]
	}
}

// If the socket fails to send records that TLS considers sent, all later writes fail.
func TestLostRecordsBreakTheConnection(t *testing.T) {
	c, socket, _ := newCountedPair(t)
	socket.limit.Store(socket.bytes.Load() + 1<<20)
	for range 2 {
		if n, err := c.Write(make([]byte, 4<<20)); n == 4<<20 || err == nil {
			t.Errorf("wrote %d bytes beyond the end: %v", n, err)
		}
	}
	if _, err := c.Write([]byte("x")); err == nil {
		t.Error("a connection goes on without what was lost")
	}
}

func BenchmarkLongWrites(b *testing.B) {
	c, _, there := newCountedPair(b)
	go func() { _, _ = io.Copy(io.Discard, there) }()
	data := make([]byte, 256<<10)
	b.SetBytes(int64(len(data)))
	for b.Loop() {
		if _, err := c.Write(data); err != nil {
			b.Fatal(err)
		}
	}
}
