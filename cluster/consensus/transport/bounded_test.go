package transport

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// dialServingMaster returns a connection of the given kind to a new master that serves Raft, with
// timeout as its RequestTimeout.
func dialServingMaster(t *testing.T, kind Kind, timeout time.Duration) net.Conn {
	t.Helper()
	cfg := testConfig()
	cfg.RequestTimeout = timeout
	from, to := listen(t, "n1/a", testConfig()), listen(t, "n2/b", cfg)
	receiver, err := to.Raft(nil)
	if err != nil {
		t.Fatal(err)
	}
	receiver.Serve(&testReplica{})
	c, _, err := from.dial(testContext(t), kind, to.self())
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// In each of the three formats, the connection is closed if a request starts but does not finish.
func TestStalledRequest(t *testing.T) {
	entries := appendRequest([]byte{appendMagic}, &raft.AppendEntriesRequest{Entries: entriesOfSizes(1000)})
	for name, tt := range map[string]struct {
		kind    Kind
		partial []byte
	}{
		"call":               {KindPeer, []byte{0, 0, 1}},
		"entries":            {KindRaft, entries[:500]},
		"RPC of the library": {KindRaft, []byte{0, 0x81}},
		"snapshot":           {KindRaft, []byte{rpcInstallSnapshot, 0x81}},
	} {
		t.Run(name, func(t *testing.T) {
			c := dialServingMaster(t, tt.kind, 50*time.Millisecond)
			if _, err := c.Write(tt.partial); err != nil {
				t.Fatal(err)
			}
			_ = c.SetReadDeadline(time.Now().Add(time.Minute))
			if _, err := io.Copy(io.Discard, c); err != nil && !isHangup(err) {
				t.Errorf("read: %v, want the end of the connection", err)
			}
		})
	}
}

// The library would read a request of any size, even as the header of a snapshot. The test's
// request repeats a field, because the library takes quadratic time for a single large field.
func TestEndlessRequest(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	for _, mark := range []byte{0, rpcInstallSnapshot} {
		c := dialServingMaster(t, KindRaft, time.Hour)
		_, err := c.Write(binary.BigEndian.AppendUint32([]byte{mark, 0xdf}, 1<<30)) // a msgpack map
		field := append(binary.BigEndian.AppendUint32([]byte("\xa6Leader\xdb"), 1<<17), make([]byte, 1<<17)...)
		sent := 0
		for ; err == nil && sent < 2*maxRequestBytes; sent += len(field) {
			_, err = c.Write(field)
		}
		if err == nil || sent < maxRequestBytes {
			t.Errorf("RPC %d: %d bytes were taken", mark, sent)
		}
	}
}

// A snapshot may be larger than any other request.
func TestLargeSnapshotIsNotBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	const size = maxRequestBytes + 4*maxReadAheadBytes
	a := startFollower(t, false)
	var answer raft.InstallSnapshotResponse
	err := a.leaderTransport.InstallSnapshot("n1/a", a.addr, &raft.InstallSnapshotRequest{
		// the term is 0, so Raft ignores the snapshot
		ProtocolVersion: raft.ProtocolVersionMax, Size: size,
	}, &answer, bytes.NewReader(make([]byte, size)))
	if err != nil {
		t.Error(err)
	}
}

// A response ends a request. The idle time until the next request has no deadline, and the byte
// count starts again.
func TestIdleConnectionHasNoDeadline(t *testing.T) {
	near, far := net.Pipe()
	defer near.Close()
	deadlines := &deadlineRecorder{Conn: far}
	b := &boundedConn{Conn: deadlines, port: new(Port)}
	go func() {
		_, _ = near.Write([]byte("ab"))
		_, _ = io.Copy(io.Discard, near)
	}()
	for range 2 {
		if _, err := b.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
	}
	if deadlines.last.IsZero() {
		t.Error("a request under way has no deadline")
	}
	if _, err := b.Write([]byte("answer")); err != nil || !deadlines.last.IsZero() || b.bytesRead != 0 {
		t.Errorf("after the answer: deadline %v, %d bytes counted (%v)", deadlines.last, b.bytesRead, err)
	}
}

type deadlineRecorder struct {
	net.Conn
	last time.Time
}

func (d *deadlineRecorder) SetReadDeadline(t time.Time) error {
	d.last = t
	return nil
}
