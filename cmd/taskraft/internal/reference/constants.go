package main

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/internal/input/quantity"
)

// constantCache holds the constants of packages, by directory and name. A page refers to a constant
// as "dir.name". The constants are parsed from the source, because most limits are not exported.
type constantCache map[string]map[string]ast.Expr

var timeUnits = map[string]time.Duration{"Millisecond": time.Millisecond, "Second": time.Second, "Minute": time.Minute, "Hour": time.Hour}

// constBlocks returns the constant declarations of a file, with their comments.
func constBlocks(file string) ([]*ast.GenDecl, error) {
	f, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	var out []*ast.GenDecl
	for _, decl := range f.Decls {
		if block, ok := decl.(*ast.GenDecl); ok && block.Tok == token.CONST {
			out = append(out, block)
		}
	}
	return out, nil
}

func (c constantCache) load(dir string) error {
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		return err
	}
	c[dir] = make(map[string]ast.Expr)
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		blocks, err := constBlocks(file)
		if err != nil {
			return err
		}
		for _, block := range blocks {
			for _, spec := range block.Specs {
				for i, value := range spec.(*ast.ValueSpec).Values {
					c[dir][spec.(*ast.ValueSpec).Names[i].Name] = value
				}
			}
		}
	}
	return nil
}

// lookup evaluates a constant that is made of integers, other constants and operators.
func (c constantCache) lookup(dir, name string) (constant.Value, error) {
	if unit, ok := timeUnits[name]; ok {
		return constant.MakeInt64(int64(unit)), nil
	}
	if c[dir] == nil {
		if err := c.load(dir); err != nil {
			return nil, err
		}
	}
	expr, ok := c[dir][name]
	if !ok {
		return nil, fmt.Errorf("%s has no constant %s", dir, name)
	}
	return c.eval(dir, expr)
}

func (c constantCache) eval(dir string, expr ast.Expr) (constant.Value, error) {
	switch e := expr.(type) {
	case *ast.BasicLit:
		return constant.MakeFromLiteral(e.Value, e.Kind, 0), nil
	case *ast.Ident:
		return c.lookup(dir, e.Name)
	case *ast.SelectorExpr:
		return c.lookup(fmt.Sprint(e.X), e.Sel.Name)
	case *ast.BinaryExpr:
		x, err := c.eval(dir, e.X)
		if err != nil {
			return nil, err
		}
		y, err := c.eval(dir, e.Y)
		if err != nil {
			return nil, err
		}
		if shift, _ := constant.Uint64Val(y); e.Op == token.SHL {
			return constant.Shift(x, e.Op, uint(shift)), nil
		}
		return constant.BinaryOp(x, e.Op, y), nil
	}
	return nil, fmt.Errorf("%s: cannot evaluate a %T", dir, expr)
}

func (c constantCache) integer(ref string) (int64, error) {
	dir, name, _ := strings.Cut(ref, ".")
	v, err := c.lookup(dir, name)
	if err != nil {
		return 0, err
	}
	n, ok := constant.Int64Val(constant.ToInt(v))
	if !ok {
		return 0, fmt.Errorf("%s is not an integer", ref)
	}
	return n, nil
}

// count formats a constant with thousands separators, such as 100,000.
func (c constantCache) count(ref string) (string, error) {
	n, err := c.integer(ref)
	text := strconv.FormatInt(n, 10)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text, err
}

// size formats a constant as a number of bytes, such as 3.5 MiB.
func (c constantCache) size(ref string) (string, error) {
	n, err := c.integer(ref)
	switch {
	case n >= 1<<20:
		return fmt.Sprintf("%g MiB", float64(n)/(1<<20)), err
	case n >= 1<<10:
		return fmt.Sprintf("%g KiB", float64(n)/(1<<10)), err
	}
	return fmt.Sprintf("%d bytes", n), err
}

// duration formats a constant as a duration, such as 10m or 30 days.
func (c constantCache) duration(ref string) (string, error) {
	const day = 24 * time.Hour
	n, err := c.integer(ref)
	if d := time.Duration(n); d > day && d%day == 0 {
		return fmt.Sprintf("%d days", d/day), err
	}
	return quantity.FormatDuration(time.Duration(n)), err
}
