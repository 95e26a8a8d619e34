package traceback

import (
	"strings"
	"testing"
)

func TestSummary(t *testing.T) {
	const frame = "  File \"a.py\", line 1, in f\n    g()\n"
	for _, c := range []struct{ text, want string }{
		{"", ""},
		{"TypeError: fetch failed\nCaused by: Error: refused\n    at f (/a.js:1:2)", "TypeError: fetch failed Caused by: Error: refused"},
		{"ExceptionGroup: two\n\n" + frame + "\nMember 1 of 2: KeyError: 7\n\n" + frame, "KeyError: 7"},
		{pythonHeader + ":\n" + frame + "KeyError: 7", "KeyError: 7"},
		{pythonHeader, pythonHeader},
		{"panic: no\ngoroutine 7 [running]:", "panic: no"},
		{strings.Repeat("é", 200), strings.Repeat("é", 126) + "…"},
	} {
		if got := Summary(c.text); got != c.want {
			t.Errorf("%q:\n got %q\nwant %q", c.text, got, c.want)
		}
	}
}
