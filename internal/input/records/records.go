package records

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
)

// MaxRecordBytes limits the text of one record. A YAML document counts as one record. The limit
// fits the largest payload in base64.
const MaxRecordBytes = 24 << 20

// ErrEmpty means that the input has no records, and not even an empty list.
var ErrEmpty = errors.New("the input is empty")

// Record is one of the values that a file holds.
type Record struct {
	Line int             // the line on which the record starts, counting from 1
	Data json.RawMessage // the record as JSON, without duplicate keys
	// Doubts holds warnings about ambiguous values.
	Doubts []string
}

// Error is an error at a line of a file.
type Error struct {
	Line int // counting from 1; 0 for the file as a whole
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

// Options provide the context that is needed to interpret a file.
type Options struct {
	// Name is the file's name. Its extension decides the format if the content is ambiguous.
	Name string
	// List is a key under which a file may hold all its records, as in {"tasks": […]}.
	List string
	// Keys lists the keys of a record. They distinguish a table's header from a title above it.
	Keys []string
	// Objects lists the columns whose cells may be JSON objects and lists.
	Objects []string
	// Exact lists the columns whose cells keep their surrounding whitespace. An entry such as
	// payload also covers nested columns such as payload.to.
	Exact []string
	// Texts lists the keys whose values are always strings, so that YAML scalars under them are
	// kept as written.
	Texts []string
	// Values lists the keys that hold arbitrary objects. Within those objects, the names in Texts
	// have no special meaning.
	Values []string
}

// nextFunc returns the next record, or io.EOF.
type nextFunc func() (Record, error)

// Read iterates over the records of a file: a stream of JSON values, the elements of one JSON
// array, YAML documents and lists, or the rows below a table's header. It holds one record in
// memory at a time. It stops after the first error, which is an *Error or ErrEmpty.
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
			if errors.Is(err, io.EOF) && n == 0 && text.mustHaveRecords {
				err = ErrEmpty // for example, a file of comments
			}
		}
		if !errors.Is(err, io.EOF) {
			yield(Record{}, err)
		}
	}
}

// newRecordReader detects the format from the start of the text, and returns a reader for it.
func (o Options) newRecordReader(text *textReader) (nextFunc, error) {
	head, err := text.in.Peek(headBytes) // an error after the head recurs when reading reaches it
	complete := errors.Is(err, io.EOF)
	if len(head) == 0 && err != nil && !complete {
		return nil, text.wrapError(err)
	}
	switch o.detectFormat(head, complete) {
	case formatEmpty:
		return nil, ErrEmpty
	case formatJSON:
		return newJSONReader(text, o.countOpeningTokens(head)).next, nil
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
