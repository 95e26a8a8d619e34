package worker

import (
	"bytes"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// The limit counts from the moment at which the handler is told to stop, whether the masters or the
// worker itself tell it.
func TestWatchdogFindsOverdueHandler(t *testing.T) {
	const timeout, limit = time.Hour, time.Minute
	for _, tt := range []struct {
		name      string
		broadcast uint64
		tellStop  func(*slotFixture)
	}{
		{"abort", 0, func(r *slotFixture) { r.table.abort(101, ErrCancelled) }},
		{"aborted broadcast", 7, func(r *slotFixture) { r.table.abort(101, ErrCancelled) }},
		{"timeout without masters", 0, func(*slotFixture) { time.Sleep(timeout - 2*limit) }},
		{"self-fencing", 0, func(r *slotFixture) {
			r.table.mu.Lock()
			r.table.held[101].selfFence = true
			r.table.mu.Unlock()
			r.table.selfFenceAll()
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withSlotFixture(t, 1, func(r *slotFixture) {
				r.cfg.ExitWhenStuck = limit
				overdue, stop := r.startWatchdog(r.t.Context())
				defer stop()
				r.assign(1, "hang", timeout, tt.broadcast)
				time.Sleep(2 * limit)
				tt.tellStop(r)
				told := time.Now()
				a := <-overdue
				if took := time.Since(told); took < limit || took > limit+2*watchdogInterval {
					r.t.Errorf("the handler was overdue after %s, want %s", took, limit)
				}
				var logged bytes.Buffer
				r.log = slog.New(slog.NewTextHandler(&logged, nil))
				err := r.reportOverdue(a)
				if !errors.Is(err, ErrHandlerStuck) || !strings.Contains(logged.String(), "task=1 attempt=1 kind=hang") {
					r.t.Errorf("got %v, and logged %s", err, logged.String())
				}
			})
		})
	}
}

func TestWatchdogIgnoresHandlerThatReturnsInTime(t *testing.T) {
	withSlotFixture(t, 1, func(r *slotFixture) {
		r.cfg.ExitWhenStuck = time.Minute
		overdue, stop := r.startWatchdog(r.t.Context())
		defer stop()
		r.assign(1, "hang", time.Hour, 0)
		r.table.abort(101, ErrCancelled)
		time.Sleep(time.Minute - time.Second)
		r.release <- struct{}{}
		time.Sleep(time.Minute)
		synctest.Wait()
		if len(overdue) > 0 {
			r.t.Error("a handler that has returned is overdue")
		}
	})
}

func TestProbeOfDisconnectedWorker(t *testing.T) {
	ms := newFakeMasters(t, 1)
	probe := new(Probe)
	if got := probe.Health(); got != (Health{Live: true}) {
		t.Errorf("before Run: got %+v, want live and not ready", got)
	}
	r := startWorker(t, ms, Config{Probe: probe, Default: echoHandler})
	awaitReady := func(want bool) {
		t.Helper()
		ticker := time.NewTicker(time.Millisecond)
		defer ticker.Stop()
		for deadline := time.Now().Add(testTimeout); probe.Health().Ready != want; <-ticker.C {
			if time.Now().After(deadline) {
				t.Fatalf("got %+v, want ready to be %t", probe.Health(), want)
			}
		}
	}
	ms.accept()
	awaitReady(true)
	ms.Masters[0].Kill()
	awaitReady(false)
	for _, tt := range []struct {
		method, path string
		status       int
		text         string
	}{
		{http.MethodGet, "/livez", http.StatusOK, "ok\n"},
		{http.MethodHead, "/livez", http.StatusOK, ""},
		{http.MethodGet, "/readyz", http.StatusServiceUnavailable, "not attached to a leader\n"},
		{http.MethodPost, "/livez", http.StatusMethodNotAllowed, ""},
		{http.MethodGet, "/", http.StatusNotFound, ""},
	} {
		got := httptest.NewRecorder()
		probe.ServeHTTP(got, httptest.NewRequest(tt.method, tt.path, nil))
		if got.Code != tt.status || !strings.HasPrefix(got.Body.String(), tt.text) {
			t.Errorf("%s %s: got %d %q, want %d %q", tt.method, tt.path, got.Code, got.Body, tt.status, tt.text)
		}
	}
	r.stop()
	if err := r.awaitExit(); err != nil {
		t.Fatal(err)
	}
}
