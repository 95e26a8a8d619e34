package transport

import (
	"errors"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster/consensus/transport/transporttest"
)

func TestUnadoptedAnswersOnlyIdentify(t *testing.T) {
	ctx := testContext(t)
	n1 := listen(t, "n1/a", testConfig())
	blank := listen(t, "", testConfig())
	var from Caller
	if err := n1.Call(ctx, Peer{Addr: blank.Addr()}, "identify", struct{}{}, &from); err != nil {
		t.Fatal(err)
	}
	if want := (Caller{"n1/a", n1.Boot(), n1.Addr()}); from != want {
		t.Errorf("identify saw %+v, want %+v", from, want)
	}
	if err := blank.Call(ctx, Peer{Addr: n1.Addr()}, "identify", struct{}{}, &from); err != nil {
		t.Errorf("identify by a blank node: %v", err)
	}
	err := n1.Call(ctx, Peer{Addr: blank.Addr()}, "echo", echoMessage{"x"}, nil)
	if remote, ok := errors.AsType[*RemoteError](err); !ok || !remote.Unknown {
		t.Errorf("a members' method over identify: %v", err)
	}
	to := Peer{"n2/b", blank.Addr()}
	wantRefused(t, ping(ctx, n1, to), NotAdopted)
	_, err = n1.Watch(ctx, to)
	wantRefused(t, err, NotAdopted)
	_, _, err = n1.dial(ctx, KindRaft, to)
	wantRefused(t, err, NotAdopted)
	if err := ping(ctx, blank, n1.self()); !errors.Is(err, ErrNotAdopted) {
		t.Errorf("call by a blank node: %v", err)
	}
	if _, err := blank.Raft(nil); !errors.Is(err, ErrNotAdopted) {
		t.Errorf("raft on a blank node: %v", err)
	}

	if err := blank.Adopt(testClusterID, "n2/b"); err != nil {
		t.Fatal(err)
	}
	if err := ping(ctx, n1, to); err != nil {
		t.Errorf("after adoption: %v", err)
	}
	_, _, err = n1.dial(ctx, KindRaft, to)
	wantRefused(t, err, NotReady)
	if err := blank.Adopt("c2", "n2/b"); err == nil {
		t.Error("adopted a second cluster")
	}
}

// A master that was wiped, belongs to another cluster or has dialed the wrong server gets no
// connection.
func TestServerRejectsWrongIdentities(t *testing.T) {
	n2 := listen(t, "n2/b", testConfig())
	good := hello{KindPeer, testClusterID, "n1/a", "n2/b", "boot1", "127.0.0.1:1"}
	for name, tc := range map[string]struct {
		change func(*hello)
		want   Reason
	}{
		"other cluster":      {func(h *hello) { h.cluster = "c2" }, WrongCluster},
		"no cluster":         {func(h *hello) { h.cluster = "" }, WrongCluster},
		"earlier life of n2": {func(h *hello) { h.callee = "n2/a" }, WrongServer},
		"other callee":       {func(h *hello) { h.callee = "n3/c" }, WrongServer},
		"no caller":          {func(h *hello) { h.caller = "" }, WrongServer},
		"claims to be n2":    {func(h *hello) { h.caller = "n2/b" }, Duplicate},
	} {
		for _, kind := range []Kind{KindRaft, KindPeer, KindWatch} {
			h := good
			h.kind = kind
			tc.change(&h)
			c, a := rawHello(t, n2.Addr(), h)
			if want := (helloReply{tc.want, testClusterID, "n2/b", n2.Boot()}); a != want {
				t.Errorf("%s, %s: answered %+v, want %+v", name, kind, a, want)
			}
			wantHangup(t, c)
		}
	}
	if _, a := rawHello(t, n2.Addr(), good); a.reason != 0 {
		t.Errorf("a good hello was refused: %+v", a)
	}
}

