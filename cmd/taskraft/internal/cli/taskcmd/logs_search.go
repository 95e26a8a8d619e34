package taskcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskwait"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// grepLogs prints the lines of stored output that contain a text, as TASK:ATTEMPT:LINE.
func grepLogs(ctx context.Context, a *app.App, c *client.Client, f *logsFlags) error {
	search := client.OutputSearch{Text: f.grep, IgnoreCase: f.ignoreCase, Filter: f.filter.String(), PageTimeout: a.Config.CallTimeout}
	search.Warn = func(warning string) { a.Warn("%s", warning) }
	if len(f.ids) > 0 {
		callCtx, cancel := a.CallContext(ctx)
		defer cancel()
		if _, err := c.Get(callCtx, f.ids[0], f.consistency()); err != nil {
			return err
		}
		search.Filter = fmt.Sprintf("id>=%d id<=%[1]d", f.ids[0])
	}
	out, _ := taskwait.ProgramStreams(a)
	found := 0
	for line, err := range c.SearchOutput(ctx, search, f.consistency()) {
		switch {
		case err != nil:
			return err
		case f.attempt != 0 && int(line.GetAttempt()) != f.attempt:
			continue
		case found == f.limit && f.limit > 0:
			a.Info("taskraft: more lines match; --limit 0 shows all")
			return nil
		}
		found++
		if _, err := fmt.Fprintf(out, "%d:%d:%s\n", line.GetTask(), line.GetAttempt(), line.GetText()); err != nil {
			return err
		}
	}
	if found == 0 {
		a.Info("taskraft: no stored output contains %s", phrase.Quoted(f.grep))
	}
	return nil
}

// showManyLogs prints the output of the tasks that match a filter, newest first. It continues past missing
// output, and past tasks that the caller may not read.
func showManyLogs(ctx context.Context, a *app.App, c *client.Client, f *logsFlags) error {
	shown, incomplete := 0, 0
	var denied error
	errLimitReached := errors.New("enough")
	tasks := func(ctx context.Context) iter.Seq2[*taskraftv1.Task, error] {
		return c.List(ctx, f.filter.String(), f.consistency())
	}
	err := taskwait.ForEachWithTimeout(ctx, a, tasks, func(t *taskraftv1.Task) error {
		switch {
		// Skip a task that lacks the requested attempt, or that never ran. The attempt count alone
		// does not show the latter, because a manual retry resets it.
		case int(t.GetAttempts()) < f.attempt, taskwait.LastFence(t) == 0 && t.GetAttempts() == 0:
			return nil
		case shown == f.limit && f.limit > 0:
			return errLimitReached
		}
		shown++
		a.Info("taskraft: task %d", t.GetId())
		err := withFinalNewline(a, func() error { return showLogs(ctx, a, c, t.GetId(), f) })
		if exit.HasReason(err, reason.NoRight) {
			a.Warn("%v", err)
			denied = err
			return nil
		}
		if !errors.Is(err, client.ErrOutputIncomplete) && !exit.HasReason(err, reason.Forgotten) {
			return err
		}
		a.Warn("%v", err)
		incomplete++
		return nil
	})
	switch {
	case errors.Is(err, errLimitReached):
		a.Info("taskraft: more tasks match; --limit 0 shows all")
	case err != nil:
		return err
	case shown == 0:
		a.Info("taskraft: no matching task has run")
	}
	return cmp.Or(denied, taskwait.IncompleteOutputError(incomplete))
}

// withFinalNewline calls write, and then adds a newline to stdout if the last line is unfinished,
// so that the next task's output starts on a new line.
func withFinalNewline(a *app.App, write func() error) error {
	if app.IsTerminal(a.Out) { // on a terminal, OutputPrinter ends the line itself
		return write()
	}
	out := &lineTracker{to: a.Out}
	a.Out = out
	err := write()
	a.Out = out.to
	if out.lineOpen {
		_, newlineErr := fmt.Fprintln(a.Out)
		return cmp.Or(newlineErr, err)
	}
	return err
}

// lineTracker is a writer that records whether the last line written to it lacks a newline.
type lineTracker struct {
	to       io.Writer
	lineOpen bool
}

func (w *lineTracker) Write(b []byte) (int, error) {
	if len(b) > 0 {
		w.lineOpen = b[len(b)-1] != '\n'
	}
	return w.to.Write(b)
}
