package taskcmd

import (
	"context"
	"slices"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/internal/command/commandresult"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// checkEnds reports the finished attempts whose output was shown without its end mark. No later chunk shows
// such a gap, and its size is unknown.
func (f *follower) checkEnds(ctx context.Context, c *client.Client, opts ...client.ReadOption) error {
	t := f.task
	for _, shown := range append(slices.Clip(f.earlier), f.last) {
		if shown.fence == 0 || shown.ended || shown.fence == t.GetAttempt().GetFence() {
			continue
		}
		ended := endedAttempt(t, shown.fence)
		reported := commandresult.HasResult(ended)
		if reported && shown.fence == LastFence(t) && RecordedOutput(t) != nil { // finishCommand compares it with the result
			continue
		}
		if !reported && !f.history {
			continue
		}
		// The mark can have arrived since, and older masters do not keep it for every attempt.
		stored, err := attemptOutput(ctx, f.app, c, t.GetId(), shown.fence, opts...)
		switch {
		case storesNoOutput(err), stored.GetComplete() && stored.GetSize() == shown.size:
		case err != nil:
			return err
		case ended.GetCause() == "timed_out", ended.GetCause() == "cancelled": // its worker can still be sending
			f.say("attempt %d was stopped, and may have written more", shown.number)
		case t.GetSpec().GetKind() != ProgramKind && !t.GetSpec().GetCompleteOutput(): // older SDKs never send the mark
			f.say("attempt %d: its end is not marked, so output after the first %s may be lost", shown.number, phrase.Plural(int(shown.size), "byte"))
		default:
			f.say("attempt %d: any output after the first %s is lost", shown.number, phrase.Plural(int(shown.size), "byte"))
			f.cutOff, f.crashed = true, f.crashed || ended != nil && !reported
		}
	}
	return nil
}

// endedAttempt returns a task's finished attempt; nil if the record does not have it.
func endedAttempt(t *taskraftv1.Task, fence uint64) *taskraftv1.EndedAttempt {
	for _, e := range t.GetEnded() {
		if e.GetFence() == fence {
			return e
		}
	}
	return nil
}
