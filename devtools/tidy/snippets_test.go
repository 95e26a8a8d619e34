package tidy

import (
	"errors"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// goBlock is a block of Go in a page, with the comment above it if there is one.
var goBlock = regexp.MustCompile("(?s)(<!--[^\n]*-->\n)?```go\n(.*?)```")

// snippetImports are the packages that a snippet may use without importing them.
var snippetImports = []string{
	"context", "database/sql", "errors", "fmt", "net", "net/http", "os", "os/signal", "syscall", "testing", "time",
	"github.com/taskraft/taskraft/client", "github.com/taskraft/taskraft/outbox", "github.com/taskraft/taskraft/task",
	"github.com/taskraft/taskraft/tasktest", "github.com/taskraft/taskraft/worker", "github.com/taskraft/taskraft/worker/command",
}

// snippetScope declares the identifiers that the manual's snippets assume in the reader's
// application.
const snippetScope = `
type (
	Mail struct{ To, Text string }
	Order struct{}
	Receipt struct{}
)
var (
	ctx context.Context
	c *client.Client
	db *sql.DB
	tx *sql.Tx
	id uint64
	payload []byte
	handler worker.Handler
	SendMail *task.Definition[Mail, int]
	sendMail func(context.Context, Mail) (int, error)
	charge func(context.Context, Order, string) (Receipt, error)
	refund func(context.Context, Receipt) error
	signUp func(context.Context, *client.Client, string)
)
`

// TestGoSnippetsCompile type-checks the Go snippets of the user's manual against the SDK. Blocks with
// a comment above them are quotes or whole files, which other tests check.
func TestGoSnippetsCompile(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	fset := token.NewFileSet()
	packages := snippetImporter(t, fset)
	var header strings.Builder
	header.WriteString("package snippet\n")
	for _, path := range snippetImports {
		header.WriteString("import " + strconv.Quote(path) + "\n")
	}
	header.WriteString(snippetScope)
	found := 0
	for _, part := range []string{"start", "guides", "sdks"} {
		pages, err := filepath.Glob(filepath.Join(repoRoot, "docs", part, "*.md"))
		if err != nil {
			t.Fatal(err)
		}
		for _, page := range pages {
			text, err := os.ReadFile(page)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range goBlock.FindAllStringSubmatch(string(text), -1) {
				if m[1] != "" {
					continue
				}
				found++
				if err := checkSnippet(fset, packages, header.String(), m[2]); err != nil {
					t.Errorf("%s: %v in\n%s", page, err, m[2])
				}
			}
		}
	}
	if found == 0 {
		t.Error("no page has a Go snippet: the pattern is wrong")
	}
}

// checkSnippet type-checks declarations or statements. A snippet may leave variables unused.
func checkSnippet(fset *token.FileSet, packages types.Importer, header, code string) error {
	if !strings.HasPrefix(code, "func ") {
		code = "func _() error {\n" + code + "return nil\n}"
	}
	file, err := parser.ParseFile(fset, "snippet", header+code, 0)
	if err != nil {
		return err
	}
	var problems []error
	config := types.Config{Importer: packages, Error: func(err error) {
		if !strings.Contains(err.Error(), " and not used") {
			problems = append(problems, err)
		}
	}}
	_, _ = config.Check("snippet", fset, []*ast.File{file}, nil) // config.Error gets every error
	return errors.Join(problems...)
}

// snippetImporter reads the types of snippetImports from the build cache.
func snippetImporter(t *testing.T, fset *token.FileSet) types.Importer {
	t.Helper()
	args := append([]string{"list", "-export", "-f", "{{.ImportPath}} {{.Export}}"}, snippetImports...)
	list := exec.CommandContext(t.Context(), "go", args...)
	list.Dir, list.Stderr = repoRoot, t.Output()
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	exports := map[string]string{}
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[path] = file
	}
	return importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
}
