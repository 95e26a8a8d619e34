package transport

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster/consensus/transport/transporttest"
)

// observation is the result of Wait.
type observation struct {
	death Death
	err   error
}

func observe(t *testing.T, p *Port, to Peer) (*Watch, <-chan observation) {
	t.Helper()
	w, err := p.Watch(testContext(t), to)
	if err != nil {
		t.Fatal(err)
	}
	seen := make(chan observation, 1)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		d, err := w.Wait(ctx)
		seen <- observation{d, err}
	}()
	t.Cleanup(func() { cancel(); <-done })
	return w, seen
}

func wantDeath(t *testing.T, seen <-chan observation, want Death) {
	t.Helper()
	select {
	case o := <-seen:
		if o.err != nil || o.death != want {
			t.Errorf("observed %+v, %v; want %+v", o.death, o.err, want)
		}
	case <-testContext(t).Done():
		t.Errorf("not observed: %+v", want)
	}
}

// holdRedials makes all dials to an address, except the first, wait until open is called.
func holdRedials(cfg *Config) (open func()) {
	var n transporttest.Net
	opened := make(chan struct{})
	cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		if n.Dials(addr) > 0 {
			<-opened
		}
		return n.Dial(ctx, addr)
	}
	return func() { close(opened) }
}

func TestWatchSeesKill(t *testing.T) {
	n1 := listen(t, "n1/a", testConfig())
	cmd, to := startProcess(t, "127.0.0.1:0")
	w, seen := observe(t, n1, to)
	start := time.Now()
	if err := cmd.Process.Signal(syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	wantDeath(t, seen, Death{to, w.Boot(), Gone})
	t.Logf("kill -9 seen after %s", time.Since(start))
}

func TestWatchSeesRestartInPlace(t *testing.T) {
	cfg := testConfig()
	open := holdRedials(&cfg)
	n1 := listen(t, "n1/a", cfg)
	cmd, to := startProcess(t, "127.0.0.1:0")
	w, seen := observe(t, n1, to)
	kill(cmd)
	_, again := startProcess(t, to.Addr)
	if again != to {
		t.Fatalf("restarted as %s, want %s", again, to)
	}
	open() // the watcher redials too late to see that nothing was listening
	wantDeath(t, seen, Death{to, w.Boot(), Restarted})
}

// A restarted process that has not read its identity yet is dialed again.
func TestWatchAwaitsIdentityOfRestarted(t *testing.T) {
	cfg := testConfig()
	open := holdRedials(&cfg)
	asked := make(chan struct{}, 1000)
	cfg.OnRefused = func(e *RefusedError) {
		if e.Reason == NotAdopted {
			asked <- struct{}{}
		}
	}
	n1, n2 := listen(t, "n1/a", cfg), listen(t, "n2/b", testConfig())
	to := n2.self()
	_, seen := observe(t, n1, to)
	n2.Close()
	again := listen(t, "", Config{Bind: to.Addr})
	open()
	<-asked
	if err := again.Adopt(testClusterID, to.ID); err != nil {
		t.Fatal(err)
	}
	wantDeath(t, seen, Death{to, n2.Boot(), Restarted})
}

// A process that was stopped with SIGSTOP is not dead. Detecting it is left to the timers.
func TestFrozenProcessIsNotDead(t *testing.T) {
	ctx := testContext(t)
	n1 := listen(t, "n1/a", testConfig())
	cmd, to := startProcess(t, "127.0.0.1:0")
	w, seen := observe(t, n1, to)
	if err := ping(ctx, n1, to); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	var status syscall.WaitStatus // the threads stop one by one, so wait for the last
	if _, err := syscall.Wait4(cmd.Process.Pid, &status, syscall.WUNTRACED, nil); err != nil || !status.Stopped() {
		t.Fatalf("not stopped: %v, status %x", err, status)
	}
	short, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancel()
	if err := ping(short, n1, to); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("call of a frozen process: %v", err)
	}
	select {
	case o := <-seen:
		t.Errorf("observed %+v, %v of a frozen process", o.death, o.err)
	default:
	}
	if err := cmd.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	if err := ping(ctx, n1, to); err != nil {
		t.Errorf("after SIGCONT: %v", err)
	}
	kill(cmd)
	wantDeath(t, seen, Death{to, w.Boot(), Gone})
}

// A watch connection can also be closed while its process is alive.
func TestWatchResumesWithSameProcess(t *testing.T) {
	var faults transporttest.Net
	cfg := testConfig()
	cfg.Dial = faults.Dial
	n1, n2 := listen(t, "n1/a", cfg), listen(t, "n2/b", testConfig())
	_, seen := observe(t, n1, n2.self())
	watched := func(c *conn) bool { return c.kind == KindWatch }
	n2.closeConns(watched)
	eventually(t, "watched again", func() bool {
		n2.mu.Lock()
		defer n2.mu.Unlock()
		for c := range n2.conns {
			if watched(c) {
				return true
			}
		}
		return false
	})
	faults.Drop(n2.Addr())
	faults.Allow(n2.Addr()) // the connection reads a reset
	eventually(t, "dialled again", func() bool { return faults.Dials(n2.Addr()) >= 3 })
	select {
	case o := <-seen:
		t.Fatalf("observed %+v, %v", o.death, o.err)
	default:
	}
	n2.Close()
	wantDeath(t, seen, Death{Peer{"n2/b", n2.Addr()}, n2.Boot(), Gone})
}

// A process that does not respond, or responds as another server, is not known to be dead.
func TestInconclusiveRedialIsNotDeath(t *testing.T) {
	for name, second := range map[string]func(net.Conn){
		"silent": func(c net.Conn) { _, _ = readHello(c); wantHangup(t, c) },
		"another server": func(c net.Conn) {
			_, _ = readHello(c)
			_ = helloReply{WrongServer, testClusterID, "n9/z", "x"}.write(c)
		},
		"garbage": func(c net.Conn) { _, _ = readHello(c); _, _ = c.Write([]byte("HTTP/1.1 400 Bad Request\r\n\r\n")) },
	} {
		cfg := testConfig()
		cfg.HandshakeTimeout = 100 * time.Millisecond
		n1 := listen(t, "n1/a", cfg)
		dials := 0
		addr := fakePeer(t, func(c net.Conn) {
			dials++
			if dials > 1 {
				second(c)
				return
			}
			_, _ = readHello(c)
			_ = helloReply{0, testClusterID, "n2/b", "boot"}.write(c)
		})
		_, seen := observe(t, n1, Peer{"n2/b", addr})
		select {
		case o := <-seen:
			if o.err == nil {
				t.Errorf("%s: observed %+v", name, o.death)
			}
		case <-testContext(t).Done():
			t.Errorf("%s: still watching", name)
		}
	}
}

func TestWatchEndsWithItsContext(t *testing.T) {
	n1 := listen(t, "n1/a", testConfig())
	n2 := listen(t, "n2/b", testConfig())
	w, err := n1.Watch(testContext(t), n2.self())
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := w.Wait(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("wait: %v", err)
	}
	if _, err := n1.Watch(testContext(t), Peer{"n2/wiped", n2.Addr()}); err == nil {
		t.Error("watched another server")
	}
}
