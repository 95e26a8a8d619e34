package e2e

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestTypeScriptFromOpenAPI generates TypeScript types from the OpenAPI description, which must
// cause no warning. A program that uses the types must compile and submit a task.
func TestTypeScriptFromOpenAPI(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	url := "http://" + leader.HTTP

	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS(filepath.Join("testdata", "typescript"))))
	must(t, os.WriteFile(filepath.Join(dir, "package.json"), []byte(`{"type": "module"}`), 0o600))
	run := func(name string, args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(withTimeout(t, 2*time.Minute), name, args...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", filepath.Base(name), err, out)
		}
		return strings.TrimSpace(string(out))
	}
	tools, err := filepath.Abs(filepath.Join(repoRoot, ".tools", "typescript", "node_modules", ".bin"))
	must(t, err)
	if out := run(filepath.Join(tools, "openapi-typescript"), url+"/openapi3.json", "-o", "schema.d.ts"); strings.Contains(strings.ToLower(out), "warn") {
		t.Errorf("the generator warns: %s", out)
	}
	run(filepath.Join(tools, "tsc"), "--strict", "--target", "es2022", "--module", "nodenext", "--lib", "es2022,dom", "submit.ts")
	id := run("node", "submit.js", url)
	if a := mustHTTP(t, http.StatusOK, "GET", url+"/v1/tasks/"+id, ""); a.body["spec"].(map[string]any)["kind"] != "send" {
		t.Errorf("task %q is %v", id, a.body)
	}
}
