package tunnel

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/coder/websocket"
)

func TestHandshakeRetriesWhenMastersAreDown(t *testing.T) {
	for _, tt := range []struct {
		status, failures, wantTries int
		wantOpen                    bool
	}{
		{http.StatusBadGateway, 2, 3, true},
		{http.StatusServiceUnavailable, 100, maxHandshakeTries, false},
		{http.StatusForbidden, 100, 1, false},
	} {
		var tries atomic.Int32
		var lastRoute atomic.Value
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			route := r.Header.Get("Taskraft-Route")
			if before := lastRoute.Swap(route); before == route {
				t.Errorf("two tries in a row have the route %q", route)
			}
			if int(tries.Add(1)) <= tt.failures {
				w.WriteHeader(tt.status)
			} else if conn, err := websocket.Accept(w, r, nil); err == nil {
				_ = conn.CloseNow()
			}
		}))
		conn, err := handshake(t.Context(), proxy.Client(), proxy.URL, 0)
		if err == nil {
			_ = conn.CloseNow()
		}
		if (err == nil) != tt.wantOpen || int(tries.Load()) != tt.wantTries {
			t.Errorf("status %d: got %v after %d tries, want %d", tt.status, err, tries.Load(), tt.wantTries)
		}
		proxy.Close()
	}
}
