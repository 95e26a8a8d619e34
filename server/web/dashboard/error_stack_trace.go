package dashboard

import (
	"context"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/fsm/traceback"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/server/web/timeseries"
)

// stackTrace is an error prepared for display: its first line, and the remaining lines in blocks.
type stackTrace struct {
	Headline string
	To       string // the URL of the error's page; "" if it has none
	Blocks   []traceBlock
}

// traceBlock is a run of consecutive lines of a stack trace that are all of one category: message
// text, application frames or library frames.
type traceBlock struct {
	// Sort is the block's category: "message" for text, "own" for application frames, or "library".
	Sort   string
	Text   string
	Frames int
}

// traceLine is a line of a block, with its line break.
type traceLine struct {
	Text string
	// Carets is set if the line has only ^ and ~ marks that underline the previous line. The marks
	// are useless if that line wraps on the screen.
	Carets bool
}

// Lines splits the block into lines.
func (b traceBlock) Lines() (out []traceLine) {
	for line := range strings.Lines(b.Text) {
		out = append(out, traceLine{line, b.Sort != "message" && strings.Trim(line, " ^~\n") == ""})
	}
	return out
}

func (h *Handler) taskStackTrace(ctx context.Context, t *taskraftv1.Task) *stackTrace {
	trace := parseStackTrace(failureText(t))
	title := traceback.Title(t.GetError())
	if trace == nil {
		return nil
	}
	grouped := t.GetState() == taskraftv1.TaskState_DEAD && !t.GetArchived()
	if grouped || slices.ContainsFunc(h.countedErrors(ctx), func(e timeseries.Error) bool {
		return e.ErrorKey == timeseries.ErrorKey{Queue: t.GetSpec().GetQueue(), Kind: t.GetSpec().GetKind(), Title: title}
	}) {
		trace.To = newCauseID(t.GetSpec().GetKind(), title).To()
	}
	// If a workflow failed because of a step or a child task, link to the page of that underlying
	// error.
	if grouped && len(t.GetSteps()) > 0 {
		for _, g := range h.deadGroups(ctx) {
			if groupID(g.DeadGroup) == t.GetErrorGroup() {
				trace.To = g.cause().To()
			}
		}
	}
	return trace
}

// parseStackTrace splits an error into blocks, and returns nil for an empty error. Library frames
// are collapsed only if there is also an application frame.
func parseStackTrace(text string) *stackTrace {
	text = strings.TrimSpace(text)
	if text == "" {
		return nil
	}
	t := &stackTrace{Headline: traceback.Headline(text)}
	_, rest, _ := strings.Cut(text, "\n")
	parts := traceback.Parse(strings.TrimLeft(rest, "\r\n"))
	hasOwnFrame := false
	for _, p := range parts {
		hasOwnFrame = hasOwnFrame || (p.Language != 0 && !p.Library)
	}
	for _, p := range parts {
		sort := "own"
		switch {
		case p.Language == 0:
			sort = "message"
		case p.Library && hasOwnFrame:
			sort = "library"
		}
		if n := len(t.Blocks); n == 0 || t.Blocks[n-1].Sort != sort {
			t.Blocks = append(t.Blocks, traceBlock{Sort: sort})
		}
		b := &t.Blocks[len(t.Blocks)-1]
		b.Text, b.Frames = b.Text+p.Text, b.Frames+1
	}
	return t
}
