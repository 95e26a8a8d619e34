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

// listen starts a loopback listener and returns its address. It passes the connections to serve,
// one at a time.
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

func startHTTPServer(t *testing.T) string {
	t.Helper()
	s := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

// startEmptyGateway starts an HTTP/2 gateway that has no master behind it, and returns its address.
func startEmptyGateway(t *testing.T) string {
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

func startOtherGRPCServer(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s, done := grpc.NewServer(), make(chan struct{})
	go func() {
		defer close(done)
		_ = s.Serve(l) // returns after Stop
	}()
	t.Cleanup(func() { s.Stop(); <-done })
	return l.Addr().String()
}

func TestUnreachableGivesReason(t *testing.T) {
	for _, tt := range []struct {
		name, addr, why string
		stranger        bool
	}{
		{"refuses", testport.Address(t), "connection refused", false},
		{"HTTP", startHTTPServer(t), "answers HTTP, not gRPC: the gRPC port is usually two lower", true},
		{"another gRPC server", startOtherGRPCServer(t), "answers, but is not a Taskraft master", true},
		{"a gateway without masters", startEmptyGateway(t), "answers with HTTP status 503 (Service Unavailable)", false},
		{"silent", listen(t, func(net.Conn) {}), "accepts connections, but does not answer", false},
		{"closes", listen(t, func(c net.Conn) { c.Close() }), "closes the connection without an answer", false},
		{"another protocol", listen(t, func(c net.Conn) { _, _ = io.WriteString(c, "SSH-2.0-OpenSSH_9.9\r\n") }), "answers, but not in gRPC", true},
		{"no such host", "master.invalid:7400", "no such host", false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tracker := startTracker(t, tt.addr)
			want := tt.addr + " " + tt.why
			eventually(t, want, func() bool { err := tracker.Unreachable(); return err != nil && err.Error() == want })
			tracker.mu.Lock()
			defer tracker.mu.Unlock()
			if got := !tracker.rotation[0].nonMasterSince.IsZero(); got != tt.stranger {
				t.Errorf("taken for something else than a master: %v, want %v", got, tt.stranger)
			}
		})
	}
}

// A call fails before its context is done only if it can never succeed.
func TestCallsToNonMastersFailEarly(t *testing.T) {
	web := startHTTPServer(t)
	other := startOtherGRPCServer(t)
	dead := testport.Address(t)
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
			tracker := startTracker(t, tt.masters...)
			for _, do := range []func(context.Context, Call) error{tracker.Do, tracker.DoAny, tracker.DoOnce} {
				ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
				if !tt.hopeless {
					cancel()
					ctx, cancel = context.WithTimeout(t.Context(), nonMasterGracePeriod/2)
				}
				_, err := callGetTask(ctx, do)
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

// Another service at one address does not keep calls from reaching the master at the next address.
func TestNonMasterAddressIsSkipped(t *testing.T) {
	c := leaderconntest.New(t, 1)
	c.Call = echo
	c.Lead(c.Masters[0])
	for range 4 { // the first address to be tried is random
		tracker := startTracker(t, startOtherGRPCServer(t), c.Addrs()[0])
		wantServedBy(t, tracker, "n1")
		eventually(t, "one is reached", func() bool { return tracker.Unreachable() == nil })
	}
}

func TestHasOnlyNonMasters(t *testing.T) {
	web := status.Error(codes.Unavailable, "the frame header looked like an HTTP/1.1 header")
	refused := status.Error(codes.Unavailable, "connection refused")
	for _, tt := range []struct {
		name string
		news func(tracker *Tracker, a, b *master)
		want bool
	}{
		{"nothing is known", func(*Tracker, *master, *master) {}, false},
		{"both are strangers", func(tracker *Tracker, a, b *master) { tracker.markDown(a, web); tracker.markDown(b, web) }, true},
		{"one is", func(tracker *Tracker, a, b *master) { tracker.markDown(a, web); tracker.markDown(b, refused) }, false},
		{"one was", func(tracker *Tracker, a, b *master) {
			tracker.markDown(a, web)
			tracker.markDown(b, web)
			tracker.markDown(b, refused)
		}, false},
		{"a master was met before", func(tracker *Tracker, a, b *master) {
			tracker.markUp(a)
			tracker.markDown(a, web)
			tracker.markDown(b, web)
		}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b := new(master), new(master)
				tracker := &Tracker{rotation: []*master{a, b}}
				tt.news(tracker, a, b)
				time.Sleep(nonMasterGracePeriod - time.Nanosecond)
				if tracker.hasOnlyNonMasters() {
					t.Error("hopeless too soon")
				}
				time.Sleep(time.Nanosecond)
				if tracker.hasOnlyNonMasters() != tt.want {
					t.Errorf("hopeless: %v, want %v", !tt.want, tt.want)
				}
			})
		})
	}
}

