package leader

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Revoking a token cancels its calls, which can happen before the revoking command's own caller has
// received the result.
func TestRejectedCallerGetsResultOfCommandInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.raft.pause()
		ctx, cancel := context.WithCancelCause(t.Context())
		var cmds []*fsmpb.Command
		for range maxInFlightIfSmallBacklog {
			cmds = append(cmds, submitTo("q", 1))
		}
		inFlight := r.proposeAsync(ctx, cmds...)
		queued := r.proposeAsync(ctx, submitTo("q", 1))
		cancel(ErrCallerRejected)
		if err := queued()[0]; !errors.Is(err, context.Canceled) {
			t.Errorf("a command that is in no entry: got %v, want it withdrawn", err)
		}
		synctest.Wait()
		r.raft.resume()
		if err := errors.Join(inFlight()...); err != nil {
			t.Errorf("commands that have taken effect: %v", err)
		}
	})
}
