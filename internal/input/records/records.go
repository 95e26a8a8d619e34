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

func wrong(line int, format string, args ...any) error {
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

// next returns the next record; io.EOF: there is none.
type next func() (Record, error)

// Read reads JSON values one after the other, the elements of one JSON array, YAML documents and lists, or the
// rows of a table below their header. It holds one record at a time, and ends after the first error, an *Error
// or ErrEmpty.
func Read(in io.Reader, o Options) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		text, err := decode(in)
		if err != nil {
			yield(Record{}, err)
			return
		}
		read, err := o.reader(text)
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

// reader looks at the beginning of the text and chooses how to read it.
func (o Options) reader(text *text) (next, error) {
	head, err := text.in.Peek(headSize) // an error behind the head comes again when it is reached
	whole := errors.Is(err, io.EOF)
	if len(head) == 0 && err != nil && !whole {
		return nil, text.fault(err)
	}
	switch o.form(head, whole) {
	case formNone:
		return nil, ErrEmpty
	case formJSON:
		return newJSON(text, o.opens(head)), nil
	case formYAML:
		return newYAML(text, o, head), nil
	case formTOML:
		return nil, wrong(0, "this looks like TOML or INI (key = value): write it as YAML (key: value), JSON or CSV")
	case formTable:
		return newTable(text, o, head)
	default:
		return nil, wrong(0, "not JSON, YAML or a table with a header: remove any text around the tasks")
	}
}
