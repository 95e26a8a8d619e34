package dashboard

import (
	"bytes"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/taskraft/taskraft/web/problem"
)

const (
	outputPage    = 1 << 20  // bytes
	outputScanned = 64 << 20 // bytes of an attempt in which a line is looked for
	linesBefore   = 5        // that are shown before it
)

// attemptOutput serves an attempt's output as a file, or leads to the first line that contains a text.
func (h *Handler) attemptOutput(w http.ResponseWriter, r *http.Request) {
	t, err := h.taskNow(r.Context(), taskID(r))
	fence, _ := strconv.ParseUint(r.PathValue("fence"), 10, 64)
	switch part := r.PathValue("part"); {
	case err != nil:
	case fence != 0 && part == "find":
		text := r.URL.Query().Get("q")
		more := "&mark=" + url.QueryEscape(text)
		if offset, found := h.outputOf(r, t).locate(fence, text); found {
			more += fmt.Sprint("&offset=", offset)
		}
		show(w, r, "/"+outputLink(t.GetId(), fence, more))
	case fence != 0 && (part == "output" || part == "stdout" || part == "stderr"):
		err = h.outputOf(r, t).download(w, fence, part)
	default:
		h.fail(w, r, http.StatusNotFound, noSuchOutput)
	}
	if err != nil {
		p := problem.FromError(err)
		h.fail(w, r, p.Status, p.Detail)
	}
}

// download writes one stream or both, with a notice for each gap. It returns an error only before the first byte.
func (o *outputReader) download(w http.ResponseWriter, fence uint64, part string) error {
	list, err := o.page(fence, 0, 1, "")
	if err != nil {
		return err
	}
	if len(list.GetAttempts()) == 0 {
		o.h.fail(w, o.r, http.StatusNotFound, noSuchOutput)
		return nil
	}
	attempt := list.GetAttempts()[0]
	asAttachment(w, fmt.Sprintf("task-%d-attempt-%d-%s", o.id, attempt.GetAttempt(), part))
	var at uint64
	skipTo := func(offset uint64) {
		if offset > at {
			fmt.Fprintf(w, "\n%s\n", missingText(offset-at))
		}
	}
	for c, err := range o.chunks(fence, 0, outputPage) {
		if err != nil {
			panic(http.ErrAbortHandler) // so that the browser reports a failed download
		}
		skipTo(c.GetOffset())
		if at = endOf(c); part == "output" || isStderr(c) == (part == "stderr") {
			_, _ = w.Write(c.GetData()) // if the browser is gone, the next read fails
		}
	}
	skipTo(attempt.GetSize())
	return nil
}

// locate returns the offset of a line shortly before the first one that contains a text, in any case.
func (o *outputReader) locate(fence uint64, text string) (offset uint64, found bool) {
	const overlap = 2 << 10 // more than a text that is searched for
	wanted := bytes.ToLower([]byte(text))
	var window []byte // begins at offset
	scanned := 0
	for c, err := range o.chunks(fence, 0, outputPage) {
		if err != nil || scanned > outputScanned {
			break
		}
		if c.GetOffset() != offset+uint64(len(window)) {
			window = nil
		}
		window = append(window[max(len(window)-overlap, 0):], c.GetData()...)
		offset, scanned = endOf(c)-uint64(len(window)), scanned+len(window)
		at := min(bytes.Index(bytes.ToLower(window), wanted), len(window)) // a letter may be longer in lower case
		if at < 0 {
			continue
		}
		lines := bytes.SplitAfter(window[max(at-overlap/2, 0):at], []byte("\n"))
		for _, line := range lines[max(len(lines)-linesBefore-1, 0):] {
			at -= len(line)
		}
		return offset + uint64(at), true
	}
	return 0, false
}
