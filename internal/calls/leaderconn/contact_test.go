package leaderconn

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/internal/calls/leaderconn/leaderconntest"
	"github.com/taskraft/taskraft/internal/testing/testport"
)

// listen returns a listener on loopback; serve has its connections, one at a time.
func listen(t *testing.T, serve func(net.Conn)) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		var open []net.Conn
		for {
			conn, err := l.Accept()
			if err != nil {
				break
			}
			open = append(open, conn)
			serve(conn)
		}
		for _, conn := range open {
			conn.Close()
		}
	}()
	t.Cleanup(func() { l.Close(); <-done })
	return l.Addr().String()
}

func speakingHTTP(t *testing.T) string {
	t.Helper()
	s := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

// gateway speaks HTTP/2 and has no master behind it.
func gateway(t *testing.T) string {
	t.Helper()
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "no backend", http.StatusServiceUnavailable)
	}))
	s.Config.Protocols = new(http.Protocols)
	s.Config.Protocols.SetUnencryptedHTTP2(true)
	s.Start()
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func otherService(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s, done := grpc.NewServer(), make(chan struct{})
	go func() {
		defer close(done)
		_ = s.Serve(l) // ends with Stop
	}()
	t.Cleanup(func() { s.Stop(); <-done })
	return l.Addr().String()
}

func TestUnreachableSaysWhy(t *testing.T) {
	for _, tt := range []struct {
		name, addr, why string
		stranger        bool
	}{
		{"refuses", testport.Address(t), "connection refused", false},
		{"HTTP", speakingHTTP(t), "answers HTTP, not gRPC: the gRPC port is usually two lower", true},
		{"another gRPC server", otherService(t), "answers, but is not a Taskraft master", true},
		{"a gateway without masters", gateway(t), "answers with HTTP status 503 (Service Unavailable)", false},
		{"silent", listen(t, func(net.Conn) {}), "accepts connections, but does not answer", false},
		{"closes", listen(t, func(c net.Conn) { c.Close() }), "closes the connection without an answer", false},
		{"another protocol", listen(t, func(c net.Conn) { _, _ = io.WriteString(c, "SSH-2.0-OpenSSH_9.9\r\n") }), "answers, but not in gRPC", true},
		{"no such host", "master.invalid:7400", "no such host", false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := start(t, tt.addr)
			want := tt.addr + " " + tt.why
			eventually(t, want, func() bool { err := f.Unreachable(); return err != nil && err.Error() == want })
			f.mu.Lock()
			defer f.mu.Unlock()
			if got := !f.order[0].stranger.IsZero(); got != tt.stranger {
				t.Errorf("taken for something else than a master: %v, want %v", got, tt.stranger)
			}
		})
	}
}

// Only what can never succeed ends a call before its context does.
func TestCallsToStrangersEnd(t *testing.T) {
	web, other, dead := speakingHTTP(t), otherService(t), testport.Address(t)
	for _, tt := range []struct {
		name     string
		masters  []string
		hopeless bool
	}{
		{"all are something else", []string{web, other}, true},
		{"one may start", []string{web, other, dead}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			f := start(t, tt.masters...)
			for _, do := range []func(context.Context, Call) error{f.Do, f.DoAny, f.DoOnce} {
				ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
				if !tt.hopeless {
					cancel()
					ctx, cancel = context.WithTimeout(t.Context(), strangerLimit/2)
				}
				_, err := ask(ctx, do)
				cancel()
				gave, ok := errors.AsType[*GaveUpError](err)
				if !ok || !gave.NoLeader || gave.Maybe || errors.Is(err, ErrNoMaster) != tt.hopeless {
					t.Fatalf("got %v (%+v), want ErrNoMaster: %v", err, gave, tt.hopeless)
				}
				for _, addr := range tt.masters {
					if !strings.Contains(err.Error(), addr+" ") {
						t.Errorf("%q does not say what is wrong with %s", err, addr)
					}
				}
			}
		})
	}
}

