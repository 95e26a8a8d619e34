package timeline

import "github.com/taskraft/taskraft/rpc/taskraftv1"

// LastProgress returns how far a task's latest attempt had got when it ended without success. It
// returns nil if that attempt reported no progress, or if the task is running again.
func LastProgress(t *taskraftv1.Task) *taskraftv1.Progress {
	ended := t.GetEnded()
	if len(ended) == 0 || t.GetAttempt() != nil {
		return nil
	}
	return ended[len(ended)-1].GetProgress()
}
