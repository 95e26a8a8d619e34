package records

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"

	"github.com/taskraft/taskraft/internal/input/syntaxhint"
)

// errCut: the text ends where more must come.
var errCut = errors.New("the text ends inside a task or a list of tasks")

// curlyQuote matches JSON that has a typographic quote outside its strings.
var curlyQuote = regexp.MustCompile(`^([^"]|"([^"\\]|\\.)*")*[“”„‘’]`)

// jsonText reads the values of a stream, or the elements of one list.
type jsonText struct {
	text   *text
	dec    *json.Decoder
	opens  int // tokens up to the first element: 0 for a stream, 1 for a list, 3 for one under a key
	opened bool
}

func newJSON(t *text, opens int) next {
	j := &jsonText{text: t, dec: json.NewDecoder(t), opens: opens}
	return j.next
}

func (j *jsonText) next() (Record, error) {
	j.text.begin()
	if j.opens > 0 {
		if err := j.open(); err != nil {
			return Record{}, j.fault(err)
		}
		if !j.dec.More() {
			if err := j.close(); err != nil {
				return Record{}, j.fault(err)
			}
			return Record{}, io.EOF
		}
	}
	var data json.RawMessage
	err := j.dec.Decode(&data)
	if errors.Is(err, io.EOF) && j.opens == 0 {
		return Record{}, io.EOF
	}
	if err != nil {
		return Record{}, j.fault(err)
	}
	r := Record{Line: j.text.line - bytes.Count(data, []byte("\n")), Data: data}
	if key, at, twice := duplicate(data); twice {
		return r, wrong(r.Line+bytes.Count(data[:at], []byte("\n")), "%s: duplicate key", key)
	}
	return j.text.whole(r)
}

// open reads up to the first element.
func (j *jsonText) open() error {
	for ; j.opens > 0 && !j.opened; j.opened = true {
		for range j.opens {
			if _, err := j.dec.Token(); err != nil {
				return err
			}
		}
	}
	return nil
}

// close reads from the last element to the end of the text.
func (j *jsonText) close() error {
	if _, err := j.dec.Token(); err != nil {
		return err
	}
	if j.opens > 1 {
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
	j.text.empty = false
	return nil
}

func (j *jsonText) fault(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = errCut
	}
	if _, ok := errors.AsType[*json.SyntaxError](err); ok {
		if rest, _ := io.ReadAll(j.dec.Buffered()); curlyQuote.Match(rest) {
			err = errors.New(syntaxhint.CurlyQuotes)
		}
		err = fmt.Errorf("JSON: %w", err)
	}
	return j.text.fault(err)
}