// One address of another service does not keep calls from the master at the next.
func TestAStrangerAmongMasters(t *testing.T) {
	c := leaderconntest.New(t, 1)
	c.Call = echo
	c.Lead(c.Masters[0])
	for range 4 { // calls begin with either
		f := start(t, otherService(t), c.Addrs()[0])
		wantAnswerOf(t, f, "n1")
		eventually(t, "one is reached", func() bool { return f.Unreachable() == nil })
	}
}

func TestHopeless(t *testing.T) {
	web := status.Error(codes.Unavailable, "the frame header looked like an HTTP/1.1 header")
	refused := status.Error(codes.Unavailable, "connection refused")
	for _, tt := range []struct {
		name string
		news func(f *Tracker, a, b *master)
		want bool
	}{
		{"nothing is known", func(*Tracker, *master, *master) {}, false},
		{"both are strangers", func(f *Tracker, a, b *master) { f.missed(a, web); f.missed(b, web) }, true},
		{"one is", func(f *Tracker, a, b *master) { f.missed(a, web); f.missed(b, refused) }, false},
		{"one was", func(f *Tracker, a, b *master) { f.missed(a, web); f.missed(b, web); f.missed(b, refused) }, false},
		{"a master was met before", func(f *Tracker, a, b *master) { f.reached(a); f.missed(a, web); f.missed(b, web) }, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b := new(master), new(master)
				f := &Tracker{order: []*master{a, b}}
				tt.news(f, a, b)
				if time.Sleep(strangerLimit - time.Nanosecond); f.hopeless() {
					t.Error("hopeless too soon")
				}
				if time.Sleep(time.Nanosecond); f.hopeless() != tt.want {
					t.Errorf("hopeless: %v, want %v", !tt.want, tt.want)
				}
			})
		})
	}
}

// The log has an outage once it lasts, rarely while it goes on, and its end.
func TestOutageLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		a := &master{addr: "127.0.0.1:1"}
		f := &Tracker{order: []*master{a}, log: slog.New(slog.NewTextHandler(&log, nil))}
		a.f = f
		var o outage
		lines := func(d time.Duration) int {
			before := strings.Count(log.String(), "\n")
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(probeAfter / 4) {
				o.watch(f)
			}
			return strings.Count(log.String(), "\n") - before
		}
		f.missed(a, status.Error(codes.Unavailable, "connection refused"))
		for _, step := range []struct {
			name string
			d    time.Duration
			up   bool
			want int
		}{
			{"a restart", outageAfter, false, 0},
			{"is over", time.Second, true, 0},
			{"an outage", outageAfter + time.Second, false, 1},
			{"goes on", outageAgain - 2*time.Second, false, 0},
			{"and on", 2 * outageAgain, false, 2},
			{"is over", time.Hour, true, 1},
		} {
			if step.up {
				f.reached(a)
			} else {
				f.missed(a, status.Error(codes.Unavailable, "connection refused"))
			}
			if got := lines(step.d); got != step.want {
				t.Errorf("%s: %d lines, want %d; log:\n%s", step.name, got, step.want, &log)
			}
		}
		if !strings.Contains(log.String(), "127.0.0.1:1 connection refused") {
			t.Errorf("the log does not name the address and its reason:\n%s", &log)
		}
	})
}

// A proxy of the environment is named. The environment is read once in a process, so the
// test runs itself in another one.
func TestTheProxyIsNamed(t *testing.T) {
	const child = "TASKRAFT_TEST_PROXIED"
	if os.Getenv(child) != "" {
		proxy, err := url.Parse(os.Getenv("HTTPS_PROXY"))
		if err != nil {
			t.Fatal(err)
		}
		f := start(t, "n1.example:7400")
		want := "n1.example:7400 the proxy answers 403 Forbidden (through the proxy " + proxy.Host + " from HTTPS_PROXY; add n1.example to NO_PROXY to connect directly)"
		eventually(t, want, func() bool { err := f.Unreachable(); return err != nil && err.Error() == want })
		return
	}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	t.Cleanup(proxy.Close)
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestTheProxyIsNamed$")
	cmd.Env = append(os.Environ(), child+"=1", "HTTPS_PROXY=http://user:secret@"+proxy.Listener.Addr().String(), "NO_PROXY=")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
