package cmdline

import (
	"strings"
	"testing"
)

func TestSummary(t *testing.T) {
	for _, c := range []struct{ kind, payload, want string }{
		{"command", `{"argv":["gzip","a b.txt"],"dir":"/tmp"}`, "gzip 'a b.txt'"},
		{"send", "{\n  \"to\": \"ann\"\n}\n", `{ "to": "ann" }`},
		{"send", "", ""},
		{"send", " 東京\u00a0\u2003Zürich\r\n", "東京 Zürich"},
		{"send", strings.Repeat("a", 200) + "  ", strings.Repeat("a", 200)},
		{"send", strings.Repeat("a", 200) + "  b", strings.Repeat("a", 197) + "…"},
		{"send", strings.Repeat("a ", 200) + "\x1b", ""},
		{"send", "\x01\x02abc", ""},
		{"send", "abc\xff", ""},
		{"send", strings.Repeat("é", 1000), strings.Repeat("é", 98) + "…"},
	} {
		if got := Summary(c.kind, []byte(c.payload)); got != c.want {
			t.Errorf("Summary(%s, %.30q) = %q, want %q", c.kind, c.payload, got, c.want)
		}
	}
}
