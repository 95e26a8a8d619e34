package tidy

import (
	"go/ast"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestUnracedPackagesStartNoGoroutine checks the packages that scripts/unit.sh tests without the
// race detector. They must start no goroutines, except in functions that the script names.
func TestUnracedPackagesStartNoGoroutine(t *testing.T) {
	data, err := os.ReadFile(filepath.Join(repoRoot, "scripts/unit.sh"))
	if err != nil {
		t.Fatal(err)
	}
	script := string(data)
	alone := regexp.MustCompile(`(?m)^alone=\((.*?)\)`).FindStringSubmatch(script)
	if alone == nil {
		t.Fatal("scripts/unit.sh does not say what it tests without the race detector")
	}
	packages := strings.Fields(alone[1])
	tree := loadTree(t)
	for _, p := range tree.pkgs {
		if !slices.Contains(packages, "./"+p.path) {
			continue
		}
		for _, f := range p.files {
			for _, d := range f.Decls {
				if fn, ok := d.(*ast.FuncDecl); ok && startsGoroutine(fn) && !strings.Contains(script, fn.Name.Name) {
					t.Errorf("%s: %s starts a goroutine, in a package that scripts/unit.sh tests without the race detector", tree.fset.Position(fn.Pos()), fn.Name.Name)
				}
			}
		}
	}
}

func startsGoroutine(fn *ast.FuncDecl) (starts bool) {
	ast.Inspect(fn, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt:
			starts = true
		case *ast.SelectorExpr:
			starts = starts || n.Sel.Name == "Go"
		}
		return true
	})
	return starts
}
