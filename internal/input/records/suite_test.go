package records

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"
)

// loadPublicSuite returns the files of a public test suite that is stored next to the repository.
// It skips the test if the suite is missing.
func loadPublicSuite(t *testing.T, kind string) map[string]string {
	t.Helper()
	dir := filepath.Join("..", "..", "..", "..", "shared", "cases", "public", kind)
	files, err := os.ReadDir(dir)
	if err != nil {
		t.Skipf("the texts are not here: %v", err)
	}
	texts := make(map[string]string)
	for _, f := range files {
		data, err := os.ReadFile(filepath.Join(dir, f.Name()))
		if err != nil {
			t.Fatal(err)
		}
		texts[f.Name()] = string(data)
	}
	return texts
}

// Each text arrives in a record byte for byte. Only texts with duplicate keys are rejected.
func TestPublicJSON(t *testing.T) {
	for name, text := range loadPublicSuite(t, "json") {
		var records []Record
		var failed error
		for r, err := range Read(strings.NewReader(`{"payload":`+text+`}`), testOptions) {
			if err != nil {
				failed = err
				break
			}
			records = append(records, r)
		}
		if strings.Contains(name, "duplicated_key") {
			if failed == nil || !strings.Contains(failed.Error(), "duplicate key") {
				t.Errorf("%s: error %v, want a refusal", name, failed)
			}
			continue
		}
		var got map[string]json.RawMessage
		if failed != nil || len(records) != 1 || json.Unmarshal(records[0].Data, &got) != nil {
			t.Errorf("%s: error %v, %d records", name, failed, len(records))
			continue
		}
		if want := bytes.TrimSpace([]byte(text)); !bytes.Equal(got["payload"], want) {
			t.Errorf("%s: got %s, want %s", name, got["payload"], want)
		}
	}
}

// Each text yields the same value as the YAML library does. None of the texts has dates or other
// ambiguous scalars.
func TestPublicYAML(t *testing.T) {
	for name, text := range loadPublicSuite(t, "yaml") {
		o := testOptions
		o.Name = name
		var want any
		if yaml.Unmarshal([]byte(text), &want) != nil { // the library lacks a few forms, which must be rejected
			if _, err := readAll(text, o); err == nil {
				t.Errorf("%s: read, although the library refuses it", name)
			}
			continue
		}
		if name == "CUP7.yaml" || name == "7FWL.yaml" || name == "C2DT.yaml" { // a custom tag or a lone key, which is probably text
			if _, err := readAll(text, o); err == nil {
				t.Errorf("%s: read, although text is lost", name)
			}
			continue
		}
		list, ok := want.([]any)
		if !ok {
			list = []any{want}
		}
		var got []any
		for r, err := range Read(strings.NewReader(text), o) {
			var v any
			if err == nil {
				err = json.Unmarshal(r.Data, &v)
			}
			if err != nil {
				t.Errorf("%s: %v", name, err)
				break
			}
			got = append(got, v)
		}
		if diff := cmp.Diff(viaJSON(t, list), any(got)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

// viaJSON converts a value to the types that package json uses.
func viaJSON(t *testing.T, v any) (out any) {
	t.Helper()
	data, err := json.Marshal(v)
	if err == nil {
		err = json.Unmarshal(data, &out)
	}
	if err != nil {
		t.Fatal(err)
	}
	return out
}
