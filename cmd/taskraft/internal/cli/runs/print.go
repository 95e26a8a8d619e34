package runs

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskwait"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// taskPrinter prints the output or results of a run's tasks, one task at a time.
type taskPrinter struct {
	app        *app.App
	client     *client.Client
	feed       *Feed
	flags      CollectFlags
	listWriter largeOutputWriter       // receives the encoded output of list
	list       *show.List[*taskResult] // nil unless the output format is for programs
}

// taskResult is the JSON output for a finished task. Output that is not UTF-8 is in the base64
// fields.
type taskResult struct {
	Number       uint64  `json:"number"`
	Input        string  `json:"input"`
	Task         string  `json:"task"`
	State        string  `json:"state"`
	ExitCode     *int    `json:"exit_code,omitempty"`
	Error        string  `json:"error,omitempty"`
	Worker       string  `json:"worker"`
	Seconds      float64 `json:"seconds"`
	Stdout       string  `json:"stdout"`
	Stderr       string  `json:"stderr"`
	StdoutBase64 string  `json:"stdout_base64,omitempty"`
	StderrBase64 string  `json:"stderr_base64,omitempty"`
}

func newTaskPrinter(a *app.App, c *client.Client, feed *Feed, flags CollectFlags) *taskPrinter {
	p := &taskPrinter{app: a, client: c, feed: feed, flags: flags}
	if printer := a.Printer(); !printer.IsHumanReadable() && !flags.Logs {
		p.listWriter = largeOutputWriter{to: printer.Out, enabled: printer.Format == show.JSON || printer.Format == show.JSONL}
		printer.Out = &p.listWriter
		p.list = show.NewList(printer, "results", func(r *taskResult) string { return r.Task }, nil)
	}
	return p
}

func (p *taskPrinter) close() error {
	if p.list == nil {
		return nil
	}
	return p.list.Close()
}

// print outputs a finished task as the flags specify: to the --results directory, as a record, or
// as plain output. printed is the part that live output has already shown.
func (p *taskPrinter) print(ctx context.Context, t *taskraftv1.Task, printed printedOutput) error {
	var stdout, stderr Spool
	defer stdout.Close()
	defer stderr.Close()
	var err error
	switch {
	case p.flags.Results != "":
		err = p.saveResults(ctx, t)
	case p.list != nil:
		err = p.copyOutput(ctx, t, &stdout, &stderr)
	default:
		return p.printRemaining(ctx, t, printed)
	}
	if p.list == nil || (err != nil && !errors.Is(err, client.ErrOutputIncomplete)) {
		return err
	}
	runTime, _ := taskview.RunTime(t, time.Now())
	r := &taskResult{
		Number: p.feed.currentParts().taskNumber(t.GetId()), Input: p.loadInput(ctx, t), Task: taskview.FormatID(t), State: t.GetState().String(),
		ExitCode: commandExitCode(t), Error: cmp.Or(t.GetError(), t.GetReason()), Worker: taskview.LastWorker(t), Seconds: runTime.Seconds(),
	}
	var readErrs [2]error
	r.Stdout, r.StdoutBase64, readErrs[0] = p.listWriter.fields(&stdout)
	r.Stderr, r.StderrBase64, readErrs[1] = p.listWriter.fields(&stderr)
	if err := errors.Join(readErrs[:]...); err != nil {
		return fmt.Errorf("read the output from its temporary file: %w", err)
	}
	return cmp.Or(p.list.Add(r), err)
}

// commandExitCode returns the exit status of a task's command, or nil if the command did not exit
// by itself.
func commandExitCode(t *taskraftv1.Task) *int {
	if r := taskwait.RecordedOutput(t); r != nil && r.Signal == "" && t.GetState() != taskraftv1.TaskState_CANCELLED {
		return &r.ExitCode
	}
	return nil
}

// copyOutput writes the output of a command, or the result of a handler.
func (p *taskPrinter) copyOutput(ctx context.Context, t *taskraftv1.Task, stdout, stderr io.Writer) error {
	switch {
	case p.flags.Logs:
	case t.GetState() == taskraftv1.TaskState_CANCELLED: // its output may stop at an arbitrary point
		return nil
	case t.GetResultRestricted() && t.GetState() == taskraftv1.TaskState_SUCCEEDED:
		return taskwait.RestrictedResultError(t)
	case t.GetSpec().GetKind() != taskarg.ProgramKind:
		t, err := taskview.LoadResult(ctx, p.app, p.client, t)
		if exit.HasReason(err, reason.BlobGone) {
			return fmt.Errorf("%w: %w", client.ErrOutputIncomplete, err)
		} else if err == nil {
			_, err = stdout.Write(t.GetResult())
		}
		return err
	}
	err := p.client.CopyOutput(ctx, t, stdout, stderr)
	if errors.Is(err, client.ErrOutputIncomplete) && t.GetState() != taskraftv1.TaskState_SUCCEEDED && len(t.GetResult()) == 0 {
		// The command never started or was killed. Its missing output is not an error, because the
		// run's summary already reports the task as failed.
		return nil
	}
	return err
}

