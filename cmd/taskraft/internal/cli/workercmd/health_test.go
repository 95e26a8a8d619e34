package workercmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/worker"
)

func TestHealthErrorsHaveExitStatuses(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	h := healthConfig{addr: taken.Addr().String()}
	bindErr := worker.Run(t.Context(), worker.Config{Masters: []string{h.addr}, HealthAddr: h.addr, Default: rejectProgram})
	stuckErr := errors.Join(fmt.Errorf("%w: task 7", worker.ErrHandlerStuck), context.DeadlineExceeded)
	for _, tt := range []struct {
		err  error
		code int
		text string
	}{
		{bindErr, exit.Bind, "--health-addr: address in use " + h.addr},
		{stuckErr, 1, "--exit-when-stuck: a handler is stuck: task 7"},
	} {
		got := exit.Classify(h.explainError(tt.err))
		if got.Code != tt.code || !strings.HasPrefix(got.Err.Error(), tt.text) {
			t.Errorf("got status %d and %q, want %d and %q", got.Code, got.Err, tt.code, tt.text)
		}
	}
	if err := h.explainError(nil); err != nil {
		t.Errorf("a clean exit became %v", err)
	}
}

func TestStuckColumnAppearsOnlyWithStuckSlots(t *testing.T) {
	healthy, stuck := &taskraftv1.Worker{Slots: 4}, &taskraftv1.Worker{Slots: 4, Stuck: 3}
	stuck.StuckHandlers = []*taskraftv1.StuckHandler{{Task: 17, Kind: "fetch"}, {Task: 17, Kind: "fetch"}, {Task: 20}}
	if got := stuckColumns([]*taskraftv1.Worker{healthy}); len(got) != 0 {
		t.Errorf("got %d extra columns without a stuck slot", len(got))
	}
	got := stuckColumns([]*taskraftv1.Worker{healthy, stuck})
	if len(got) != 2 || got[0].Head != "STUCK" || got[0].Cell(stuck) != "3" || got[1].Cell(stuck) != "task 17 (fetch), task 20" {
		t.Errorf("got the columns %+v, want STUCK with the cell 3, and the tasks", got)
	}
}
