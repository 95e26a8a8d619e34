package worker

import (
	"context"
	"fmt"
	"io"
	"math"
	"strings"
	"unicode"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxProgressText is the masters' limit in bytes; more is cut.
const maxProgressText = 256

// Progress reports a handler's progress as a fraction from 0 to 1, with a message. ctx must be the
// handler's context or derived from it. Outside a handler, Progress does nothing.
//
// You can call it as often as you like, because only the latest value is sent, at most ten times a
// second. The leader keeps the value in memory while the attempt runs, and the worker resends it
// after a failover. For an invalid fraction, such as 1.01 or NaN, Progress returns an error and
// reports nothing.
func Progress(ctx context.Context, fraction float64, message string) error {
	if math.IsNaN(fraction) || fraction < 0 || fraction > 1 {
		return fmt.Errorf("progress: got %v, want 0 to 1", fraction)
	}
	reportProgress(ctx, &taskraftv1.Progress{Fraction: fraction, Message: message})
	return nil
}

// ProgressOf is like [Progress], for countable work: done out of total.
func ProgressOf(ctx context.Context, done, total uint64, message string) error {
	if total == 0 || done > total {
		return fmt.Errorf("progress: got %d of %d, want a total and at most that", done, total)
	}
	reportProgress(ctx, &taskraftv1.Progress{Fraction: float64(done) / float64(total), Done: done, Total: total, Message: message})
	return nil
}

func reportProgress(ctx context.Context, p *taskraftv1.Progress) {
	if a := attemptOf(ctx); a != nil {
		p.Message = trim(strings.Map(printable, p.Message), maxProgressText)
		a.output().setProgress(p)
	}
}

// printable replaces control characters, line breaks among them: masters refuse
// them.
func printable(r rune) rune {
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

// Output returns a writer for a handler's output, which `taskraft task logs` shows during and after the
// attempt. ctx must be the handler's context or derived from it. Outside a handler, the output is
// discarded.
//
// Writes never fail. If the task asks for complete output, they block while the masters are behind, until the
// attempt is cancelled, and the result is reported once a majority of the masters has the output. For other
// tasks they never block: output that cannot be sent in time is dropped, except for its last 64 KiB, and
// readers see how many bytes are missing.
func Output(ctx context.Context, c Channel) io.Writer {
	a := attemptOf(ctx)
	if a == nil {
		return io.Discard
	}
	return channel{a.output(), keptOf(ctx), taskraftv1.OutputStream(c)}
}

type channel struct {
	out    *attemptOutput
	kept   *keptHandler
	stream taskraftv1.OutputStream
}

func (c channel) Write(p []byte) (int, error) {
	if c.kept != nil {
		c.out = c.kept.attempt.Load().output()
	}
	c.out.write(c.stream, p)
	return len(p), nil
}
