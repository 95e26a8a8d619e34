package dashboard

import (
	"strings"
	"testing"
)

func TestPrettyPayload(t *testing.T) {
	long := strings.Repeat("x", 80)
	for _, tt := range []struct{ name, data, want string }{
		{"text", "plain\ntext", "plain\ntext"},
		{"short", `{"argv":["echo","hello"],"n":1.10,"on":true,"none":null,"in":{}}`, "{\n  \"argv\": [\"echo\", \"hello\"],\n  \"n\": 1.10,\n  \"on\": true,\n  \"none\": null,\n  \"in\": {}\n}"},
		{"inline", `{"a":[1,{"b":2,"c":[]}],"d":"<ä>"}`, `{"a": [1, {"b": 2, "c": []}], "d": "<ä>"}`},
		{"lines", `{"log":"one\ntwo\n","n":12345678901234567890}`, "{\n  \"log\": |\n    one\n    two\n  \"n\": 12345678901234567890\n}"},
		{"escapes", `{"a":"\u003cb\u003e\u0026 \"quoted\" \\d"}`, `{"a": "<b>& \"quoted\" \\d"}`},
		{"a text alone", `"one\ntwo"`, "one\ntwo"},
		{"long", `["` + long + `"]`, "[\n  \"" + long + "\"\n]"},
		{"bytes", "\x00\xff", "00000000  00 ff                                             |..|\n"},
	} {
		if got := prettyPayload([]byte(tt.data)); got != tt.want {
			t.Errorf("%s: got\n%s\nwant\n%s", tt.name, got, tt.want)
		}
	}
	deep := strings.Repeat("[", 5000) + strings.Repeat("]", 5000)
	if n := len(prettyPayload([]byte(deep))); n > 3*len(deep) {
		t.Errorf("%d bytes of brackets become %d", len(deep), n)
	}
}
