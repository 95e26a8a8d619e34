package records

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
)

// MaxRecordBytes is the largest record in bytes of text. A YAML document counts as one record. It has room for the
// largest payload in base64.
const MaxRecordBytes = 24 << 20

// ErrEmpty: the input is empty.
var ErrEmpty = errors.New("the input is empty")

// Record is one of the values that a file holds.
type Record struct {
	Line int             // of the file, from 1, where it begins
	Data json.RawMessage // it as JSON; no object in it has a key twice
	// Doubts are warnings about values that can be read in two ways.
	Doubts []string
}

// Error is what is wrong with a file, and where.
type Error struct {
	Line int // from 1; 0: the file as a whole
	Err  error
}

func (e *Error) Error() string {
	if e.Line == 0 {
		return e.Err.Error()
	}
	return fmt.Sprintf("line %d: %v", e.Line, e.Err)
}

func (e *Error) Unwrap() error { return e.Err }

func errorAtLine(line int, format string, args ...any) error {
	return &Error{Line: line, Err: fmt.Errorf(format, args...)}
}

// Options say what the text alone does not.
type Options struct {
	// Name is the file's. Its ending decides where the text leaves a choice.
	Name string
	// List is a key under which a file may hold all its records, as in {"tasks": […]}.
	List string
	// Keys are those of a record. They tell the header of a table from a title above it.
	Keys []string
	// Objects are the columns of a table whose cells may be JSON objects and lists.
	Objects []string
	// Exact are the columns of a table, with those for their parts, in which blanks around a text belong to it.
	Exact []string
	// Texts are keys of which all values are texts, so that in YAML they are kept as they are written.
	Texts []string
	// Values are keys with objects that may have any keys, also those in Texts.
	Values []string
}

// nextFunc returns the next record; io.EOF: there is none.
type nextFunc func() (Record, error)

// Read reads JSON values one after the other, the elements of one JSON array, YAML documents and lists, or the
// rows of a table below their header. It holds one record at a time, and ends after the first error, an *Error
// or ErrEmpty.
func Read(in io.Reader, o Options) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		text, err := newTextReader(in)
		if err != nil {
			yield(Record{}, err)
			return
		}
		read, err := o.newRecordReader(text)
		for n := 0; err == nil; n++ {
			var r Record
			if r, err = read(); err == nil && !yield(r, nil) {
				return
			}
			if errors.Is(err, io.EOF) && n == 0 && text.empty {
				err = ErrEmpty // also a file of comments
			}
		}
		if !errors.Is(err, io.EOF) {
			yield(Record{}, err)
		}
	}
}

// newRecordReader looks at the beginning of the text and chooses how to read it.
func (o Options) newRecordReader(text *textReader) (nextFunc, error) {
	head, err := text.in.Peek(headBytes) // an error behind the head comes again when it is reached
	complete := errors.Is(err, io.EOF)
	if len(head) == 0 && err != nil && !complete {
		return nil, text.wrapError(err)
	}
	switch o.detectFormat(head, complete) {
	case formatEmpty:
		return nil, ErrEmpty
	case formatJSON:
		return newJSONReader(text, o.countOpeningTokens(head)), nil
	case formatYAML:
		return newYAMLReader(text, o, head), nil
	case formatTOML:
		return nil, errorAtLine(0, "this looks like TOML or INI (key = value): write it as YAML (key: value), JSON or CSV")
	case formatTable:
		return newTableReader(text, o, head)
	default:
		return nil, errorAtLine(0, "not JSON, YAML or a table with a header: remove any text around the tasks")
	}
}
