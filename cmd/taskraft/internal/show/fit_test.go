package show

import (
	"bytes"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// person is a row of the tables in these tests.
type person struct{ name, city, says, age string }

func renderPeople(format Format, width int, stream bool, rows ...person) string {
	var out bytes.Buffer
	p := &Printer{Out: &out, Format: format}
	if width > 0 {
		p.Out = NewScreen(&out, func() int { return width })
	}
	newList := NewList[person]
	if stream {
		newList = NewStream[person]
	}
	l := newList(p, "people", nil, []Column[person]{
		{Head: "NAME", Full: true, Cell: func(x person) string { return x.name }},
		{Head: "AGE", Right: true, Drop: 2, Cell: func(x person) string { return x.age }},
		{Head: "CITY", Drop: 1, Cell: func(x person) string { return x.city }},
		{Head: "SAYS", Room: 20, Cell: func(x person) string { return x.says }},
	})
	for _, r := range rows {
		if err := l.Add(r); err != nil {
			return err.Error()
		}
	}
	if err := l.Close(); err != nil {
		return err.Error()
	}
	return out.String()
}

// Columns that do not fit are dropped, the least important first. Files and pipes get all columns.
func TestTablesFitTheTerminal(t *testing.T) {
	rows := []person{
		{"Ada", "London", "the engine has no pretensions whatever", "36"},
		{"Yukihiro 松本", "大阪 😀", "短い", "7"},
	}
	whole := `NAME           AGE  CITY     SAYS
Ada             36  London   the engine has no pretensions whatever
Yukihiro 松本    7  大阪 😀  短い
`
	for name, tt := range map[string]struct {
		format Format
		width  int
		want   string
	}{
		"a pipe":            {Tabular, 0, whole},
		"a wide terminal":   {Tabular, 120, whole},
		"all that there is": {Wide, 30, whole},
		"a text is cut": {Tabular, 60, `NAME           AGE  CITY     SAYS
Ada             36  London   the engine has no pretensions …
Yukihiro 松本    7  大阪 😀  短い
`},
		"one column goes": {Tabular, 48, `NAME           CITY     SAYS
Ada            London   the engine has no prete…
Yukihiro 松本  大阪 😀  短い
`},
		"two columns go": {Tabular, 36, `NAME           SAYS
Ada            the engine has no pr…
Yukihiro 松本  短い
`},
		"too narrow for the text": {Tabular, 26, `NAME           SAYS
Ada            the engine…
Yukihiro 松本  短い
`},
	} {
		t.Run(name, func(t *testing.T) {
			if diff := cmp.Diff(tt.want, renderPeople(tt.format, tt.width, false, rows...)); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

func TestEmptyColumnsAreDroppedFirst(t *testing.T) {
	got := renderPeople(Tabular, 40, false, person{"Ada", "", "the engine has no pretensions whatever", "36"})
	want := "NAME  AGE  SAYS\nAda    36  the engine has no pretension…\n"
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// The columns of a stream widen for later rows, as long as the terminal has space.
func TestStreamColumnsWiden(t *testing.T) {
	rows := []person{{"Ada", "Rome", "hi", "1"}, {"Bo", "Llanfair", "good morning to everybody", "2"}, {"Cy", strings.Repeat("x", 40), "bye", "3"}}
	want := `NAME  AGE  CITY  SAYS
Ada     1  Rome  hi
Bo      2  Llanfair  good morning to ev…
Cy      3  xxxxxxx…  bye
`
	if diff := cmp.Diff(want, renderPeople(Tabular, 40, true, rows...)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestWrap(t *testing.T) {
	for name, tt := range map[string]struct {
		line   string
		width  int
		indent int
		want   string
	}{
		"short":                {"a b", 10, 2, "a b"},
		"no terminal":          {"aaa bbb ccc", 0, 2, "aaa bbb ccc"},
		"between words":        {"aaa bbb ccc ddd", 8, 2, "aaa bbb\n  ccc\n  ddd"},
		"wide characters":      {"日本 日本 日本", 10, 0, "日本 日本\n日本"},
		"a long word":          {"see http://example.org/a/b/c now", 12, 2, "see\n  http://example.org/a/b/c\n  now"},
		"JSON without a blank": {`x {"one":1,"two":2,"three":3}`, 12, 2, "x {\"one\":1,\n  \"two\":2,\n  \"three\":3}"},
	} {
		if got := Wrap(tt.line, tt.width, tt.indent); got != tt.want {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}
