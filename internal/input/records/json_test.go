package records

import (
	"fmt"
	"strings"
	"testing"
	"testing/iotest"

	"pgregory.net/rapid"
)

// describeStream reads a stream of JSON values, and returns its records and its last error as text.
func describeStream(text string, byLine bool) (out string) {
	t, err := newTextReader(iotest.HalfReader(strings.NewReader(text)))
	if err != nil {
		return err.Error()
	}
	j := newJSONReader(t, 0)
	j.byLine = byLine
	for {
		r, err := j.next()
		if err != nil {
			return out + err.Error()
		}
		out += fmt.Sprintf("%d: %s\n", r.Line, r.Data)
	}
}

func TestReadingByLineEqualsDecoding(t *testing.T) {
	pieces := []string{
		`{"a": 1}`, `{"é": [{"a": "\n"}]}`, `{"a": 1, "\u0061": 2}`, `{"a": "\ud800"}`, `{"a":`, `}`, `[1]`, `7`, `{“a”: 1}`, `,`,
		" ", "\t", "\n", "\r\n", "\r", "\ufeff", "\xff", "\x00", `{"long": "` + strings.Repeat("x", headBytes*2/3) + `"}`,
	}
	lines := []string{"{\"a\": 1}\n", " {} \r\n", "\n", pieces[len(pieces)-1] + "\n"}
	rapid.Check(t, func(t *rapid.T) {
		text := strings.Join(rapid.SliceOfN(rapid.SampledFrom(lines), 0, 5).Draw(t, "lines"), "") +
			strings.Join(rapid.SliceOfN(rapid.SampledFrom(pieces), 0, 6).Draw(t, "pieces"), "")
		if got, want := describeStream(text, true), describeStream(text, false); got != want {
			t.Errorf("got\n%.500s\nwant\n%.500s", got, want)
		}
	})
}
