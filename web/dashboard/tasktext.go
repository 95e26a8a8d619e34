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
	maxTextBytes  = 64 << 10 // bytes of one text; its address has all of it
	unfoldedLines = 12       // of a long one that stand open
	unfoldedBytes = 1500
)

// textBlock is something that users or their programs wrote.
type textBlock struct {
	Title, Note string
	Part, To    string // its name in an address, and the whole address
	Open        string // what stands open
	Folded      string // the rest of a long one
	Lines, Size int
	FromEnd     bool // the end stands open: that is where a program says why it failed
	Cut         bool // there is more than is shown
	Blob        bool // it is a large value, of which at most the beginning is shown
	Sealed      bool // it is encrypted
	Binary      bool // it is no text

	PreviewTo string                 // the address of a page that shows the beginning of this large value
	Asked     bool                   // this is that page
	At        *timestamppb.Timestamp // when a value was published
}

// newValueBlock is newTextBlock for a payload or a result.
func newValueBlock(title, part string, data []byte, contentType string) *textBlock {
	if isSealed(contentType) {
		return &textBlock{Title: title, Part: part, Size: len(data), Sealed: true}
	}
	x := newTextBlock(title, part, data, false)
	x.Note = revealInvisible(contentType)
	return x
}

// isSealed ignores the parameters that the SDKs add to the type of a step's result.
func isSealed(contentType string) bool { return strings.HasPrefix(contentType, fsm.SealedType) }

// newTextBlock prepares a text for people.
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
	shown = revealInvisible(strings.TrimRight(shown, "\n"))
	x.Lines = strings.Count(shown, "\n") + 1
	at := foldOffset(shown, fromEnd)
	if x.Open, x.Folded = shown[:at], shown[at:]; fromEnd {
		x.Open, x.Folded = x.Folded, x.Open
	}
	return x
}

// Wide reports whether a text needs the whole width of a page.
func (x *textBlock) Wide() bool {
	return x.Folded != "" || x.Lines > unfoldedLines || len(x.Open) > unfoldedBytes/3
}

// foldOffset is where a text is folded: behind its first lines, or before its last ones.
func foldOffset(s string, fromEnd bool) int {
	noFold := len(s)
	if fromEnd {
		noFold = 0
	}
	if len(s) <= 2*unfoldedBytes && strings.Count(s, "\n") < 2*unfoldedLines {
		return noFold
	}
	at := noFold
	if fromEnd {
		at = len(s)
		for n := 0; n < unfoldedLines && at > 0 && len(s)-at < unfoldedBytes; n++ {
			at = strings.LastIndexByte(s[:at-1], '\n') + 1
		}
		at = max(at, len(s)-2*unfoldedBytes)
	} else {
		at = 0
		for n := 0; n < unfoldedLines && at < unfoldedBytes; n++ {
			i := strings.IndexByte(s[at:], '\n')
			if i < 0 {
				at = len(s)
				break
			}
			at += i + 1
		}
		at = min(at, 2*unfoldedBytes)
	}
	for at > 0 && at < len(s) && !utf8.RuneStart(s[at]) {
		at--
	}
	return at
}

// textOrHex shows bytes that are no text in hexadecimal.
func textOrHex(b []byte) string {
	if s, ok := decodeText(b); ok {
		return s
	}
	return hex.Dump(b[:min(len(b), 4096)])
}

// decodeText returns bytes as text, and false if they are none.
func decodeText(b []byte) (string, bool) {
	for n := 0; n < utf8.UTFMax && len(b) > n; n++ { // a cut may have split a character at either end
		for m := 0; m < utf8.UTFMax && len(b)-m > n; m++ {
			if s := b[n : len(b)-m]; utf8.Valid(s) && bytes.IndexByte(s, 0) < 0 {
				return string(s), true
			}
		}
	}
	return "", false
}

// taskTextBlocks are the texts of a task, what people look for first. stored leaves out the output in a
// program's result.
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
		x.Note = fmt.Sprintf("from %s, fence %d: %s", revealInvisible(s.GetWorkerId()), s.GetFence(), strings.ToLower(strings.ReplaceAll(s.GetOutcome(), "_", " ")))
		out = append(out, x)
	}
	if payload := t.GetSpec().GetPayload(); len(payload) > 0 {
		out = append(out, newValueBlock("Payload", "payload", payload, t.GetSpec().GetContentType()))
	}
	return append(out, blobBlocks(t)...)
}
