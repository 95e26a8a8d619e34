package taskwait

import (
	"context"
	"slices"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/internal/command/commandresult"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// warnOfTruncatedAttempts prints a notice for each finished attempt whose output may lack its end.
// A worker marks the last chunk of an attempt's output, and this function looks for attempts
// without that end mark. No later chunk reveals such a gap, and its size is unknown.
func (p *OutputPrinter) warnOfTruncatedAttempts(ctx context.Context, c *client.Client, opts ...client.ReadOption) error {
	t := p.Task
	for _, printed := range append(slices.Clip(p.earlierAttempts), p.current) {
		if printed.fence == 0 || printed.sawLastChunk || printed.fence == t.GetAttempt().GetFence() {
			continue
		}
		ended := findEndedAttempt(t, printed.fence)
		reported := commandresult.HasResult(ended)
		// The task's result also holds this attempt's output, so finishCommand detects a missing
		// end by comparing the two.
		if reported && printed.fence == LastFence(t) && RecordedOutput(t) != nil {
			continue
		}
		if !reported && !p.CheckAttemptsWithoutOutcome {
			continue
		}
		// Ask the masters whether the stored output is complete. The chunk that marks its end may
		// have arrived in the meantime.
		stored, err := getAttemptOutput(ctx, p.App, c, t.GetId(), printed.fence, opts...)
		switch {
		case isOutputUnavailable(err), stored.GetComplete() && stored.GetSize() == printed.size:
		case err != nil:
			return err
		case ended.GetCause() == "timed_out", ended.GetCause() == "cancelled": // the worker may still be sending output
			p.printNotice("attempt %d was stopped, and may have written more", printed.number)
		case t.GetSpec().GetKind() != taskarg.ProgramKind && !t.GetSpec().GetCompleteOutput(): // older SDKs never mark the end of the output
			p.printNotice("attempt %d: its end is not marked, so output after the first %s may be lost", printed.number, phrase.Plural(int(printed.size), "byte"))
		default:
			p.printNotice("attempt %d: any output after the first %s is lost", printed.number, phrase.Plural(int(printed.size), "byte"))
			p.someAttemptTruncated = true
			p.workerCrashed = p.workerCrashed || (ended != nil && !reported)
		}
	}
	return nil
}

// findEndedAttempt returns the task's finished attempt with this fence, or nil if the record does
// not contain it.
func findEndedAttempt(t *taskraftv1.Task, fence uint64) *taskraftv1.EndedAttempt {
	for _, e := range t.GetEnded() {
		if e.GetFence() == fence {
			return e
		}
	}
	return nil
}
