package tidy

import (
	"go/ast"
	"go/token"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// declaredNames returns the full names of the module's functions, methods, types and global
// variables, without the module's path: "fsm.New", "(*fsm.Machine).Apply", "fsm.Machine". A check that
// looks for a name must find it here, because it would pass silently after a rename.
func declaredNames(t *testing.T) []string {
	t.Helper()
	names := make(map[string]bool)
	for _, p := range loadTree(t).pkgs {
		for _, object := range p.info.Defs {
			if fn, ok := object.(*types.Func); ok {
				names[strings.ReplaceAll(fn.FullName(), modulePath+"/", "")] = true
			} else if object != nil && object.Parent() == p.types.Scope() {
				names[p.path+"."+object.Name()] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(names))
}

func TestUnfilteredSourcesExist(t *testing.T) {
	declared := declaredNames(t)
	for source := range unfiltered {
		if !slices.Contains(declared, strings.TrimPrefix(source, "*")) {
			t.Errorf("%s does not exist: update unfiltered", source)
		}
	}
}

func TestLevelMethodsExist(t *testing.T) {
	declared := declaredNames(t)
	for _, method := range slices.Concat(levelGetters, levelCheckers) {
		if !slices.ContainsFunc(declared, func(name string) bool { return strings.HasSuffix(name, ")."+method) }) {
			t.Errorf("no type has the method %s: update levels_test.go", method)
		}
	}
}

func TestLayersNameExistingPackages(t *testing.T) {
	pkgs := loadTree(t).pkgs
	for _, l := range layers {
		for _, path := range append([]string{l.dir}, l.local...) {
			path = strings.TrimSuffix(path, "/…")
			if !slices.ContainsFunc(pkgs, func(p *parsedPackage) bool { return isWithin(p.path, path) }) {
				t.Errorf("the layer %s names %s, which does not exist", l.dir, path)
			}
		}
	}
}

// TestBudgetFramesExist checks the frames by which make bench-budget attributes CPU time. The time of a
// function that was renamed would go to another stage.
func TestBudgetFramesExist(t *testing.T) {
	// perf writes "(*fsm.Machine).Apply" as "fsm.(*Machine).Apply".
	pointerReceiver := regexp.MustCompile(`^\(\*(.*)\.(\w+)\)`)
	var symbols []string
	for _, name := range declaredNames(t) {
		symbols = append(symbols, pointerReceiver.ReplaceAllString(name, "$1.(*$2)"))
	}
	ownFrame := regexp.MustCompile(`\.\(\*|^(cluster|lab)/`)
	checked := 0
	for _, p := range loadTree(t).pkgs {
		for _, f := range p.files {
			if p.path != "e2e/budget" || f.test {
				continue
			}
			for n := range ast.Preorder(f.File) {
				literal, ok := n.(*ast.BasicLit)
				if !ok || literal.Kind != token.STRING {
					continue
				}
				frame, _ := strconv.Unquote(literal.Value) // the file compiles
				if !ownFrame.MatchString(frame) {
					continue
				}
				checked++
				if !slices.ContainsFunc(symbols, func(symbol string) bool { return strings.Contains(symbol, frame) }) {
					t.Errorf("%s: no function matches the frame %q", f.name, frame)
				}
			}
		}
	}
	if checked == 0 {
		t.Error("found no frame: the pattern is wrong")
	}
}