// An outage is logged once it has lasted a while, then at long intervals, and again when it is
// over.
func TestOutageLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		a := &master{addr: "127.0.0.1:1"}
		tracker := &Tracker{rotation: []*master{a}, current: &leadership{master: a}, log: slog.New(slog.NewTextHandler(&log, nil))}
		a.tracker = tracker
		var o outageLogger
		lines := func(d time.Duration) int {
			before := strings.Count(log.String(), "\n")
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(probeDelay / 4) {
				o.update(tracker)
			}
			return strings.Count(log.String(), "\n") - before
		}
		tracker.markDown(a, status.Error(codes.Unavailable, "connection refused"))
		for _, step := range []struct {
			name string
			d    time.Duration
			up   bool
			want int
		}{
			{"a restart", outageLogDelay, false, 0},
			{"is over", time.Second, true, 0},
			{"an outage", outageLogDelay + time.Second, false, 1},
			{"goes on", outageLogInterval - 2*time.Second, false, 0},
			{"and on", 2 * outageLogInterval, false, 2},
			{"is over", time.Hour, true, 1},
		} {
			if step.up {
				tracker.markUp(a)
			} else {
				tracker.markDown(a, status.Error(codes.Unavailable, "connection refused"))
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

// After a loss of quorum, one master still responds. The log and the errors of calls then describe
// every address.
func TestLossOfQuorumIsExplained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		leader, follower := &master{addr: "127.0.0.1:1"}, &master{addr: "127.0.0.1:2"}
		tracker := &Tracker{rotation: []*master{leader, follower}, current: &leadership{master: leader}, log: slog.New(slog.NewTextHandler(&log, nil))}
		leader.tracker, follower.tracker = tracker, tracker
		refused := status.Error(codes.Unavailable, "connection refused")
		tracker.markDown(leader, refused)
		tracker.markUp(follower)
		const addresses = "127.0.0.1:1 connection refused; 127.0.0.1:2 answers, but is not the leader"

		var o outageLogger
		for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(time.Second) {
			o.update(tracker)
		}
		if got := log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, `msg="no leader answers" err="`+addresses) {
			t.Errorf("the log is:\n%s", got)
		}
		call := retryState{tracker: tracker, lastErr: refused, noLeader: true}
		if err := call.newGaveUpError(context.DeadlineExceeded); !strings.Contains(err.Error(), addresses) {
			t.Errorf("a call fails with: %v", err)
		}

		tracker.markUp(leader)
		o.update(tracker)
		if !strings.Contains(log.String(), `msg="the leader answers again" dur=1m0s`) {
			t.Errorf("after the recovery, the log is:\n%s", &log)
		}
	})
}

// The error names the proxy from the environment. A process reads those variables only once, so the
// test runs itself in a subprocess.
func TestTheProxyIsNamed(t *testing.T) {
	const child = "TASKRAFT_TEST_PROXIED"
	if os.Getenv(child) != "" {
		proxy, err := url.Parse(os.Getenv("HTTPS_PROXY"))
		if err != nil {
			t.Fatal(err)
		}
		tracker := startTracker(t, "n1.example:7400")
		want := "n1.example:7400 the proxy answers 403 Forbidden (through the proxy " + proxy.Host + " from HTTPS_PROXY; add n1.example to NO_PROXY to connect directly)"
		eventually(t, want, func() bool { err := tracker.Unreachable(); return err != nil && err.Error() == want })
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