// The caller checks the identities too, even if the callee accepts the connection.
func TestCallerRejectsWrongIdentities(t *testing.T) {
	for name, tc := range map[string]struct {
		answer helloReply
		want   Reason
	}{
		"other cluster": {helloReply{0, "c2", "n2/b", "x"}, WrongCluster},
		"other server":  {helloReply{0, testClusterID, "n2/wiped", "x"}, WrongServer},
		"blank":         {helloReply{0, "", "", "x"}, WrongCluster},
	} {
		var heard *RefusedError
		cfg := testConfig()
		cfg.OnRefused = func(e *RefusedError) { heard = e }
		n1 := listen(t, "n1/a", cfg)
		addr := fakePeer(t, func(c net.Conn) {
			_, _ = readHello(c)
			_ = tc.answer.write(c)
			wantHangup(t, c)
		})
		err := ping(testContext(t), n1, Peer{"n2/b", addr})
		wantRefused(t, err, tc.want)
		if heard == nil || heard.Reason != tc.want || heard.ServerID != tc.answer.server {
			t.Errorf("%s: OnRefused heard %+v", name, heard)
		}
	}
}

// fakePeer serves each connection with f, and returns its address. The test's cleanup waits for f.
func fakePeer(t *testing.T, f func(net.Conn)) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			f(c)
			c.Close()
		}
	}()
	t.Cleanup(func() { ln.Close(); <-done })
	return ln.Addr().String()
}

