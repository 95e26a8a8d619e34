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
	textShown = 64 << 10 // bytes of one text; its address has all of it
	headLines = 12       // of a long one that stand open
	headBytes = 1500
)

// text is something that users or their programs wrote.
type text struct {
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

// valueText is newText for a payload or a result.
func valueText(title, part string, data []byte, contentType string) *text {
	if isSealed(contentType) {
		return &text{Title: title, Part: part, Size: len(data), Sealed: true}
	}
	x := newText(title, part, data, false)
	x.Note = visible(contentType)
	return x
}

// isSealed ignores the parameters that the SDKs add to the type of a step's result.
func isSealed(contentType string) bool { return strings.HasPrefix(contentType, fsm.SealedType) }

// newText prepares a text for people.
func newText(title, part string, data []byte, fromEnd bool) *text {
	x := &text{Title: title, Part: part, Size: len(data), FromEnd: fromEnd, Cut: len(data) > textShown}
	_, isText := textIn(data[:min(len(data), textShown)])
	x.Binary = !fromEnd && len(data) > 0 && !isText
	var shown string
	switch {
	case fromEnd:
		data = printed(data)
		shown = asText(data[max(len(data)-textShown, 0):])
	case x.Cut:
		shown = asText(data[:textShown])
	default:
		shown = readable(data)
	}
	shown = visible(strings.TrimRight(shown, "\n"))
	x.Lines = strings.Count(shown, "\n") + 1
	at := foldAt(shown, fromEnd)
	if x.Open, x.Folded = shown[:at], shown[at:]; fromEnd {
		x.Open, x.Folded = x.Folded, x.Open
	}
	return x
}

// Wide reports whether a text needs the whole width of a page.
func (x *text) Wide() bool {
	return x.Folded != "" || x.Lines > headLines || len(x.Open) > headBytes/3
}

// foldAt is where a text is folded: behind its first lines, or before its last ones.
func foldAt(s string, fromEnd bool) int {
	whole := len(s)
	if fromEnd {
		whole = 0
	}
	if len(s) <= 2*headBytes && strings.Count(s, "\n") < 2*headLines {
		return whole
	}
	at := whole
	if fromEnd {
		at = len(s)
		for n := 0; n < headLines && at > 0 && len(s)-at < headBytes; n++ {
			at = strings.LastIndexByte(s[:at-1], '\n') + 1
		}
		at = max(at, len(s)-2*headBytes)
	} else {
		at = 0
		for n := 0; n < headLines && at < headBytes; n++ {
			i := strings.IndexByte(s[at:], '\n')
			if i < 0 {
				at = len(s)
				break
			}
			at += i + 1
		}
		at = min(at, 2*headBytes)
	}
	for at > 0 && at < len(s) && !utf8.RuneStart(s[at]) {
		at--
	}
	return at
}

// asText shows bytes that are no text in hexadecimal.
func asText(b []byte) string {
	if s, ok := textIn(b); ok {
		return s
	}
	return hex.Dump(b[:min(len(b), 4096)])
}

// textIn returns bytes as text, and false if they are none.
func textIn(b []byte) (string, bool) {
	for n := 0; n < utf8.UTFMax && len(b) > n; n++ { // a cut may have split a character at either end
		for m := 0; m < utf8.UTFMax && len(b)-m > n; m++ {
			if s := b[n : len(b)-m]; utf8.Valid(s) && bytes.IndexByte(s, 0) < 0 {
				return string(s), true
			}
		}
	}
	return "", false
}

// textsOf are the texts of a task, what people look for first. stored leaves out the output in a
// program's result.
func textsOf(t *taskraftv1.Task, output []byte, stored bool) []*text {
	var out []*text
	p := programOf(t, t.GetResult())
	switch {
	case t.GetFinishTime() == nil && len(output) > 0:
		out = append(out, newText("Output so far", "output", output, true))
	case p == nil && len(output) > 0:
		out = append(out, newText("Output", "output", output, true))
	}
	switch {
	case p != nil && stored:
	case p != nil:
		out = append(out, p.texts()...)
	case len(t.GetResult()) > 0:
		out = append(out, valueText("Result", "result", t.GetResult(), t.GetResultContentType()))
	}
	for i, s := range t.GetSuperseded() {
		x := newText("Late result", fmt.Sprintf("late-%d", i), s.GetResult(), false)
		p := programOf(t, s.GetResult())
		if p != nil && len(p.out())+len(p.err()) == 0 {
			continue
		}
		if p != nil {
			x = newText("Late output", x.Part, slices.Concat(p.out(), p.err()), true)
		}
		x.Note = fmt.Sprintf("from %s, fence %d: %s", visible(s.GetWorkerId()), s.GetFence(), strings.ToLower(strings.ReplaceAll(s.GetOutcome(), "_", " ")))
		out = append(out, x)
	}
	if payload := t.GetSpec().GetPayload(); len(payload) > 0 {
		out = append(out, valueText("Payload", "payload", payload, t.GetSpec().GetContentType()))
	}
	return append(out, blobTexts(t)...)
}
