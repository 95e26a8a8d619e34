package dashboard

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// maxTextBytes is how much of a payload, result or output a page shows. The download has all of
	// it.
	maxTextBytes = 64 << 10
	maxHexBytes  = 4 << 10 // the same for binary data
	// A long text is collapsed to about this many lines or bytes, until the user expands it.
	initiallyVisibleLines = 12
	initiallyVisibleBytes = 1500
)

// textBlock is a payload, result or output, prepared for display.
type textBlock struct {
	Title, Note string
	// To is the URL that downloads the text. Part is the last element of that URL, such as
	// "payload".
	Part, To    string
	Open        string // the part of the text that is visible without expanding it
	Folded      string // the collapsed rest of a long text
	Lines, Size int
	FromEnd     bool // show the end first, where a command reports why it failed
	Cut         bool // the text is truncated
	Blob        bool // the value is stored as a blob, so at most a preview is shown
	Sealed      bool // the value is encrypted
	Binary      bool // the value is not text

	// PreviewTo is a URL that reloads the page with a preview of this blob. It is set if the
	// preview was not loaded.
	PreviewTo string
	Asked     bool                   // the page's URL asks for the preview of this blob
	At        *timestamppb.Timestamp // when a value was published
}

// newValueBlock is like newTextBlock, for a payload or a result. It shows no contents for an
// encrypted value.
func newValueBlock(title, part string, data []byte, contentType string) *textBlock {
	if isSealed(contentType) {
		return &textBlock{Title: title, Part: part, Size: len(data), Sealed: true}
	}
	x := newTextBlock(title, part, data, false)
	x.Note = revealInvisible(contentType)
	return x
}

// isSealed reports whether a content type marks an encrypted value. It ignores the parameters that
// the SDKs append to the type of a step's result.
func isSealed(contentType string) bool { return strings.HasPrefix(contentType, fsm.SealedType) }

// newTextBlock prepares data for display. If fromEnd is set, it treats data as terminal output and
// shows the end.
func newTextBlock(title, part string, data []byte, fromEnd bool) *textBlock {
	x := &textBlock{Title: title, Part: part, Size: len(data), FromEnd: fromEnd, Cut: len(data) > maxTextBytes}
	_, isText := decodeText(data[:min(len(data), maxTextBytes)])
	x.Binary = !fromEnd && len(data) > 0 && !isText
	var shown string
	switch {
	case fromEnd:
		data = renderTerminalOutput(data)
		shown = textOrHex(data[max(len(data)-maxTextBytes, 0):])
	case x.Cut:
		shown = textOrHex(data[:maxTextBytes])
	default:
		shown = prettyPayload(data)
	}
	x.Cut = x.Cut || (!isText && len(data) > maxHexBytes)
	shown = revealInvisible(strings.TrimRight(shown, "\n"))
	x.Lines = strings.Count(shown, "\n") + 1
	at := foldOffset(shown, fromEnd)
	x.Open, x.Folded = shown[:at], shown[at:]
	if fromEnd {
		x.Open, x.Folded = x.Folded, x.Open
	}
	return x
}

// Wide reports whether a text needs the full width of a page.
func (x *textBlock) Wide() bool {
	return x.Folded != "" || x.Lines > initiallyVisibleLines || len(x.Open) > initiallyVisibleBytes/3
}

// foldOffset returns the offset that splits a long text into a visible and a collapsed part. The
// first lines are visible, or the last lines if fromEnd is set. For a short text, the collapsed
// part is empty.
func foldOffset(s string, fromEnd bool) int {
	noFold := len(s)
	if fromEnd {
		noFold = 0
	}
	if len(s) <= 2*initiallyVisibleBytes && strings.Count(s, "\n") < 2*initiallyVisibleLines {
		return noFold
	}
	at := noFold
	if fromEnd {
		at = len(s)
		for n := 0; n < initiallyVisibleLines && at > 0 && len(s)-at < initiallyVisibleBytes; n++ {
			at = strings.LastIndexByte(s[:at-1], '\n') + 1
		}
		at = max(at, len(s)-2*initiallyVisibleBytes)
	} else {
		at = 0
		for n := 0; n < initiallyVisibleLines && at < initiallyVisibleBytes; n++ {
			i := strings.IndexByte(s[at:], '\n')
			if i < 0 {
				at = len(s)
				break
			}
			at += i + 1
		}
		at = min(at, 2*initiallyVisibleBytes)
	}
	for at > 0 && at < len(s) && !utf8.RuneStart(s[at]) {
		at--
	}
	return at
}

// textOrHex returns b as a string if it is text, and otherwise a hex dump of its first 4 KiB.
func textOrHex(b []byte) string {
	if s, ok := decodeText(b); ok {
		return s
	}
	return hex.Dump(b[:min(len(b), maxHexBytes)])
}

// decodeText returns b as a string, and whether it is text: valid UTF-8 without NUL bytes.
func decodeText(b []byte) (string, bool) {
	for n := 0; n < utf8.UTFMax && len(b) > n; n++ { // truncation may have split a character at either end
		for m := 0; m < utf8.UTFMax && len(b)-m > n; m++ {
			if s := b[n : len(b)-m]; utf8.Valid(s) && bytes.IndexByte(s, 0) < 0 {
				return string(s), true
			}
		}
	}
	return "", false
}

// taskTextBlocks returns the text blocks of a task, the most important first. If outputStored is
// set, it omits the output in a command's result, which the output cards already show.
func taskTextBlocks(t *taskraftv1.Task, output []byte, outputStored bool) []*textBlock {
	var out []*textBlock
	p := parseCommandResult(t, t.GetResult())
	switch {
	case t.GetFinishTime() == nil && len(output) > 0:
		out = append(out, newTextBlock("Output so far", "output", output, true))
	case p == nil && len(output) > 0:
		out = append(out, newTextBlock("Output", "output", output, true))
	}
	switch {
	case p != nil && outputStored:
	case p != nil:
		out = append(out, p.textBlocks()...)
	case len(t.GetResult()) > 0:
		out = append(out, newValueBlock("Result", "result", t.GetResult(), t.GetResultContentType()))
	}
	for i, s := range t.GetSuperseded() {
		x := newTextBlock("Late result", fmt.Sprintf("late-%d", i), s.GetResult(), false)
		p := parseCommandResult(t, s.GetResult())
		if p != nil && len(p.stdout())+len(p.stderr()) == 0 {
			continue
		}
		if p != nil {
			x = newTextBlock("Late output", x.Part, slices.Concat(p.stdout(), p.stderr()), true)
		}
		x.Note = fmt.Sprintf("from %s, rejected: %s", revealInvisible(s.GetWorkerId()), rejectionLabel(s.GetOutcome()))
		out = append(out, x)
	}
	if payload := t.GetSpec().GetPayload(); len(payload) > 0 {
		out = append(out, newValueBlock("Payload", "payload", payload, t.GetSpec().GetContentType()))
	}
	return append(out, blobBlocks(t)...)
}
