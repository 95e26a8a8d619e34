package records

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/taskraft/taskraft/internal/input/syntaxhint"
)

var errTruncated = errors.New("the text ends inside a task or a list of tasks")

// jsonReader reads a stream of JSON values, or the elements of one list.
type jsonReader struct {
	text *textReader
	dec  *json.Decoder
	// openingTokens is the number of JSON tokens before the first record: 0 for a stream of values,
	// 1 for [ and 3 for {"key": [.
	openingTokens  int
	skippedOpening bool
	// byLine is set for as long as a stream has had one valid object on each line. The decoder has
	// then read nothing.
	byLine bool
}

func newJSONReader(t *textReader, openingTokens int) *jsonReader {
	return &jsonReader{text: t, dec: json.NewDecoder(t), openingTokens: openingTokens, byLine: openingTokens == 0}
}

func (j *jsonReader) next() (Record, error) {
	if j.byLine {
		if r, ok := j.nextLine(); ok {
			return j.text.checkUTF16(r)
		}
		j.byLine = false
	}
	j.text.beginRecord()
	if j.openingTokens > 0 {
		if err := j.skipOpening(); err != nil {
			return Record{}, j.wrapError(err)
		}
		if !j.dec.More() {
			if err := j.checkClosing(); err != nil {
				return Record{}, j.wrapError(err)
			}
			return Record{}, io.EOF
		}
	}
	var data json.RawMessage
	err := j.dec.Decode(&data)
	if errors.Is(err, io.EOF) && j.openingTokens == 0 {
		return Record{}, io.EOF
	}
	if err != nil {
		return Record{}, j.wrapError(err)
	}
	r := Record{Line: j.text.line - bytes.Count(data, []byte("\n")), Data: data}
	if key, end, duplicate := findDuplicateKey(data); duplicate {
		return r, errorAtLine(r.Line+bytes.Count(data[:end], []byte("\n")), "%s: duplicate key", key)
	}
	return j.text.checkUTF16(r)
}

// nextLine reads a line that consists of one valid object without duplicate keys, after any blank
// lines. That takes one pass over its bytes. It leaves any other line to the decoder, which can read
// or explain everything.
func (j *jsonReader) nextLine() (Record, bool) {
	for line := j.text.peekLine(); line != nil; line = j.text.peekLine() {
		data := bytes.Trim(line, " \t\r\n")
		if len(data) > 0 && (data[0] != '{' || !jsontext.Value(data).IsValid()) {
			break
		}
		data = bytes.Clone(data)
		j.text.discardLine(line)
		if len(data) > 0 {
			return Record{Line: j.text.line, Data: data}, true
		}
	}
	return Record{}, false
}

// skipOpening consumes the tokens before the first element, on its first call.
func (j *jsonReader) skipOpening() error {
	for ; j.openingTokens > 0 && !j.skippedOpening; j.skippedOpening = true {
		for range j.openingTokens {
			if _, err := j.dec.Token(); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkClosing consumes the tokens after the last element, and rejects any further content.
func (j *jsonReader) checkClosing() error {
	if _, err := j.dec.Token(); err != nil {
		return err
	}
	if j.openingTokens > 1 {
		switch end, err := j.dec.Token(); {
		case err != nil:
			return err
		case end != json.Delim('}'):
			return fmt.Errorf("%v: unexpected key next to the list of records", end)
		}
	}
	if _, err := j.dec.Token(); !errors.Is(err, io.EOF) {
		return errors.New("text after the end of the list")
	}
	j.text.mustHaveRecords = false
	return nil
}

func (j *jsonReader) wrapError(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = errTruncated
	}
	if _, ok := errors.AsType[*json.SyntaxError](err); ok {
		switch rest, _ := io.ReadAll(j.dec.Buffered()); {
		case len(bytes.Trim(rest, ", \t\r\n")) == 0 && j.openingTokens > 0:
			err = errTruncated
		case strings.ContainsAny(err.Error(), "“”„‘’"): // the error quotes the invalid character
			err = errors.New("JSON: " + syntaxhint.CurlyQuotes)
		default:
			err = fmt.Errorf("JSON: %w%s", err, j.describeStart(rest))
		}
	}
	return j.text.wrapError(err)
}

// describeStart names the first line of an unfinished record, unless that is the current line. A missing
// brace or comma shows only on a later line.
func (j *jsonReader) describeStart(record []byte) string {
	record = bytes.TrimSuffix(bytes.TrimLeft(record, ", \t\r\n"), []byte("\n"))
	if lines := bytes.Count(record, []byte("\n")); lines > 0 {
		return fmt.Sprintf(", in the record that begins on line %d", j.text.line-lines)
	}
	return ""
}