// streams returns the writers for a task's standard output and standard error.
func (p *taskPrinter) streams(t *taskraftv1.Task) [2]*lineWriter {
	var tag string
	if p.flags.Tag {
		tag = show.Clean(cmp.Or(t.GetSpec().GetLabels()[InputLabel], taskview.FormatID(t))) + "\t"
	}
	out, errOut := taskwait.ProgramStreams(p.app)
	return [2]*lineWriter{{to: out, tag: tag}, {to: errOut, tag: tag}}
}

func (p *taskPrinter) warnOfRestart(id uint64) {
	p.app.Warn("input %d has started again, so its output begins again", p.feed.currentParts().taskNumber(id))
}

// printRemaining prints the part of a task's output that live output has not shown, each stream to
// the CLI's corresponding stream.
func (p *taskPrinter) printRemaining(ctx context.Context, t *taskraftv1.Task, printed printedOutput) error {
	if printed.fence != taskwait.LastFence(t) && printed.bytesByStream != [2]int{} {
		p.warnOfRestart(t.GetId())
		printed = printedOutput{}
	}
	streams := p.streams(t)
	stdout, stderr := streams[0], streams[1]
	err := p.copyOutput(ctx, t, &skipWriter{stdout, printed.bytesByStream[0]}, &skipWriter{stderr, printed.bytesByStream[1]})
	if p.flags.Logs && errors.Is(err, client.ErrOutputIncomplete) && probablyHadNoOutput(ctx, p.app, p.client, t) {
		err = nil
	}
	// End an incomplete line, which the progress bar or the next --tag prefix would garble. The
	// exception is a command's untagged standard output to a file or pipe, which must keep its
	// exact bytes.
	if p.flags.Tag || app.IsTerminal(p.app.Out) || t.GetSpec().GetKind() != taskarg.ProgramKind {
		err = cmp.Or(stdout.endLine(), err)
	}
	return cmp.Or(stderr.endLine(), err)
}

// saveResults writes a task's files in the --results directory. It writes "status" last, so a
// directory with that file is complete.
func (p *taskPrinter) saveResults(ctx context.Context, t *taskraftv1.Task) error {
	dir := filepath.Join(p.flags.Results, strconv.FormatUint(p.feed.currentParts().taskNumber(t.GetId()), 10))
	if err := os.MkdirAll(dir, 0o777); err != nil {
		return err
	}
	_ = os.Remove(filepath.Join(dir, "status")) // an earlier run may have left one
	stdout, err := os.Create(filepath.Join(dir, "stdout"))
	if err != nil {
		return err
	}
	stderr, err := os.Create(filepath.Join(dir, "stderr"))
	if err != nil {
		return errors.Join(err, stdout.Close())
	}
	copyErr := p.copyOutput(ctx, t, stdout, stderr)
	inputErr := os.WriteFile(filepath.Join(dir, "input"), []byte(p.loadInput(ctx, t)+"\n"), 0o666)
	if err := cmp.Or(errors.Join(stdout.Close(), stderr.Close(), inputErr), copyErr); err != nil {
		return err
	}
	status := t.GetState().String()
	if code := commandExitCode(t); code != nil {
		status = strconv.Itoa(*code)
	}
	return os.WriteFile(filepath.Join(dir, "status"), fmt.Appendln(nil, status), 0o666)
}

// lineWriter prefixes each line with a tag, which may be empty.
type lineWriter struct {
	to      io.Writer
	tag     string
	midLine bool // the last write did not end with a newline
}

func (w *lineWriter) Write(data []byte) (int, error) {
	if len(data) == 0 {
		return 0, nil
	}
	tagged := data
	if w.tag != "" {
		tagged = nil
		for line := range bytes.Lines(data) {
			if !w.midLine {
				tagged = append(tagged, w.tag...)
			}
			tagged, w.midLine = append(tagged, line...), false
		}
	}
	w.midLine = data[len(data)-1] != '\n'
	if _, err := w.to.Write(tagged); err != nil {
		return 0, err
	}
	return len(data), nil
}

func (w *lineWriter) endLine() error {
	if !w.midLine {
		return nil
	}
	_, err := w.Write([]byte("\n"))
	return err
}

// probablyHadNoOutput reports whether no output is recorded for a task that a handler has run. The
// output could have been lost, but most handlers write none. The result is false if the task's spec
// sets CompleteOutput, because lost output can then be told from empty output without guessing.
func probablyHadNoOutput(ctx context.Context, a *app.App, c *client.Client, t *taskraftv1.Task) bool {
	if t == nil || t.GetSpec().GetKind() == taskarg.ProgramKind || t.GetSpec().GetCompleteOutput() {
		return false
	}
	last, err := taskwait.LastAttemptOutput(ctx, a, c, t)
	return err == nil && last.GetSize() == 0
}
