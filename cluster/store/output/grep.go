package output

import (
	"bytes"
	"context"
	"strings"
	"time"
	"unicode/utf8"
)

const (
	// An unfinished line that started more than longLineBytes ago is searched in parts, which
	// overlap by lineOverlapBytes.
	longLineBytes    = 256 << 10
	lineOverlapBytes = 4 << 10
	maxExcerptBytes  = 2 << 10
)

// Line is a line of output, as valid UTF-8 and without its line break. A long line is truncated to
// the text around the match.
type Line struct {
	Task, Fence uint64
	Attempt     uint32
	Stream      uint8
	Text        string
}

// Mark is the position at which the search of a task's output resumes. It has separate offsets for
// stdout and stderr, because they are interleaved, and the search may stop in the middle of a line
// of either.
type Mark struct {
	Fence   uint64
	Offsets [2]uint64
}

// Position returns the position from which output must be read to resume the search, which is the
// lower of the two offsets.
func (m Mark) Position() Position { return Position{m.Fence, min(m.Offsets[0], m.Offsets[1])} }

// Grep collects the lines that contain a text.
type Grep struct {
	Text       string
	IgnoreCase bool
	Limit      int       // the maximum length of Lines
	Until      time.Time // the search stops soon after this time
	Lines      []Line

	needle       []byte
	resumeAt     Mark     // for each stream, the offset up to which it has been searched
	partialLines [2]Chunk // each stream's unfinished line, as a copy of the data
}

// Search appends the matching lines of one task's output to g.Lines, starting at from. If it stops
// before the end, done is false, and next is where to resume. Its errors are those of View.Read.
func (g *Grep) Search(ctx context.Context, v *View, from Mark) (next Mark, done bool, err error) {
	g.needle = g.foldCase([]byte(g.Text))
	g.resumeAt = from
	g.partialLines = [2]Chunk{}
	at := from.Position()
	for expected, more := at, true; more; {
		var chunks []Chunk
		if chunks, at, more, err = v.Read(ctx, at, 4*longLineBytes); err != nil {
			return from, false, err
		}
		for _, c := range chunks {
			if expected != (Position{c.Fence, c.Offset}) && !g.searchPartialLines(expected.Offset) { // no line continues across a gap
				return g.resumeAt, false, nil
			}
			if c.Fence != g.resumeAt.Fence {
				g.resumeAt = Mark{Fence: c.Fence}
			}
			if !g.searchChunk(c) {
				return g.resumeAt, false, nil
			}
			expected = Position{c.Fence, c.end()}
		}
		if (!more && !g.searchPartialLines(expected.Offset)) || (more && g.resumeAt != from && time.Now().After(g.Until)) {
			return g.resumeAt, false, nil
		}
	}
	return Mark{}, true, nil
}

// searchChunk searches the lines that a chunk completes. It returns false if a line matches but
// Lines is full.
func (g *Grep) searchChunk(c Chunk) bool {
	i := int(c.Stream & 1)
	if other := &g.partialLines[1-i]; (len(other.Data) == 0 || c.Offset-other.Offset > longLineBytes) && !g.searchPartialLine(1-i, c.end()) {
		return false
	}
	line := &g.partialLines[i]
	for c = c.sliceFrom(g.resumeAt.Offsets[i]); len(c.Data) > 0; {
		if buf := line.Data; len(buf) == 0 {
			*line = c
			line.Data = buf
		}
		text, rest, hasNewline := bytes.Cut(c.Data, []byte{'\n'})
		line.Data, c = append(line.Data, text...), c.sliceFrom(c.end()-uint64(len(rest)))
		if !hasNewline && c.Offset-line.Offset <= longLineBytes {
			break
		}
		found := len(g.Lines)
		if !g.searchPartialLine(i, c.Offset) {
			return false
		}
		if !hasNewline && len(g.Lines) == found {
			line.Data = append(line.Data, text[max(len(text)-lineOverlapBytes, 0):]...)
			line.Offset = c.Offset - uint64(len(line.Data))
			g.resumeAt.Offsets[i] = line.Offset
		}
	}
	return true
}

func (g *Grep) searchPartialLines(at uint64) bool {
	return g.searchPartialLine(1, at) && g.searchPartialLine(0, at)
}

// searchPartialLine treats the buffered text of stream i as a complete line, searches it, and
// clears the buffer. The search of that stream then resumes at the given offset. It returns false
// if the line matches but Lines is full.
func (g *Grep) searchPartialLine(i int, at uint64) bool {
	line := &g.partialLines[i]
	folded := g.foldCase(line.Data)
	if before, _, found := bytes.Cut(folded, g.needle); found {
		if len(g.Lines) == g.Limit {
			return false
		}
		g.Lines = append(g.Lines, Line{line.Task, line.Fence, line.Attempt, line.Stream, excerpt(line.Data, utf8.RuneCount(before))})
	}
	line.Data = line.Data[:0]
	g.resumeAt.Offsets[i] = max(g.resumeAt.Offsets[i], at)
	return true
}

// foldCase lowercases b if IgnoreCase is set. It preserves the number of runes, but not of bytes.
func (g *Grep) foldCase(b []byte) []byte {
	if g.IgnoreCase {
		return bytes.ToLower(b)
	}
	return b
}

// excerpt returns the part of a line around a match. before is the number of runes that precede the
// match.
func excerpt(line []byte, before int) string {
	text := strings.TrimSuffix(string(line), "\r")
	if len(text) > maxExcerptBytes {
		match := 0
		for range before {
			_, n := utf8.DecodeRuneInString(text[match:])
			match += n
		}
		start := min(max(match-maxExcerptBytes/4, 0), len(text)-maxExcerptBytes)
		text = text[runeStart(text, start):runeStart(text, start+maxExcerptBytes)]
	}
	return strings.Clone(strings.ToValidUTF8(text, string(utf8.RuneError)))
}

// runeStart moves an offset forward to the start of a character.
func runeStart(s string, at int) int {
	for n := 1; n < utf8.UTFMax && at < len(s) && !utf8.RuneStart(s[at]); n++ {
		at++
	}
	return at
}
