package tidy

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// noTransition lists the functions outside fsm/lifecycle*.go that set Task.State without moving a
// stored task to another state.
var noTransition = map[string]string{
	"fsm/internal/record/snapshot.go FromProto": "decodes a task from a snapshot",
	"fsm/internal/record/packing.go Unpack":     "unpacks a task",
	"fsm/internal/record/summary.go StandIn":    "rebuilds a finished task from its summary",
	"fsm/snapshot_local_v2.go loadSpilled":      "decodes a ready task from a snapshot",
	"fsm/snapshot_local_v2.go decodeTask":       "decodes a succeeded task from a snapshot",
	"fsm/queue_pool.go unindexReady":            "removes a temporary copy from the ready index",
	"fsm/batch_stage.go previewDeferredTask":    "shows a task that is not stored yet",
}

// TestStateChangesInLifecycleFiles enforces the promise at the top of fsm/lifecycle.go: the files with that
// prefix contain every state transition of a task.
func TestStateChangesInLifecycleFiles(t *testing.T) {
	tree := loadTree(t)
	used := make(map[string]bool)
	for _, p := range tree.pkgs {
		if p.path != "fsm" && p.path != "fsm/internal/record" {
			continue
		}
		state := stateField(p.types)
		for _, f := range p.files {
			if f.test || strings.HasPrefix(f.name, "fsm/lifecycle") {
				continue
			}
			for _, decl := range f.Decls {
				where := f.name
				if fn, ok := decl.(*ast.FuncDecl); ok {
					where += " " + fn.Name.Name
				}
				for _, write := range findFieldWrites(state, decl, p.info) {
					used[where] = true
					if noTransition[where] == "" {
						t.Errorf("%s sets Task.State: move the transition to one of fsm/lifecycle*.go", tree.position(f, write))
					}
				}
			}
		}
	}
	for where := range noTransition {
		if !used[where] {
			t.Errorf("%s no longer sets Task.State: remove it from noTransition", where)
		}
	}
}

func stateField(p *types.Package) types.Object {
	field, _, _ := types.LookupFieldOrMethod(p.Scope().Lookup("Task").Type(), false, p, "State")
	return field
}

// findFieldWrites returns the nodes below n that assign a field, name it in a literal or take its
// address.
func findFieldWrites(field types.Object, n ast.Node, info *types.Info) (writes []ast.Node) {
	check := func(targets ...ast.Expr) {
		for _, x := range targets {
			x = ast.Unparen(x)
			if selector, ok := x.(*ast.SelectorExpr); ok {
				x = selector.Sel
			}
			if id, ok := x.(*ast.Ident); ok && info.Uses[id] == field {
				writes = append(writes, id)
			}
		}
	}
	ast.Inspect(n, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.AssignStmt:
			check(n.Lhs...)
		case *ast.IncDecStmt:
			check(n.X)
		case *ast.KeyValueExpr:
			if _, ok := n.Key.(*ast.Ident); ok {
				check(n.Key)
			}
		case *ast.UnaryExpr:
			if n.Op == token.AND {
				check(n.X)
			}
		}
		return true
	})
	return writes
}

func TestWritesOfStateAreFound(t *testing.T) {
	const code = `package x
type Task struct{ ID, State int }
type Other struct{ State int }
func f(t *Task, o *Other) {
	t.State = 1
	t.ID, t.State = 1, 2
	t.State++
	_ = Task{State: 1}
	_ = &t.State
	o.State, _ = t.State, Other{State: 1}
	_ = map[int]int{t.State: 1}
}`
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, "x.go", code, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	info := &types.Info{Uses: make(map[*ast.Ident]types.Object)}
	p, err := new(types.Config).Check("x", fset, []*ast.File{f}, info)
	if err != nil {
		t.Fatal(err)
	}
	var lines []int
	for _, write := range findFieldWrites(stateField(p), f, info) {
		lines = append(lines, fset.Position(write.Pos()).Line)
	}
	if want := []int{5, 6, 7, 8, 9}; !slices.Equal(lines, want) {
		t.Errorf("writes found in lines %v, want %v", lines, want)
	}
}
