package textsearch

import "testing"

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
