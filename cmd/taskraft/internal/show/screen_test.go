package show

import (
	"bytes"
	"strings"
	"testing"
	"unicode/utf8"

	"pgregory.net/rapid"
)

// A program's output reaches the terminal as text with colours, wherever it is split between two
// writes.
func TestScreenShowsTextOnly(t *testing.T) {
	for name, tt := range map[string]struct{ in, want string }{
		"text":                     {"naïve 日本 😀\tx\n", "naïve 日本 😀\tx\n"},
		"colours":                  {"\x1b[1;31mred\x1b[0m \x1b[38;5;12mblue\x1b[m \x1b[4:3mwave\x1b[24m", "\x1b[1;31mred\x1b[0m \x1b[38;5;12mblue\x1b[m \x1b[4:3mwave\x1b[24m"},
		"a title":                  {"a\x1b]0;title\ab", "ab"},
		"the clipboard":            {"a\x1b]52;c;aGk=\x1b\\b", "ab"},
		"a link":                   {"\x1b]8;;http://x\x1b\\here\x1b]8;;\x1b\\", "here"},
		"moves":                    {"a\x1b[2J\x1b[10;10Hb\x1b[1Ac\x1b7\x1b8d", "abcd"},
		"another screen":           {"\x1b[?1049ha\x1b[?1049l", "a"},
		"what is no colour":        {"\x1b[>4;2ma\x1b[?4mb\x1b[ mc", "abc"},
		"a report of the cursor":   {"\x1b[6na\x1b[cb", "ab"},
		"a reset":                  {"a\x1bcb", "ab"},
		"character sets":           {"a\x1b(0b\x1b%Gc", "abc"},
		"keys, images and others":  {"\x1bP+q544e\x1b\\a\x1b_Ga=q\x1b\\b\x1b^x\x1b\\c\x1bXy\x1b\\d", "abcd"},
		"bells and backspaces":     {"a\a\b\x7f\v\f\x00b", "ab"},
		"C1 as UTF-8":              {"a\u009b2Jb\u009d0;t\u009cc\u0085d\u0090q\u009ce", "abcde"},
		"C1 as bytes":              {"a\x9b2Jb", "a\ufffd2Jb"},
		"Latin-1":                  {"K\xf6ln\n", "K\ufffdln\n"},
		"line ends":                {"a\r\nb\r\r\nc\rd", "a\nb\nc\nd"},
		"the writing direction":    {"a\u202eb\u2066c", "abc"},
		"a title without an end":   {"a\x1b]0;title\nb", "a\nb"},
		"a title broken off":       {"a\x1b]0;title\x18b", "ab"},
		"an escape in a title":     {"a\x1b]0;t\x1b[31mb", "a\x1b[31mb"},
		"escape after escape":      {"a\x1b\x1b[31mb\x1b\nc", "a\x1b[31mb\nc"},
		"a colour broken off":      {"a\x1b[3\nb", "a\nb"},
		"a colour without an end":  {"a\x1b[" + strings.Repeat("1;", 100) + "mb", "ab"},
		"half a character at last": {"a\xe6\x97", "a"},
	} {
		t.Run(name, func(t *testing.T) {
			for cut := range len(tt.in) + 1 {
				var out bytes.Buffer
				s := NewScreen(&out, func() int { return 80 })
				for _, piece := range []string{tt.in[:cut], tt.in[cut:]} {
					if n, err := s.Write([]byte(piece)); n != len(piece) || err != nil {
						t.Fatalf("wrote %d of %d: %v", n, len(piece), err)
					}
				}
				if out.String() != tt.want {
					t.Fatalf("cut at %d: got %q, want %q", cut, out.String(), tt.want)
				}
			}
		})
	}
}

// For random input, colours, tabs and newlines are the only controls that pass the filter.
func TestScreenPassesNoControlsExceptColours(t *testing.T) {
	alphabet := []rune("\x1b\x1b\x1b[[]PX^_\\\a\b\r\n\t\x18\u009b\u009d\u0090\u009c\u202e;:?0123mHJabc é日")
	rapid.Check(t, func(t *rapid.T) {
		var out bytes.Buffer
		s := NewScreen(&out, func() int { return 80 })
		for _, piece := range rapid.SliceOf(rapid.StringOf(rapid.SampledFrom(alphabet))).Draw(t, "pieces") {
			if _, err := s.Write([]byte(piece)); err != nil {
				t.Fatal(err)
			}
		}
		left := out.String()
		for {
			before, behind, found := strings.Cut(left, "\x1b")
			for _, r := range before {
				if (isControl(r) && r != '\n' && r != '\t') || r == utf8.RuneError {
					t.Fatalf("%q is left in %q", r, out.String())
				}
			}
			if !found {
				return
			}
			parameters, rest, ends := strings.Cut(behind, "m")
			if !ends || !strings.HasPrefix(parameters, "[") || strings.Trim(parameters[1:], "0123456789;:") != "" {
				t.Fatalf("%q is left in %q", "\x1b"+behind, out.String())
			}
			left = rest
		}
	})
}

func TestScreenResetsColours(t *testing.T) {
	for in, want := range map[string]string{
		"a":                    "a",
		"\x1b[31ma":            "\x1b[31ma\x1b[0m",
		"\x1b[31ma\x1b[0m":     "\x1b[31ma\x1b[0m",
		"\x1b[31ma\x1b[m":      "\x1b[31ma\x1b[m",
		"\x1b[0m\x1b[8mhidden": "\x1b[0m\x1b[8mhidden\x1b[0m",
	} {
		var out bytes.Buffer
		s := NewScreen(&out, func() int { return 80 })
		if _, err := s.Write([]byte(in)); err != nil {
			t.Fatal(err)
		}
		s.Reset()
		s.Reset()
		if out.String() != want {
			t.Errorf("%q: got %q, want %q", in, out.String(), want)
		}
	}
}

func TestClean(t *testing.T) {
	for in, want := range map[string]string{
		"a b": "a b", "a\nb\tc": "a b c", "\x1b[2J": `\x1b[2J`, "a\x7f\u0085": `a\x7f\x85`, "\xff": "\ufffd", "x\u202ey": `x\u202ey`, "日本": "日本",
	} {
		if got := Clean(in); got != want {
			t.Errorf("Clean(%q) = %q, want %q", in, got, want)
		}
	}
}
