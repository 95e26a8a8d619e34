package runs

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"unicode/utf8"
)

// largeOutputWriter writes JSON that contains task output which is too large for memory. The JSON
// is encoded with a random marker in place of that output, and Write streams the output in place of
// the marker.
type largeOutputWriter struct {
	to      io.Writer
	enabled bool
	splices []splice // the markers that the next Write replaces
}

// splice pairs a marker, which is a random placeholder string in the JSON, with a function that
// writes the output to put in its place.
type splice struct {
	marker string
	write  func(io.Writer) error
}

var errNotText = errors.New("not UTF-8")

// fields returns the value to put into the JSON for a task's output: text, or base64 if the output
// is not UTF-8. If the output has spilled to a file, the value may be a placeholder instead. The
// next call of Write replaces that placeholder with the output.
func (w *largeOutputWriter) fields(output *Spool) (text, encoded string, err error) {
	if output.file == nil || !w.enabled {
		data, err := io.ReadAll(output.Reader())
		if utf8.Valid(data) {
			return string(data), "", err
		}
		return "", base64.StdEncoding.EncodeToString(data), err
	}
	marker := rand.Text()
	if err := forEachTextChunk(output.Reader(), func([]byte) error { return nil }); !errors.Is(err, errNotText) {
		w.splices = append(w.splices, splice{marker, func(to io.Writer) error { return copyEscaped(to, output.Reader()) }})
		return marker, "", err
	}
	w.splices = append(w.splices, splice{marker, func(to io.Writer) error { return copyBase64(to, output.Reader()) }})
	return "", marker, nil
}

func (w *largeOutputWriter) Write(data []byte) (int, error) {
	splices, rest := w.splices, data
	w.splices = nil
	slices.SortFunc(splices, func(a, b splice) int {
		return bytes.Index(data, []byte(a.marker)) - bytes.Index(data, []byte(b.marker))
	})
	for _, s := range splices {
		before, after, _ := bytes.Cut(rest, []byte(s.marker))
		if _, err := w.to.Write(before); err != nil {
			return 0, err
		}
		if err := s.write(w.to); err != nil {
			return 0, err
		}
		rest = after
	}
	n, err := w.to.Write(rest)
	return len(data) - len(rest) + n, err
}

func copyBase64(to io.Writer, from io.Reader) error {
	buffered := bufio.NewWriterSize(to, 64<<10)
	encoder := base64.NewEncoder(base64.StdEncoding, buffered)
	_, err := io.Copy(encoder, from)
	return cmp.Or(err, encoder.Close(), buffered.Flush())
}

// copyEscaped copies text with JSON string escaping, but without the surrounding quotes.
func copyEscaped(to io.Writer, from io.Reader) error {
	return forEachTextChunk(from, func(text []byte) error {
		quoted, err := json.Marshal(string(text))
		if err == nil {
			_, err = to.Write(quoted[1 : len(quoted)-1])
		}
		return err
	})
}

// forEachTextChunk reads from in chunks that end at character boundaries, and calls f for each. It
// returns errNotText at the first chunk that is not valid UTF-8.
func forEachTextChunk(from io.Reader, f func([]byte) error) error {
	in := bufio.NewReaderSize(from, 64<<10)
	for {
		text, err := in.Peek(in.Size())
		if err == nil {
			end := len(text) - 1
			for end > len(text)-utf8.UTFMax && !utf8.RuneStart(text[end]) {
				end--
			}
			text = text[:end]
		} else if !errors.Is(err, io.EOF) {
			return err
		}
		if !utf8.Valid(text) {
			return errNotText
		}
		if callErr := f(text); callErr != nil || err != nil {
			return callErr
		}
		_, _ = in.Discard(len(text)) // cannot fail, because the bytes are buffered
	}
}
