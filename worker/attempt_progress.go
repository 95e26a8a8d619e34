package worker

import (
	"context"
	"io"
	"math"
	"strings"
	"unicode"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxProgressMessageBytes is the masters' limit for a progress message. Longer messages are
// truncated.
const maxProgressMessageBytes = 256

// Progress reports a handler's progress as a fraction from 0 to 1, with a message. ctx must be the
// handler's context or derived from it. Outside a handler, Progress does nothing.
//
// You can call it as often as you like, because only the latest value is sent, at most ten times a
// second. The leader keeps the value in memory while the attempt runs, and the worker resends it
// after a failover.
//
// Progress never fails a task, so the error is always nil. A fraction outside the range is clamped, and NaN is
// replaced by 0 with one warning.
func Progress(ctx context.Context, fraction float64, message string) error {
	if math.IsNaN(fraction) {
		warnAboutNaN(ctx)
		fraction = 0
	}
	reportProgress(ctx, &taskraftv1.Progress{Fraction: min(max(fraction, 0), 1), Message: message})
	return nil
}

// ProgressOf is like [Progress], for countable work: done items out of total. If done exceeds
// total, as when an import finds more rows than it has counted, total is raised to done.
func ProgressOf(ctx context.Context, done, total uint64, message string) error {
	p := &taskraftv1.Progress{Done: done, Total: max(total, done), Message: message}
	if p.Total > 0 {
		p.Fraction = float64(done) / float64(p.Total)
	}
	reportProgress(ctx, p)
	return nil
}

func warnAboutNaN(ctx context.Context) {
	if a := attemptFrom(ctx); a != nil {
		t := recorderFrom(ctx).w.table
		t.progressWarning.Do(func() {
			t.log.Warn("progress is NaN, and is reported as 0", "worker", t.worker, "task", a.task.ID, "kind", a.task.Kind)
		})
	}
}

func reportProgress(ctx context.Context, p *taskraftv1.Progress) {
	if a := attemptFrom(ctx); a != nil {
		p.Message = truncateUTF8(strings.Map(replaceControl, p.Message), maxProgressMessageBytes)
		a.output().setProgress(p)
	}
}

// replaceControl maps control characters, including line breaks, to spaces, because the masters
// reject them.
func replaceControl(r rune) rune {
	if unicode.IsControl(r) {
		return ' '
	}
	return r
}

// Channel identifies an output stream.
type Channel int32

// The output streams.
const (
	Stdout = Channel(taskraftv1.OutputStream_STDOUT)
	Stderr = Channel(taskraftv1.OutputStream_STDERR)
)

// Output returns a writer for a handler's output, which `taskraft task logs` shows during and after
// the attempt. ctx must be the handler's context or derived from it. Outside a handler, the output
// is discarded. Any channel other than Stderr means Stdout.
//
// Writes never fail. If the task requires complete output, a write blocks until the masters have
// caught up or the attempt is cancelled, and the result is reported only after a majority of the
// masters has stored the output.
//
// For other tasks, writes never block. Output that cannot be sent in time is dropped, except for
// its last 64 KiB, and readers see how many bytes are missing.
func Output(ctx context.Context, c Channel) io.Writer {
	a := attemptFrom(ctx)
	if a == nil {
		return io.Discard
	}
	if c != Stderr {
		c = Stdout
	}
	return outputWriter{a.output(), keptHandlerFrom(ctx), taskraftv1.OutputStream(c)}
}

// outputWriter is the writer that Output returns. If the handler stays alive across several
// attempts, each write goes to the output of the latest attempt.
type outputWriter struct {
	out    *attemptOutput
	kept   *keptHandler
	stream taskraftv1.OutputStream
}

func (w outputWriter) Write(p []byte) (int, error) {
	if w.kept != nil {
		w.out = w.kept.attempt.Load().output()
	}
	w.out.write(w.stream, p)
	return len(p), nil
}
