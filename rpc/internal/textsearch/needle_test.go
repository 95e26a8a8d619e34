package textsearch

import (
	"testing"
	"unicode"
)

func TestIn(t *testing.T) {
	for _, c := range []struct {
		text, data string
		want       bool
	}{
		{"ada@Example.org", `{"to":"ADA@example.ORG"}`, true},
		{"müller", `{"name": "M\u00fcller"}`, true},
		{"müller", "\xff\x00MÜLLER", true},
		{"müller", "muller", false},
		{"a&b", `"a\u0026b"`, true},
		{"http://x", `"http:\/\/x"`, true},
		{`say "hi"`, `"say \"hi\""`, true},
		{`C:\new`, `"C:\\new"`, true},
		{`C:\new`, `C:\new`, true},
		{"new", `C:\new`, true},
		{"nancy", `{"s":"one\nancy"}`, false},
		{"00eb", `"Zo\u00eb"`, false},
		{`\u00eb`, `"Zo\u00eb"`, true},
		{"οδος", "ΟΔΟΣ", true},
		{"ılık", "ılık", true},
		{"istanbul", `"\u0130stanbul"`, true},
		{"STRASSE", "Straße", true},
		{"Straße", "STRASSE", true},
		{"strase", "Straße", false},
		{"🙂", `"\ud83d\ude42"`, true},
		{"x", `\ud83d\`, false},
		{"x", `\u12`, false},
		{"x", "", false},
	} {
		if got := New(c.text).In([]byte(c.data)); got != c.want {
			t.Errorf("%q in %q: got %v", c.text, c.data, got)
		}
	}
}

func TestEveryLetterIsFoundByItsFoldedForm(t *testing.T) {
	for r := range unicode.MaxRune {
		letter := []byte(string(r))
		if unicode.IsLetter(r) && !New(string(foldCase(letter))).In(letter) {
			t.Errorf("%U is not found by %q", r, foldCase(letter))
		}
	}
}

func TestLowerASCIIChangesOnlyCapitalLetters(t *testing.T) {
	for pair := range uint64(1 << 16) {
		want := pair
		for _, shift := range []int{0, 8} {
			if c := byte(pair >> shift); 'A' <= c && c <= 'Z' {
				want += ('a' - 'A') << shift
			}
		}
		const everyPair = 0x0001000100010001
		if got := lowerASCII(pair * everyPair); got != want*everyPair {
			t.Fatalf("%04x: got %016x, want %04x in each quarter", pair, got, want)
		}
	}
}
