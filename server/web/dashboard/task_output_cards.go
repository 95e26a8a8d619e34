package dashboard

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/internal/explain/timeline"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/server/web/problem"
)

const (
	// maxOutputCards is the number of attempts whose output one page shows. The timeline links to
	// the output of all attempts.
	maxOutputCards  = 5
	outputCardBytes = 32 << 10 // the output that one card shows
)

// outputCards is the output section of a task's page, with one card for each attempt.
type outputCards struct {
	Cards []*outputCard     // newest first
	Links map[uint64]string // the URL for each attempt with output, by fencing token
	Older string            // the URL of the older attempts that have no card
	Fault string
}

// outputCard shows a part of one attempt's output. That is the end of the output, unless the URL
// selects an offset.
type outputCard struct {
	*taskraftv1.AttemptOutput
	Title, Outcome, Worker, Note string
	Folded, Open                 []styledText
	Stderr                       bool   // some of the lines are standard error
	Download                     string // a URL prefix; append "output", "stdout" or "stderr"
	First, Earlier, Later, Last  string // the URLs of other parts of the output
}

// styledText is a run of output with one style. Class has CSS classes: "err" for standard error,
// "gap" for a notice of missing output, and "hit" for a search match.
type styledText struct{ Class, Text string }

// outputCardURL returns the URL of an attempt's card. params is appended to its query.
func outputCardURL(id, fence uint64, params string) string {
	return fmt.Sprintf("ui/tasks/%d?fence=%d%s#output-%[2]d", id, fence, params)
}

// loadOutputCards reads the output of the newest attempts, or of the page of attempts that contains
// the one that the URL selects.
func (h *Handler) loadOutputCards(r *http.Request, t *taskraftv1.Task) (out outputCards) {
	if t.GetAttempts() == 0 && len(t.GetEnded()) == 0 {
		return out
	}
	reader, query := h.newOutputReader(r, t), r.URL.Query()
	selected, _ := strconv.ParseUint(query.Get("fence"), 10, 64) // an invalid value selects no attempt
	list, err := reader.readPage(0, 0, 1, "")
	attempts := slices.DeleteFunc(list.GetAttempts(), func(a *taskraftv1.AttemptOutput) bool { return a.GetSize() == 0 })
	slices.Reverse(attempts)
	selectedIndex := max(slices.IndexFunc(attempts, func(a *taskraftv1.AttemptOutput) bool { return a.GetFence() == selected }), 0)
	out.Links = make(map[uint64]string)
	for i, a := range attempts {
		link := outputCardURL(t.GetId(), a.GetFence(), "")
		out.Links[a.GetFence()] = link
		switch {
		case err != nil, i < selectedIndex-selectedIndex%maxOutputCards:
		case len(out.Cards) < maxOutputCards:
			from, parseErr := strconv.ParseUint(query.Get("offset"), 10, 64)
			atEnd := parseErr != nil || a.GetFence() != selected || from >= a.GetSize()
			if atEnd {
				from = a.GetSize() - min(a.GetSize(), outputCardBytes)
			}
			c := newOutputCard(t, a)
			if err = c.read(reader, from, query.Get("mark"), atEnd); err == nil {
				out.Cards = append(out.Cards, c)
			}
		case out.Older == "":
			out.Older = link
		}
	}
	if err != nil && problem.FromError(err).Status >= http.StatusInternalServerError {
		out.Fault = problem.FromError(err).Detail
	}
	return out
}

// hasCompleteLastAttempt reports whether the first card belongs to the task's last attempt, and
// that attempt's stored output is complete.
func (o outputCards) hasCompleteLastAttempt(t *taskraftv1.Task) bool {
	return len(o.Cards) > 0 && o.Cards[0].GetFence() == lastAttemptFence(t) && o.Cards[0].GetComplete()
}

func lastAttemptFence(t *taskraftv1.Task) uint64 {
	if ended := t.GetEnded(); t.GetAttempt() == nil && len(ended) > 0 {
		return ended[len(ended)-1].GetFence()
	}
	return t.GetAttempt().GetFence()
}

