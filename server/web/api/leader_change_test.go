package api

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/internal/calls/callpool"
	"github.com/taskraft/taskraft/internal/notify"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/server/web/problem"
)

// followerConn rejects every call, like a master that is not the leader.
type followerConn struct{ Conn }

func (followerConn) Invoke(context.Context, string, any, any, ...grpc.CallOption) error {
	st, err := status.New(codes.Unavailable, "no leader").WithDetails(&errdetails.ErrorInfo{Reason: reason.NoLeader, Domain: reason.Domain})
	if err != nil {
		return err
	}
	return st.Err()
}

// pipeListener accepts one connection.
type pipeListener struct {
	net.Listener
	conn net.Conn
}

func (l *pipeListener) Accept() (net.Conn, error) {
	c := l.conn
	l.conn = nil
	if c == nil {
		return nil, net.ErrClosed
	}
	return c, nil
}
func (l *pipeListener) Close() error { return nil }

// newFollowerHandler returns the API of a follower that forwards to fake leaders. leaders maps
// their HTTP addresses to their handlers.
func newFollowerHandler(known *notify.Value[leader.Leader], leaders map[string]http.HandlerFunc) *Handler {
	h := New(Config{Conn: followerConn{}, Name: "n3", MaxPayload: 1 << 10, Leader: known.Get})
	h.forwarder.transport.DialContext = func(_ context.Context, _, addr string) (net.Conn, error) {
		near, far := net.Pipe()
		_ = http.Serve(&pipeListener{conn: far}, leaders[addr])
		return near, nil
	}
	return h
}

// A request that waits at a silent leader is retried at the next leader if that is safe. A mutation
// never gets a response that claims that nothing was changed.
func TestRequestAtSilentLeaderIsRetried(t *testing.T) {
	const (
		ms   = time.Millisecond
		call = "0123456789abcdef0123456789abcdef 1 1"
	)
	first := leader.Leader{Name: "n1", HTTP: "n1:1", Term: 1}
	second := leader.Leader{Name: "n2", HTTP: "n2:1", Term: 2}
	type leaderChange struct {
		after     time.Duration
		newLeader leader.Leader
	}
	elected := []leaderChange{{300 * ms, leader.Leader{Term: 2}}, {20 * ms, second}}
	for name, tt := range map[string]struct {
		method, header, value string
		answersAfter          time.Duration // the delay of the first leader's response; 0 means never
		changes               []leaderChange
		status                int
		body                  string
		took                  time.Duration
	}{
		"with a key":           {"POST", "Idempotency-Key", "k", 0, elected, 201, "n2 pooled 1 1 again", 420 * ms},
		"with a call number":   {"POST", callHeader, call, 0, elected, 201, "n2 " + call + " again", 420 * ms},
		"with neither":         {"POST", "", "", 0, elected, 201, "n2 pooled 1 1 again", 420 * ms},
		"too late to repeat":   {"POST", "", "", 0, []leaderChange{{time.Hour, second}}, 504, reason.OutcomeUnknown, time.Hour + 100*ms},
		"after a long wait":    {"GET", "", "", 0, []leaderChange{{time.Minute, second}}, 201, "n2 ", time.Minute + 100*ms},
		"handed over":          {"POST", "", "", 400 * ms, elected, 201, "n1 pooled 1 1", 400 * ms},
		"the same leader back": {"POST", "", "", 20 * time.Second, []leaderChange{{ms, leader.Leader{Term: 1}}, {4 * time.Second, first}}, 201, "n1 pooled 1 1", 20 * time.Second},
		"no leader, a change":  {"POST", callHeader, call, 0, elected[:1], 504, reason.OutcomeUnknown, 300*ms + leaderWaitTimeout},
		"no leader, a read":    {"GET", "", "", 0, elected[:1], 503, reason.NoLeader, 300*ms + leaderWaitTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				leaderHandler := func(name string, after time.Duration) http.HandlerFunc {
					return func(w http.ResponseWriter, r *http.Request) {
						_, _ = io.Copy(io.Discard, r.Body)
						if after == 0 {
							<-r.Context().Done()
							return
						}
						time.Sleep(after)
						w.WriteHeader(http.StatusCreated)
						number := r.Header.Get(callHeader)
						if c, _ := parseCallHeader(number); callpool.IsPooled(c.GetClientId()) {
							number = "pooled" + number[2*clientIDBytes:]
						}
						_, _ = io.WriteString(w, name+" "+number)
					}
				}
				known := notify.NewValue(first)
				h := newFollowerHandler(known, map[string]http.HandlerFunc{"n1:1": leaderHandler("n1", tt.answersAfter), "n2:1": leaderHandler("n2", time.Nanosecond)})
				defer h.Close()
				go func() {
					for _, n := range tt.changes {
						time.Sleep(n.after)
						known.Set(n.newLeader)
					}
				}()
				r := httptest.NewRequest(tt.method, "/v1/tasks/1", nil)
				if tt.method == "POST" {
					r = httptest.NewRequest(tt.method, "/v1/tasks", strings.NewReader(`{"kind": "k"}`))
					r.Header.Set("Content-Type", mimeJSON)
				}
				if tt.header != "" {
					r.Header.Set(tt.header, tt.value)
				}
				w, start := httptest.NewRecorder(), time.Now()
				h.ServeHTTP(w, r)
				got, took := w.Body.String(), time.Since(start).Round(ms)
				if w.Code >= 400 {
					got = w.Header().Get(problem.ReasonHeader)
				}
				if w.Code != tt.status || got != tt.body || took != tt.took {
					t.Errorf("got %d %q after %v, want %d %q after %v", w.Code, got, took, tt.status, tt.body, tt.took)
				}
			})
		})
	}
}

