package server

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/internal/calls/leaderconn/leaderconntest"
)

// A joining master retries after the fault NoLeader, whereas another fault would stop it.
func TestJoinWithoutLeaderFailsWithNoLeader(t *testing.T) {
	leaderless := leaderconntest.New(t, 2)
	for name, seeds := range map[string][]string{"only followers": leaderless.Addrs(), "no masters": nil} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond) // instead of joinTimeout
			defer cancel()
			join := Join(seeds, "", slog.New(slog.DiscardHandler))
			_, err := join(ctx, nil, cluster.Joiner{Name: "n3", Raft: anyPort})
			f, ok := errors.AsType[*fault.Error](err)
			if !ok || f.Kind != fault.NoLeader || !strings.Contains(err.Error(), "taskraft cluster status") {
				t.Errorf("got %v, want the fault NoLeader with advice", err)
			}
		})
	}
}
