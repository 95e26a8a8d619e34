package worker

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/internal/calls/leaderconn"
)

// A worker that is given an HTTP port by mistake exits with an explanation, instead of retrying
// forever.
func TestRunFailsIfNoAddressIsAMaster(t *testing.T) {
	web := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(web.Close)
	addr := web.Listener.Addr().String()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	err := Run(ctx, Config{
		Masters: []string{addr}, Logger: slog.New(slog.DiscardHandler),
		Default: func(context.Context, *Task) (Result, error) { return Result{}, nil },
	})
	if !errors.Is(err, leaderconn.ErrNoMaster) || !strings.Contains(err.Error(), addr+" answers HTTP") {
		t.Errorf("got %v, want that %s answers HTTP", err, addr)
	}
}