func TestInvalidOrMissingHelloClosesConnection(t *testing.T) {
	cfg := testConfig()
	cfg.HandshakeTimeout = 50 * time.Millisecond
	n1 := listen(t, "n1/a", cfg)
	for _, in := range []string{"", "SSH-2.0-OpenSSH_9.9\r\n", handshakeMagic, "\x00"} {
		c, err := net.Dial("tcp", n1.Addr())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Write([]byte(in)); err != nil {
			t.Fatal(err)
		}
		wantHangup(t, c)
		c.Close()
	}
	c, err := net.Dial("tcp", n1.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Write([]byte(handshakeMagic + "\x63\x01\x00\x01z")); err != nil {
		t.Fatal(err)
	}
	if a, err := readHelloReply(c); err != nil || a.reason != WrongVersion {
		t.Errorf("version 99 was answered %+v, %v", a, err)
	}
	silent := fakePeer(t, func(c net.Conn) { _, _ = readHello(c); wantHangup(t, c) })
	if err := ping(testContext(t), n1, Peer{"n2/b", silent}); err == nil {
		t.Error("call of a peer that never answers the hello succeeded")
	}
}

// A second process with a live master's identity is rejected as a duplicate, and the original keeps
// its connections. The second process is accepted once the original has exited.
func TestSecondProcessIsRefused(t *testing.T) {
	ctx := testContext(t)
	n2 := listen(t, "n2/b", testConfig())
	n1 := listen(t, "n1/a", testConfig())
	if err := ping(ctx, n1, n2.self()); err != nil {
		t.Fatal(err)
	}
	var heard *RefusedError
	cfg := testConfig()
	cfg.OnRefused = func(e *RefusedError) { heard = e }
	clone := listen(t, "n1/a", cfg)
	wantRefused(t, ping(ctx, clone, n2.self()), Duplicate)
	_, err := clone.Watch(ctx, n2.self())
	wantRefused(t, err, Duplicate)
	if heard == nil || heard.Reason != Duplicate {
		t.Errorf("OnRefused heard %+v", heard)
	}
	if err := ping(ctx, n1, n2.self()); err != nil {
		t.Errorf("the original lost its connection: %v", err)
	}
	wantRefused(t, ping(ctx, clone, n1.self()), Duplicate)
	if err := ping(ctx, n1, n1.self()); err != nil {
		t.Errorf("a master that calls itself: %v", err)
	}
	if err := n1.Close(); err != nil {
		t.Fatal(err)
	}
	if err := ping(ctx, clone, n2.self()); err != nil {
		t.Errorf("after the end of the original: %v", err)
	}
}

// The connections of a dead process do not lock out its successor, even if they were never seen to
// close.
func TestRestartReplacesDeadProcess(t *testing.T) {
	n2 := listen(t, "n2/b", testConfig())
	n1 := listen(t, "n1/a", testConfig())
	dead, a := rawHello(t, n2.Addr(), hello{KindWatch, testClusterID, "n1/a", "n2/b", "before", n1.Addr()})
	if a.reason != 0 {
		t.Fatalf("refused: %+v", a)
	}
	if err := ping(testContext(t), n1, n2.self()); err != nil {
		t.Fatal(err)
	}
	wantHangup(t, dead)
}

func TestIsolateAndResume(t *testing.T) {
	ctx := testContext(t)
	n1 := listen(t, "n1/a", testConfig())
	n2 := listen(t, "n2/b", testConfig())
	n3 := listen(t, "n3/c", testConfig())
	for _, pair := range [][2]*Port{{n1, n2}, {n2, n1}} {
		if err := ping(ctx, pair[0], pair[1].self()); err != nil {
			t.Fatal(err)
		}
	}
	w, err := n3.Watch(ctx, n1.self())
	if err != nil {
		t.Fatal(err)
	}
	own, err := n1.Watch(ctx, n3.self())
	if err != nil {
		t.Fatal(err)
	}
	n1.Isolate()
	n1.Isolate()
	if d, err := w.Wait(ctx); err != nil || d.How != Gone {
		t.Errorf("watch of an isolated node: %+v, %v; want gone", d, err)
	}
	if d, err := own.Wait(ctx); err == nil {
		t.Errorf("an isolated node observed %+v", d)
	}
	if err := ping(ctx, n1, n2.self()); !errors.Is(err, ErrIsolated) {
		t.Errorf("call by an isolated node: %v", err)
	}
	eventually(t, "calls to the isolated node are refused", func() bool {
		return errors.Is(ping(ctx, n2, n1.self()), syscall.ECONNREFUSED)
	})
	if err := n1.Resume(); err != nil {
		t.Fatal(err)
	}
	if err := n1.Resume(); err == nil {
		t.Error("resumed twice")
	}
	if err := ping(ctx, n2, n1.self()); err != nil {
		t.Errorf("call after resume: %v", err)
	}
	if err := ping(ctx, n1, n2.self()); err != nil {
		t.Errorf("call by the resumed node: %v", err)
	}
}

func TestRejectedDial(t *testing.T) {
	ctx := testContext(t)
	var faults transporttest.Net
	cfg := testConfig()
	cfg.Dial = faults.Dial
	n1, n2 := listen(t, "n1/a", cfg), listen(t, "n2/b", testConfig())
	w, err := n1.Watch(ctx, n2.self())
	if err != nil {
		t.Fatal(err)
	}
	faults.Reject(n2.Addr())
	// A single follower cannot distinguish this from a death, which is why the node also asks the
	// other followers.
	if d, err := w.Wait(ctx); err != nil || d.How != Gone {
		t.Errorf("watch through a rejecting firewall: %+v, %v", d, err)
	}
	faults.Allow(n2.Addr())
	if err := ping(ctx, n1, n2.self()); err != nil {
		t.Errorf("after the firewall: %v", err)
	}
}

func TestClosedPort(t *testing.T) {
	n1 := listen(t, "n1/a", testConfig())
	n2 := listen(t, "n2/b", testConfig())
	if err := n1.Close(); err != nil {
		t.Fatal(err)
	}
	if err := n1.Close(); err != nil {
		t.Errorf("second close: %v", err)
	}
	if err := ping(testContext(t), n1, n2.self()); !errors.Is(err, ErrClosed) {
		t.Errorf("call: %v", err)
	}
	for name, err := range map[string]error{"listen": n1.Listen(), "resume": n1.Resume()} {
		if err == nil {
			t.Errorf("%s after close", name)
		}
	}
	if _, err := New(Config{Bind: "nonsense"}); err == nil {
		t.Error("a bind address without a port was accepted")
	}
}
