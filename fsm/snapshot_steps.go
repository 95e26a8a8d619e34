package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// unknownInSteps reports whether the steps or waits of a task's record are of a newer version.
func unknownInSteps(r *fsmpb.TaskRecord) bool {
	unknown := func(w *fsmpb.WaitRecord) bool {
		return w != nil && (hasUnknownFields(w) || w.Kind > uint32(record.LastStepKind))
	}
	for _, s := range r.Steps {
		if hasUnknownFields(s) || s.Kind > uint32(record.LastStepKind) || unknown(s.Ends) {
			return true
		}
	}
	return unknown(r.Wait) || slices.ContainsFunc(r.MoreWaits, unknown) || r.Kept != nil && hasUnknownFields(r.Kept)
}
