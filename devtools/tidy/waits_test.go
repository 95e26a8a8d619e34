package tidy

import (
	"go/ast"
	"regexp"
	"strings"
	"testing"
)

// TestNoTimeSleep forbids fixed waits. A test that sleeps is slow on a fast machine and flaky on a
// slow one, and product code that sleeps cannot be stopped.
func TestNoTimeSleep(t *testing.T) {
	tree := loadTree(t)
	forEachCall(tree, func(f *sourceFile, call *ast.CallExpr, name string) {
		if name != "time.Sleep" || (f.test && (importsPackage(f, "testing/synctest") || hasSimulatesComment(tree, f, call))) {
			return
		}
		if f.test {
			t.Errorf("%s: time.Sleep in a test outside a testing/synctest bubble: wait for the event itself, with a deadline", tree.position(f, call))
			return
		}
		t.Errorf("%s: time.Sleep cannot be interrupted: wait on a timer and the context", tree.position(f, call))
	})
}

// hasSimulatesComment reports whether a comment on the call's line contains "simulates". That word
// marks a sleep that models something slow, such as a disk or a network.
func hasSimulatesComment(tree *sourceTree, f *sourceFile, call *ast.CallExpr) bool {
	line := tree.fset.Position(call.Pos()).Line
	for _, group := range f.Comments {
		for _, c := range group.List {
			if tree.fset.Position(c.Pos()).Line == line && strings.Contains(c.Text, "simulates") {
				return true
			}
		}
	}
	return false
}

func TestSkipsGiveAReason(t *testing.T) {
	tree := loadTree(t)
	forEachCall(tree, func(f *sourceFile, call *ast.CallExpr, name string) {
		method, ok := strings.CutPrefix(name, "testing.common.")
		if ok && (method == "SkipNow" || (method == "Skip" && len(call.Args) == 0)) {
			t.Errorf("%s: %s without a reason: say what is missing", tree.position(f, call), method)
		}
	})
}

func TestViolationsAreMarked(t *testing.T) {
	citation := regexp.MustCompile(`^"[SCL]\d+: |\([SCL]\d+(, [SCL]\d+)*\)`)
	tree := loadTree(t)
	forEachCall(tree, func(f *sourceFile, call *ast.CallExpr, _ string) {
		// Every failure of the state machine and the simulators is final.
		if !f.test || isWithin(f.name, "fsm") || isWithin(f.name, "verify") || len(call.Args) == 0 {
			return
		}
		if text, ok := call.Args[0].(*ast.BasicLit); ok && citation.MatchString(text.Value) {
			t.Errorf("%s: an invariant's number in a message does not prevent a rerun: use invariant.Violation", tree.position(f, call))
		}
	})
}

// forEachCall visits every call in the module's hand-written files. Test files are not
// type-checked, so their callee names are taken from the source text: time.Sleep as it is written,
// and t.Skip as testing.common.Skip.
func forEachCall(tree *sourceTree, visit func(f *sourceFile, call *ast.CallExpr, name string)) {
	for _, p := range tree.pkgs {
		for _, f := range p.files {
			if f.generated {
				continue
			}
			ast.Inspect(f.File, func(n ast.Node) bool {
				if call, ok := n.(*ast.CallExpr); ok {
					name := calleeName(p.info, call)
					if f.test {
						name = syntacticCalleeName(call)
					}
					visit(f, call, name)
				}
				return true
			})
		}
	}
}

func syntacticCalleeName(call *ast.CallExpr) string {
	sel, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return ""
	}
	x, ok := sel.X.(*ast.Ident)
	if !ok {
		return ""
	}
	switch x.Name {
	case "t", "b", "f", "tb":
		return "testing.common." + sel.Sel.Name
	default:
		return x.Name + "." + sel.Sel.Name
	}
}

func importsPackage(f *sourceFile, path string) bool {
	for _, spec := range f.Imports {
		if spec.Path.Value == `"`+path+`"` {
			return true
		}
	}
	return false
}
