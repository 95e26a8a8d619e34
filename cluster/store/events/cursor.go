package events

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// Cursor is a position in the stream of events, just after event number Sub of entry Index. Sub 0
// is before the entry's first event.
type Cursor struct {
	Index uint64
	Sub   uint32
}

// String returns INDEX.SUB.
func (c Cursor) String() string {
	return strconv.FormatUint(c.Index, 10) + "." + strconv.FormatUint(uint64(c.Sub), 10)
}

// Before reports whether c comes before d.
func (c Cursor) Before(d Cursor) bool {
	return c.Index < d.Index || (c.Index == d.Index && c.Sub < d.Sub)
}

var errCursorSyntax = errors.New("want INDEX or INDEX.SUB")

// ParseCursor parses INDEX.SUB, or INDEX as short for INDEX.0.
func ParseCursor(s string) (Cursor, error) {
	index, sub, hasSub := strings.Cut(s, ".")
	c := Cursor{}
	var err error
	if c.Index, err = parseNumber(index, 64); err != nil {
		return Cursor{}, fmt.Errorf("got %q: %w", s, errCursorSyntax)
	}
	if !hasSub {
		return c, nil
	}
	n, err := parseNumber(sub, 32)
	if err != nil {
		return Cursor{}, fmt.Errorf("got %q: %w", s, errCursorSyntax)
	}
	c.Sub = uint32(n)
	return c, nil
}

// parseNumber parses a number that consists only of decimal digits.
func parseNumber(s string, bits int) (uint64, error) {
	if strings.Trim(s, "0123456789") != "" {
		return 0, errCursorSyntax
	}
	return strconv.ParseUint(s, 10, bits)
}

// Mark is a number that distinguishes the cursors of a restored cluster from those of other
// clusters, whose logs have the same indexes. It is 0 in a cluster that was not restored.
//
// The cursors that clients see have the Mark times one million added to Cursor.Sub. That preserves
// the format and order that clients rely on.
type Mark uint32

// InheritedMark is the Mark in the cursors of events that a restored cluster has inherited from the
// original cluster. No cluster uses it for its own events.
const InheritedMark Mark = 4001

// markMultiplier is the factor by which a Mark is multiplied before it is added to Cursor.Sub. It
// is far greater than the number of events in one entry, so the sum can be split again.
const markMultiplier = 1_000_000

// Marked returns the cursor in the form that clients see, in which Sub also encodes m to identify a
// restored cluster.
func (c Cursor) Marked(m Mark) Cursor { return Cursor{c.Index, c.Sub + uint32(m)*markMultiplier} }

// Unmarked splits a cursor in the form that clients see into the plain cursor and the Mark that its
// Sub encodes.
func (c Cursor) Unmarked() (Cursor, Mark) {
	return Cursor{c.Index, c.Sub % markMultiplier}, Mark(c.Sub / markMultiplier)
}
