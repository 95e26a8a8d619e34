package contexts

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

func TestSavedContextsAreReadAgain(t *testing.T) {
	path := filepath.Join(t.TempDir(), "taskraft", "contexts.yaml")
	f, err := Open(path)
	if err != nil || len(f.Names()) > 0 {
		t.Fatalf("without a file: %v, %v", f, err)
	}
	f.Current = "prod"
	f.Contexts["prod"] = Context{Masters: []string{"10.0.0.1:7400"}, Token: "tktok1_a"}
	f.Contexts["012"] = Context{Masters: []string{"n1:7400", "n2:7400"}, Token: "tktok1_b"}
	for range 2 { // the second Save replaces an existing file
		if err := f.Save(); err != nil {
			t.Fatal(err)
		}
	}
	again, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(f, again, cmpopts.IgnoreUnexported(File{})); diff != "" {
		t.Errorf("(-saved +read):\n%s", diff)
	}
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file has mode %v, %v; want 0600", info.Mode(), err)
	}
	if left, err := os.ReadDir(filepath.Dir(path)); err != nil || len(left) != 1 {
		t.Errorf("the directory has %v, %v; want one file", left, err)
	}
}

func TestOpenRejectsExposedOrInvalidFiles(t *testing.T) {
	dir := t.TempDir()
	for name, tt := range map[string]struct {
		mode       os.FileMode
		text, want string
	}{
		"others":  {0o644, "contexts: {}", "tokens are readable by other users"},
		"group":   {0o640, "contexts: {}", "chmod 600"},
		"no YAML": {0o600, "contexts: [tktok1_secret", "is not valid YAML"},
		"a list":  {0o600, "- tktok1_secret", "is not valid YAML"},
	} {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(tt.text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(path, tt.mode); err != nil {
			t.Fatal(err)
		}
		_, err := Open(path)
		if err == nil || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: got %v, want %q and nothing of the token", name, err, tt.want)
		}
	}
}
