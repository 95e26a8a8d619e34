package tidy

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// TestImportersOfFSMStaySmall compiles packages that do nothing but name a type of fsm. The size of
// the result measures the work that the compiler repeats for each of the dozens of real importers,
// in every build.
func TestImportersOfFSMStaySmall(t *testing.T) {
	for name, limit := range map[string]int64{"Task": 600 << 10, "Applied": 600 << 10, "Machine": 1500 << 10} {
		dir := t.TempDir()
		source := filepath.Join(dir, "importer.go")
		archive := filepath.Join(dir, "importer.a")
		text := fmt.Appendf(nil, "package importer\nimport %q\nfunc Use(*fsm.%s) {}\n", "github.com/taskraft/taskraft/fsm", name)
		if err := os.WriteFile(source, text, 0o600); err != nil {
			t.Fatal(err)
		}
		build := exec.CommandContext(t.Context(), "go", "build", "-o", archive, source)
		build.Dir = repoRoot
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		info, err := os.Stat(archive)
		if err != nil {
			t.Fatal(err)
		}
		if info.Size() > limit {
			t.Errorf("a package that names fsm.%s compiles to %d bytes, want at most %d: a generic type has become reachable "+
				"from its fields or method signatures (see fsm/internal/ordered)", name, info.Size(), limit)
		}
	}
}
