package show

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"
	"pgregory.net/rapid"
)

func toYAML(data []byte) ([]byte, error) { return new(yamlWriter).appendDocument(nil, data) }

// Unless these strings are quoted, some YAML parsers read them as numbers, dates, booleans or null.
func TestYAMLQuotesAmbiguousStrings(t *testing.T) {
	for _, text := range []string{
		"no", "No", "yes", "on", "OFF", "y", "N", "true", "null", "~", "=", "<<", "", ".inf", "-.INF", ".nan",
		"12", "-1", "+1", "1_000", "0o7", "0777", "0x1F", "0b11", "1e3", "1.5", ".5", "._", "12:30:45", "190:20:30.15",
		"2026-12-24", "2026-12-24T00:00:00Z", "2001-12-14 21:59:43.10 -5", "a\x7fb", "a\u0085b", "a\u2028b", "\x1b[31m", " x", "x ", "\ufeffx",
	} {
		data, err := json.Marshal(map[string]string{"v": text})
		if err != nil {
			t.Fatal(err)
		}
		got, err := toYAML(data)
		if err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		if !strings.HasPrefix(string(got), `v: "`) {
			t.Errorf("%q is written as %s", text, got)
		}
	}
}

func TestYAMLOfJSON(t *testing.T) {
	in := `{"b":{"no":"5m","list":["a b",{"x":1.50,"y":true,"z":null},[]]},"a":"one\ntwo\n","none":{}}`
	want := `b:
  "no": 5m
  list:
    - a b
    - x: 1.50
      "y": true
      z: null
    - []
a: |
  one
  two
none: {}
`
	got, err := toYAML([]byte(in))
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, string(got)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	for _, bad := range []string{`{"a":`, `[1,`, ``, `{]`} {
		if out, err := toYAML([]byte(bad)); err == nil {
			t.Errorf("%q becomes %q", bad, out)
		}
	}
}

func TestYAMLStringsRoundTrip(t *testing.T) {
	alphabet := []rune("0123abefnoxyzENOT-+.:_~=<>!&*?|%@'\"#,[]{}\\ \t\n\r\x00\x1b\x7f\u0085\u00a0\u2028\ufeffé日😀")
	rapid.Check(t, func(t *rapid.T) {
		want := rapid.MapOf(rapid.StringOf(rapid.SampledFrom(alphabet)), rapid.StringOf(rapid.SampledFrom(alphabet))).Draw(t, "texts")
		data, err := json.Marshal(want)
		if err != nil {
			t.Fatal(err)
		}
		text, err := toYAML(data)
		if err != nil {
			t.Fatal(err)
		}
		got := map[string]string{}
		if err := yaml.Unmarshal(text, &got); err != nil {
			t.Fatalf("%v in\n%s", err, text)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Fatalf("(-want +got):\n%s\n%s", diff, text)
		}
	})
}
