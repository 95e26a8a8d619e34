package output

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// A search finds the same lines whether it runs to the end, or stops after every line and at every
// opportunity.
func TestGrep(t *testing.T) {
	var chunks []Chunk
	c := Chunk{Task: 1, Fence: 1}
	write := func(stream uint8, text string) {
		for c.Data = range slices.Chunk([]byte(text), 64<<10) {
			c.Stream = stream
			chunks = append(chunks, c)
			c.Offset = c.end()
		}
	}
	write(1, "a nee")
	write(2, "b NEEDLE\r\nc \xff needle\nd needle without an end")
	write(1, "dle\n"+strings.Repeat("hay\n", 600_000))
	write(1, strings.Repeat("x", 5<<16-3)+"needle"+strings.Repeat("é", 5000)+"\nnee")
	c.Offset += 10
	write(1, "dle after a gap\ne needle")
	c.Fence, c.Offset = 2, 0
	write(2, "f needle")
	want := []string{
		"b NEEDLE", "c \ufffd needle", "a needle", "d needle without an end",
		strings.Repeat("x", 512) + "needle" + strings.Repeat("é", 765), "e needle", "f needle",
	}
	r := newTestCluster(t, 1, nil).store(0).NewReader()
	for limit, until := range map[int]time.Time{1: {}, 100: time.Now().Add(time.Hour)} {
		var got []string
		for mark, done := (Mark{}), false; !done; {
			v, err := r.View(t.Context(), 1, mark.Position(), chunks)
			must(t, err)
			g := Grep{Text: "Needle", IgnoreCase: true, Limit: limit, Until: until}
			mark, done, err = g.Search(t.Context(), v, mark)
			must(t, err)
			for _, l := range g.Lines {
				got = append(got, l.Text)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("pages of %d: %.40q", limit, got)
		}
	}
}
