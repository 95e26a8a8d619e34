//go:build !chaos

package apply

import (
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/fsm"
)

// applyRecorder records what each master applies, for the chaos tests. Without the build tag chaos,
// it does nothing.
type applyRecorder struct{}

func newApplyRecorder(string, *slog.Logger) applyRecorder { return applyRecorder{} }

func (applyRecorder) record(*raft.Log, *fsm.Applied) {}
func (applyRecorder) flush()                         {}
