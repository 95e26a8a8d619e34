package taskinput

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Every text of a public JSON test suite arrives in the payload byte for byte.
func TestPublicJSONSuite(t *testing.T) {
	files, err := filepath.Glob("../../../../shared/cases/public/json/y_*.json")
	if err != nil || len(files) == 0 {
		t.Skip("the texts of JSONTestSuite are not beside the repository")
	}
	for _, name := range files {
		data, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		want := strings.Trim(string(data), " \t\r\n")
		keys := []string{"json"}
		if want[0] != '"' && want != "null" { // as a payload, a string is base64 and null is no payload
			keys = append(keys, "payload")
		}
		for _, key := range keys {
			spec, _, err := ParseTask([]byte(`{"on_dead": [{"` + key + `": ` + string(data) + `, "kind": "k"}]}`))
			if err != nil {
				t.Errorf("%s as %s: %v", filepath.Base(name), key, err)
			} else if got := spec.GetOnDead()[0]; string(got.GetPayload()) != want || got.GetContentType() != "application/json" {
				t.Errorf("%s as %s: got %q of type %q, want %q", filepath.Base(name), key, got.GetPayload(), got.GetContentType(), want)
			}
		}
	}
}