func newOutputCard(t *taskraftv1.Task, a *taskraftv1.AttemptOutput) *outputCard {
	c := &outputCard{AttemptOutput: a, Title: "Output of an earlier attempt", Download: fmt.Sprintf("ui/output/%d/%d/", t.GetId(), a.GetFence())}
	switch {
	case a.GetAttempt() == 0:
	// Say "run" for a workflow. It starts a new attempt after each wait, so a further attempt does
	// not imply a failure.
	case timeline.IsWorkflow(t):
		c.Title = fmt.Sprint("Output of run ", a.GetAttempt())
	default:
		c.Title = fmt.Sprint("Output of attempt ", a.GetAttempt())
	}
	for _, e := range t.GetEnded() {
		if e.GetFence() == a.GetFence() {
			c.Outcome = e.GetCause()
			c.Worker = e.GetWorkerId()
			c.Note = e.GetError()
		}
	}
	switch p := parseCommandResult(t, t.GetResult()); {
	case t.GetFinishTime() == nil && t.GetAttempt().GetFence() == a.GetFence():
		c.Outcome = "running"
		c.Worker = t.GetAttempt().GetWorkerId()
		c.Note = ""
	case p != nil && t.GetFinishTime() != nil && a.GetFence() == lastAttemptFence(t):
		c.Note = p.exitSummary()
	}
	return c
}

// read fills the card with the output from an offset. It highlights the lines that contain mark. If
// fold is set, it collapses all but the last lines of a long text.
func (c *outputCard) read(reader *outputReader, from uint64, mark string, fold bool) error {
	var lines []styledText
	var text []byte // contiguous bytes of one stream; buffered because chunks may split characters and lines
	position := from
	remaining := outputCardBytes
	stderr := false
	skipTo := func(offset uint64) {
		lines, text = appendLines(lines, text, stderr, mark), nil
		if offset > position {
			lines = append(lines, styledText{"gap", gapNotice(offset - position)})
			position = offset
		}
	}
	for chunk, err := range reader.chunks(c.GetFence(), from, outputCardBytes) {
		if err != nil {
			return err
		}
		if chunk.GetOffset() > position || isStderr(chunk) != stderr {
			skipTo(chunk.GetOffset())
		}
		data := chunk.GetData()[min(position, chunkEnd(chunk))-chunk.GetOffset():]
		data = data[:min(len(data), remaining)]
		text = append(text, data...)
		stderr = isStderr(chunk)
		position += uint64(len(data))
		c.Stderr = c.Stderr || (stderr && len(data) > 0)
		remaining -= len(data)
		if remaining == 0 {
			break
		}
	}
	skipTo(position)
	if remaining > 0 {
		skipTo(c.GetSize())
	}
	folded := 0
	if fold && len(lines) > 2*initiallyVisibleLines {
		folded = len(lines) - initiallyVisibleLines
	}
	c.Folded, c.Open = mergeStyledText(lines[:folded]), mergeStyledText(lines[folded:])
	link := func(offset uint64) string {
		return outputCardURL(reader.id, c.GetFence(), fmt.Sprint("&offset=", offset))
	}
	if from > 0 {
		c.First, c.Earlier = link(0), link(from-min(from, outputCardBytes))
	}
	if position < c.GetSize() {
		c.Later, c.Last = link(position), outputCardURL(reader.id, c.GetFence(), "")
	}
	return nil
}

func gapNotice(n uint64) string { return fmt.Sprintf("[%d bytes of output are missing here]", n) }

func appendLines(lines []styledText, text []byte, stderr bool, mark string) []styledText {
	mark = strings.ToLower(mark)
	for line := range bytes.Lines(renderTerminalOutput(text)) {
		run := styledText{Text: revealInvisible(strings.ToValidUTF8(string(line), "?"))}
		if stderr {
			run.Class = "err"
		}
		if mark != "" && strings.Contains(strings.ToLower(string(line)), mark) {
			run.Class += " hit"
		}
		lines = append(lines, run)
	}
	return lines
}

// mergeStyledText merges adjacent lines that have the same style.
func mergeStyledText(lines []styledText) (out []styledText) {
	var text strings.Builder
	for i, line := range lines {
		text.WriteString(line.Text)
		if i+1 == len(lines) || lines[i+1].Class != line.Class {
			out = append(out, styledText{line.Class, text.String()})
			text.Reset()
		}
	}
	return out
}
