package chart

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
)

// steadyTraffic returns values that vary only slightly, after f has modified them.
func steadyTraffic(f func([]float64)) []float64 {
	out := make([]float64, 180)
	for i := range out {
		out[i] = 40 + float64(i%7)*3
	}
	f(out)
	return out
}

func TestScale(t *testing.T) {
	for _, tt := range []struct {
		name       string
		values     []float64
		compressed bool
	}{
		{"steady", steadyTraffic(func([]float64) {}), false},
		{"a burst of a hundred times", steadyTraffic(func(v []float64) { v[90], v[91] = 4000, 5000 }), true},
		{"two minutes of it", steadyTraffic(func(v []float64) {
			for i := range 24 {
				v[i+50] = 4000
			}
		}), true},
		{"twice as much is no burst", steadyTraffic(func(v []float64) { v[90] = 100 }), false},
		{"half of the time is none", steadyTraffic(func(v []float64) {
			for i := range 90 {
				v[i] = 5000
			}
		}), false},
		{"nothing else", steadyTraffic(func(v []float64) {
			clear(v)
			v[90] = 5000
		}), false},
		{"nothing", make([]float64, 180), false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := newScale(tt.values, false)
			if s.isCompressed() != tt.compressed {
				t.Errorf("%+v: compressed is %v, want %v", s, s.isCompressed(), tt.compressed)
			}
			if tt.compressed && s.height(40) < 0.4 {
				t.Errorf("%+v: normal traffic has %.2f of the height", s, s.height(40))
			}
			before := 0.0
			for _, v := range slices.Sorted(slices.Values(tt.values)) {
				if h := s.height(v); h < before || h > 1+1e-9 {
					t.Fatalf("%+v: %v is at %v, less at %v", s, v, h, before)
				} else {
					before = h
				}
			}
			if n := len(s.ticks()); n < 2 || n > 6 {
				t.Errorf("the axis has %d values: %v", n, s.ticks())
			}
		})
	}
}

func TestFormatValues(t *testing.T) {
	for v, want := range map[float64]string{0: "0", 0.25: "0.25", 2.5: "2.5", 12: "12", 999: "999", 1000: "1k", 3450: "3.45k", 120_000: "120k", 1.5e6: "1.5M", 2e9: "2G"} {
		if got := formatAxisValue(v); got != want {
			t.Errorf("short(%v) is %q, want %q", v, got, want)
		}
	}
	for v, want := range map[float64]string{0.123: "0.123", 42.4: "42.4", 1234.5: "1\u202f234", 1234567: "1\u202f234\u202f567"} {
		if got := formatGrouped(v); got != want {
			t.Errorf("exact(%v) is %q, want %q", v, got, want)
		}
	}
}

// A chart labels a burst with its true value, shows gaps, marks a change of leader, and escapes
// names.
func TestDraw(t *testing.T) {
	values := steadyTraffic(func(v []float64) {
		v[120] = 5432
		for i := range 20 {
			v[i+40] = Missing
		}
	})
	c := &Lines{ID: "x", Title: "Tasks", From: 1_766_400_000, Step: 5, Lines: []Line{{Name: "<b>mail", Link: "ui/queues/mail", Values: values}}, Marks: []Mark{{1_766_400_300, "n3 leads"}}}
	html := string(c.Draw())
	for _, want := range []string{"5\u202f432</text>", "compressed above 60<", "n3 leads</text>", "&lt;b&gt;mail", `class="unseen"`, `href="ui/queues/mail"`} {
		if !strings.Contains(html, want) {
			t.Errorf("no %q in %s", want, html)
		}
	}
	if strings.Contains(html, "<b>mail") || strings.Contains(html, "style=") {
		t.Error("the picture has a name as markup, or a style that the pages' policy forbids")
	}
	if got := strings.Count(svgPath(values, newScale(values, false), false), "M"); got != 2 {
		t.Errorf("the line has %d parts, want 2", got)
	}
	checkWellFormed(t, html)
}

func TestHeat(t *testing.T) {
	h := &Heat{ID: "runs", Title: "Run times of send", From: 1_766_400_000, Step: 30, Columns: make([][]uint64, 30)}
	for i := range h.Columns {
		if i != 4 {
			h.Columns[i] = make([]uint64, 24)
		}
	}
	h.Columns[5][7] = 12345
	h.Columns[5][9] = 1
	h.Columns[29][8] = 70
	h.Columns[6][23] = 2
	html := string(h.Draw())
	for _, want := range []string{`data-th="1.2 h and more">2<`, `data-th="64 ms to 128 ms">12 345<`, `data-th="256 ms to 512 ms">1<`, `data-th="128 ms to 256 ms">70<`, `class="heat3"`, "12\u202f418 attempts"} {
		if !strings.Contains(html, want) {
			t.Errorf("no %q in %s", want, html)
		}
	}
	if n := strings.Count(html, "<tr>"); n != 4 {
		t.Errorf("the table has %d rows, want one for its head and one for each time with attempts", n)
	}
	checkWellFormed(t, html)
}

func TestSpark(t *testing.T) {
	html := string(Spark([]float64{0, 0, 5, 5, 2}, Color("mail"), `12 "ended"`))
	checkWellFormed(t, html)
	if !strings.Contains(html, "M0 19h0h2l2 -17h2l2 10") {
		t.Error(html)
	}
	checkWellFormed(t, string(Spark(nil, "", "")))
}

// checkWellFormed fails the test unless html is well-formed XML.
func checkWellFormed(t *testing.T, html string) {
	t.Helper()
	for d := xml.NewDecoder(strings.NewReader(html)); ; {
		if _, err := d.Token(); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			t.Fatalf("%v: %s", err, html)
		}
	}
}

// A name has the same colour on every chart, and no two names on a chart look alike.
func TestStyleClassesAreStableAndDistinct(t *testing.T) {
	for first := range 500 {
		var names []string
		for i := range 8 {
			names = append(names, fmt.Sprintf("queue-%d", first*(i+1)+i))
		}
		all := styleClasses(names)
		for i, look := range all {
			if color, _, _ := strings.Cut(look, " "); color != Color(names[i]) {
				t.Fatalf("%s is %s among others and %s alone", names[i], color, Color(names[i]))
			}
			if slices.Contains(all[:i], look) {
				t.Fatalf("two of %v are %s", names, look)
			}
		}
	}
	// Masters of different versions must show the same colours.
	for name, want := range map[string]string{"default": "q5", "mail": "q6", "reports": "q3"} {
		if got := Color(name); got != want {
			t.Errorf("%s is %s, was %s", name, got, want)
		}
	}
}
