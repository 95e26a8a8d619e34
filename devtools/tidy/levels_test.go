package tidy

import (
	"go/ast"
	"slices"
	"testing"
)

var (
	levelGetters  = []string{"FeatureLevel", "featureLevel"}            // methods that return a level
	levelCheckers = []string{"atLevel", "isBelowLevel", "checkVersion"} // methods that take a level
)

func TestFeatureLevelsAreNamedConstants(t *testing.T) {
	tree := loadTree(t)
	isNumber := func(e ast.Expr) bool { _, ok := e.(*ast.BasicLit); return ok }
	calls := func(n ast.Node, names ...string) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return false
		}
		method, ok := call.Fun.(*ast.SelectorExpr)
		return ok && slices.Contains(names, method.Sel.Name)
	}
	for _, p := range tree.pkgs {
		for _, f := range p.files {
			if f.test || isWithin(p.path, "verify") {
				continue
			}
			ast.Inspect(f.File, func(n ast.Node) bool {
				b, _ := n.(*ast.BinaryExpr)
				if (b != nil && calls(b.X, levelGetters...) && isNumber(b.Y)) ||
					(calls(n, levelCheckers...) && slices.ContainsFunc(n.(*ast.CallExpr).Args, isNumber)) {
					t.Errorf("%s: use a constant of fsm/feature, so that a feature can move to another level", tree.position(f, n))
				}
				return true
			})
		}
	}
}
