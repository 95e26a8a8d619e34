package tidy

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

const (
	modulePath = "github.com/taskraft/taskraft"
	repoRoot   = "../.."
)

// listedPackage is the output of `go list` for one package.
type listedPackage struct {
	ImportPath   string
	Dir          string
	Name         string
	Export       string
	Standard     bool
	GoFiles      []string
	TestGoFiles  []string
	XTestGoFiles []string
	Error        *struct{ Err string }
}

// parsedPackage is a parsed package of this module. Type information covers only its non-test
// files.
type parsedPackage struct {
	path  string // relative to the module: "fsm", "cmd/taskraft", "."
	name  string
	files []*sourceFile // sorted by name
	types *types.Package
	info  *types.Info
}

// sourceFile is one Go source file.
type sourceFile struct {
	*ast.File
	name      string // relative to the module, with slashes
	test      bool
	generated bool
}

// sourceTree holds every package of the module, with its files.
type sourceTree struct {
	fset        *token.FileSet
	pkgs        []*parsedPackage
	buildErrors []error // errors of the packages that do not compile, which are not in pkgs
}

// loadTreeOnce parses and type-checks the module once for all tests.
var loadTreeOnce = sync.OnceValues(func() (*sourceTree, error) {
	packages, err := listPackages()
	if err != nil {
		return nil, err
	}
	exports := make(map[string]string)
	for _, p := range packages {
		exports[p.ImportPath] = p.Export
	}
	t := &sourceTree{fset: token.NewFileSet()}
	imports := importer.ForCompiler(t.fset, "gc", func(path string) (io.ReadCloser, error) {
		if exports[path] == "" {
			return nil, fmt.Errorf("no export data for %s", path)
		}
		return os.Open(exports[path])
	})
	for _, p := range packages {
		if p.Standard || !isWithin(p.ImportPath, modulePath) {
			continue
		}
		if p.Error != nil {
			t.buildErrors = append(t.buildErrors, errors.New(strings.TrimSpace(p.Error.Err)))
			continue
		}
		parsed, err := t.parsePackage(p, imports)
		if err != nil {
			t.buildErrors = append(t.buildErrors, err)
			continue
		}
		t.pkgs = append(t.pkgs, parsed)
	}
	return t, nil
})

func listPackages() ([]*listedPackage, error) {
	cmd := exec.Command("go", "list", "-e", "-deps", "-export",
		"-json=ImportPath,Dir,Name,Export,Standard,GoFiles,TestGoFiles,XTestGoFiles,Error", "./...")
	cmd.Dir = repoRoot
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	var packages []*listedPackage
	dec := json.NewDecoder(bytes.NewReader(out))
	for {
		p := new(listedPackage)
		switch err := dec.Decode(p); {
		case errors.Is(err, io.EOF):
			return packages, nil
		case err != nil:
			return nil, fmt.Errorf("go list: %w", err)
		}
		packages = append(packages, p)
	}
}

func (t *sourceTree) parsePackage(p *listedPackage, imports types.Importer) (*parsedPackage, error) {
	out := &parsedPackage{path: strings.TrimPrefix(strings.TrimPrefix(p.ImportPath, modulePath), "/"), name: p.Name}
	var nonTestFiles []*ast.File
	for i, names := range [][]string{p.GoFiles, p.TestGoFiles, p.XTestGoFiles} {
		for _, name := range names {
			f, err := t.parseFile(filepath.Join(p.Dir, name))
			if err != nil {
				return nil, err
			}
			f.name, f.test = out.path+"/"+name, i > 0
			out.files = append(out.files, f)
			if !f.test {
				nonTestFiles = append(nonTestFiles, f.File)
			}
		}
	}
	out.info = &types.Info{
		Types: make(map[ast.Expr]types.TypeAndValue),
		Uses:  make(map[*ast.Ident]types.Object),
		Defs:  make(map[*ast.Ident]types.Object),
	}
	conf := types.Config{Importer: imports}
	checked, err := conf.Check(p.ImportPath, t.fset, nonTestFiles, out.info)
	if err != nil {
		return nil, fmt.Errorf("type-check %s: %w", p.ImportPath, err)
	}
	out.types = checked
	return out, nil
}

func (t *sourceTree) parseFile(path string) (*sourceFile, error) {
	f, err := parser.ParseFile(t.fset, path, nil, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	return &sourceFile{File: f, generated: ast.IsGenerated(f)}, nil
}

// position returns file:line of a node, the file relative to the module.
func (t *sourceTree) position(f *sourceFile, n ast.Node) string {
	return fmt.Sprintf("%s:%d", f.name, t.fset.Position(n.Pos()).Line)
}

func TestPackagesCompile(t *testing.T) {
	for _, err := range loadTree(t).buildErrors {
		t.Error(err)
	}
}

// loadTree returns the parsed module, or fails the test.
func loadTree(t *testing.T) *sourceTree {
	t.Helper()
	tr, err := loadTreeOnce()
	if err != nil {
		t.Fatal(err)
	}
	return tr
}

// isWithin reports whether path is prefix or lies below it.
func isWithin(path, prefix string) bool {
	return path == prefix || strings.HasPrefix(path, prefix+"/")
}
