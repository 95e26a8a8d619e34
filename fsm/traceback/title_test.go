package traceback

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"unicode/utf8"
)

// loadTitleCases returns example errors, keyed by the title that they must have. The model of the
// state machine reads the same file.
func loadTitleCases(tb testing.TB) (out map[string][]string) {
	data, err := os.ReadFile("testdata/titles.json")
	if err == nil {
		err = json.Unmarshal(data, &out)
	}
	if err != nil {
		tb.Fatal(err)
	}
	return out
}

func TestTitle(t *testing.T) {
	for want, texts := range loadTitleCases(t) {
		for _, text := range texts {
			if got := Title(text); got != want {
				t.Errorf("%q:\n got %q\nwant %q", text, got, want)
			}
		}
	}
}

// FuzzParse checks that the parts concatenate to the error, and that a title is short and valid
// UTF-8.
func FuzzParse(f *testing.F) {
	for _, texts := range loadTitleCases(f) {
		f.Add(texts[0])
	}
	f.Add(strings.Repeat("é", maxTitleBytes))
	f.Fuzz(func(t *testing.T, text string) {
		var whole strings.Builder
		for _, p := range Parse(text) {
			whole.WriteString(p.Text)
		}
		if whole.String() != text {
			t.Errorf("the parts of %q add up to %q", text, &whole)
		}
		if title := Title(text); len(title) > maxTitleBytes+len(", status 404") || !utf8.ValidString(title) {
			t.Errorf("%q has the title %q", text, title)
		}
	})
}
