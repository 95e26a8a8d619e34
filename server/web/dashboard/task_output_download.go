package dashboard

import (
	"bytes"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/taskraft/taskraft/server/web/problem"
)

const (
	outputPageBytes    = 1 << 20  // the size of one read
	maxOutputScanBytes = 64 << 20 // how much of an attempt's output locate searches
	contextLines       = 5        // lines shown before a match
)

// serveAttemptOutput serves an attempt's output as a file, or redirects to the first line that
// contains a text.
func (h *Handler) serveAttemptOutput(w http.ResponseWriter, r *http.Request) {
	t, err := h.getTask(r.Context(), pathTaskID(r))
	fence, _ := strconv.ParseUint(r.PathValue("fence"), 10, 64)
	switch part := r.PathValue("part"); {
	case err != nil:
	case fence != 0 && part == "find":
		text := r.URL.Query().Get("q")
		params := "&mark=" + url.QueryEscape(text)
		if offset, found := h.newOutputReader(r, t).locate(fence, text); found {
			params += fmt.Sprint("&offset=", offset)
		}
		redirect(w, r, "/"+outputCardURL(t.GetId(), fence, params))
	case fence != 0 && (part == "output" || part == "stdout" || part == "stderr"):
		err = h.newOutputReader(r, t).download(w, fence, part)
	default:
		h.showError(w, r, http.StatusNotFound, noSuchOutputText)
	}
	if err != nil {
		p := problem.FromError(err)
		h.showError(w, r, p.Status, p.Detail)
	}
}

// download writes an attempt's output as a file. part is "stdout", "stderr", or "output" for both.
// Where output is missing, the file has a notice. An error is returned only before the first byte
// is written, and a later one aborts the response.
func (o *outputReader) download(w http.ResponseWriter, fence uint64, part string) error {
	list, err := o.readPage(fence, 0, 1, "")
	if err != nil {
		return err
	}
	if len(list.GetAttempts()) == 0 {
		o.h.showError(w, o.r, http.StatusNotFound, noSuchOutputText)
		return nil
	}
	attempt := list.GetAttempts()[0]
	setAttachmentHeaders(w, fmt.Sprintf("task-%d-attempt-%d-%s", o.id, attempt.GetAttempt(), part))
	var at uint64
	skipTo := func(offset uint64) {
		if offset > at {
			fmt.Fprintf(w, "\n%s\n", gapNotice(offset-at))
		}
	}
	for c, err := range o.chunks(fence, 0, outputPageBytes) {
		if err != nil {
			panic(http.ErrAbortHandler) // so that the browser reports a failed download
		}
		skipTo(c.GetOffset())
		at = chunkEnd(c)
		if part == "output" || isStderr(c) == (part == "stderr") {
			_, _ = w.Write(c.GetData()) // if the browser has disconnected, the next read fails
		}
	}
	skipTo(attempt.GetSize())
	return nil
}

// locate finds the first occurrence of text in an attempt's output, ignoring case. It returns the
// offset of a line shortly before the match.
func (o *outputReader) locate(fence uint64, text string) (offset uint64, found bool) {
	const overlap = 2 << 10 // longer than a search text, so that a match can span chunks
	wanted := bytes.ToLower([]byte(text))
	var window []byte // the output being searched, which starts at byte offset
	scanned := 0
	for c, err := range o.chunks(fence, 0, outputPageBytes) {
		if err != nil || scanned > maxOutputScanBytes {
			break
		}
		if c.GetOffset() != offset+uint64(len(window)) {
			window = nil
		}
		window = append(window[max(len(window)-overlap, 0):], c.GetData()...)
		offset, scanned = chunkEnd(c)-uint64(len(window)), scanned+len(window)
		// clamp the offset, because a letter may be longer in lower case
		at := min(bytes.Index(bytes.ToLower(window), wanted), len(window))
		if at < 0 {
			continue
		}
		lines := bytes.SplitAfter(window[max(at-overlap/2, 0):at], []byte("\n"))
		for _, line := range lines[max(len(lines)-contextLines-1, 0):] {
			at -= len(line)
		}
		return offset + uint64(at), true
	}
	return 0, false
}
