package argsource

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"iter"
	"regexp"
	"strings"

	"github.com/taskraft/taskraft/internal/input/records"
	"github.com/taskraft/taskraft/internal/input/textfile"
)

// Input holds the values for one command.
type Input struct {
	Values []string
	Names  []string // column name of each value, or ""; nil if no value has a name
	Blanks int      // the number of blank lines that were skipped before this input
}

// Source is a sequence of inputs. It stops after its first error, and can be read only once.
type Source = iter.Seq2[Input, error]

// Values returns one input for each value. If columns is not nil, it splits each into several values.
func Values(values []string, columns *regexp.Regexp) Source {
	return func(yield func(Input, error) bool) {
		for _, value := range values {
			if !yield(splitColumns(value, columns, 0), nil) {
				return
			}
		}
	}
}

// Lines returns one input for each non-blank line of in. name is the file's name, for errors. If
// columns is not nil, it splits each line into several values.
func Lines(in io.Reader, name string, columns *regexp.Regexp) Source {
	return func(yield func(Input, error) bool) {
		blanks := 0
		for line, err := range records.Lines(in) {
			switch {
			case errors.Is(err, textfile.ErrZeroByte):
				yield(Input{}, fmt.Errorf("%s contains NUL bytes: use --null if they separate the inputs, or save it as UTF-8", name))
				return
			case err != nil:
				yield(Input{}, withFileName(name, err))
				return
			case strings.TrimSpace(line) == "":
				blanks++
			case !yield(splitColumns(line, columns, blanks), nil):
				return
			default:
				blanks = 0
			}
		}
	}
}

// NulSeparated is like Lines for items that end with a NUL byte, as find -print0 writes them.
func NulSeparated(in io.Reader, name string, columns *regexp.Regexp) Source {
	return func(yield func(Input, error) bool) {
		items := bufio.NewReaderSize(in, 4<<20)
		for blanks := 0; ; {
			item, err := items.ReadSlice(0)
			if errors.Is(err, bufio.ErrBufferFull) {
				err = errors.New("an item is larger than 4 MiB: omit --null if the inputs are lines")
			}
			if err != nil && !errors.Is(err, io.EOF) {
				yield(Input{}, withFileName(name, err))
				return
			}
			value := strings.TrimSuffix(string(item), "\x00")
			if (value != "" && !yield(splitColumns(value, columns, blanks), nil)) || err != nil {
				return
			}
			blanks++
			if value != "" {
				blanks = 0
			}
		}
	}
}

func splitColumns(line string, columns *regexp.Regexp, blanks int) Input {
	if columns == nil {
		return Input{Values: []string{line}, Blanks: blanks}
	}
	values := columns.Split(line, -1)
	for i := range values {
		values[i] = strings.TrimSpace(values[i])
	}
	return Input{Values: values, Blanks: blanks}
}

// Table returns one input for each row of a CSV or TSV file, or each object of a JSON or YAML file.
// wanted lists the column names that the command may refer to. warn receives warnings about the
// file.
func Table(in io.Reader, name string, wanted []string, warn func(string)) Source {
	return func(yield func(Input, error) bool) {
		for row, err := range records.Rows(in, name, wanted) {
			if err != nil {
				yield(Input{}, withFileName(name, err))
				return
			}
			for _, warning := range row.Doubts {
				warn(name + ": " + warning)
			}
			if !yield(Input{Values: row.Values, Names: row.Names}, nil) {
				return
			}
		}
	}
}

// withFileName prefixes an error with the file's name, or with FILE:LINE if the line is known.
func withFileName(name string, err error) error {
	if recordErr, ok := errors.AsType[*records.Error](err); ok && recordErr.Line > 0 {
		return fmt.Errorf("%s:%d: %w", name, recordErr.Line, recordErr.Err)
	}
	return fmt.Errorf("%s: %w", name, err)
}