// A transfer replaces its leader on purpose, and a busy leader may respond well after its successor
// is known.
func TestTransferWaitsForReplacedLeader(t *testing.T) {
	for answersAfter, want := range map[time.Duration]int{2 * time.Second: http.StatusOK, time.Hour: http.StatusGatewayTimeout} {
		synctest.Test(t, func(t *testing.T) {
			known := notify.NewValue(leader.Leader{Name: "n1", HTTP: "n1:1", Term: 1})
			h := newFollowerHandler(known, map[string]http.HandlerFunc{"n1:1": func(_ http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				known.Set(leader.Leader{Name: "n2", HTTP: "n2:1", Term: 2})
				select {
				case <-time.After(answersAfter):
				case <-r.Context().Done():
				}
			}})
			defer h.Close()
			r := httptest.NewRequest("POST", transferPath, strings.NewReader("{}"))
			w := httptest.NewRecorder()
			r.Header.Set("Content-Type", mimeJSON)
			h.ServeHTTP(w, r)
			if w.Code != want {
				t.Errorf("a leader that answers after %v: got %d %s, want %d", answersAfter, w.Code, w.Body, want)
			}
		})
	}
}

// A stream from a silent leader is closed, so that its reader can resume it at the next leader.
func TestStreamFromSilentLeaderIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		known := notify.NewValue(leader.Leader{Name: "n1", HTTP: "n1:1", Term: 1})
		h := newFollowerHandler(known, map[string]http.HandlerFunc{"n1:1": func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.WriteString(w, "first line\n")
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		}})
		defer h.Close()
		time.AfterFunc(time.Minute, func() { known.Set(leader.Leader{Name: "n2", HTTP: "n2:1", Term: 2}) })
		w, start := httptest.NewRecorder(), time.Now()
		h.ServeHTTP(w, httptest.NewRequest("GET", "/v1/tasks/1", nil))
		if took := time.Since(start); w.Body.String() != "first line\n" || took != time.Minute+replacedLeaderGracePeriod {
			t.Errorf("got %q after %v", w.Body, took)
		}
	})
}
