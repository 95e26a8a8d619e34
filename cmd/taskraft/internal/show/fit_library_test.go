package show

import (
	"testing"

	"github.com/charmbracelet/x/ansi"
	"pgregory.net/rapid"
)

func TestWidthsEqualTheLibrarys(t *testing.T) {
	texts := rapid.OneOf(rapid.StringMatching(`[ -~]{0,12}…?`), rapid.StringOf(rapid.SampledFrom([]rune("a ~…\t\x1b[m\u0301日😀"))))
	rapid.Check(t, func(t *rapid.T) {
		text := texts.Draw(t, "text")
		if got, want := Width(text), ansi.StringWidth(text); got != want {
			t.Fatalf("%q has the width %d, want %d", text, got, want)
		}
		for width := range 15 {
			if got, want := Truncate(text, width), ansi.Truncate(text, width, "…"); got != want {
				t.Fatalf("%q in %d cells is %q, want %q", text, width, got, want)
			}
		}
	})
}
