package main

import (
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// callGraph records which functions each declaration of some Go packages mentions.
type callGraph struct {
	packages   map[string]*types.Package      // by import path
	usesByFunc map[types.Object][]*types.Func // the functions that each function mentions
	usesByDir  map[string][]*types.Func       // the functions that the code in each directory mentions
}

// cliDir is the root of the CLI's packages. The packages below it are loaded on demand, and their
// calls count as calls of cliDir.
const cliDir = "cmd/taskraft/internal/cli"

// Import implements types.Importer. It resolves the loaded packages and those below cliDir. Other
// imports fail, which leaves their types unknown. Calls among the loaded packages still resolve,
// and nothing has to be compiled.
func (g *callGraph) Import(path string) (*types.Package, error) {
	if p := g.packages[path]; p != nil {
		return p, nil
	}
	if dir := strings.TrimPrefix(path, modulePath+"/"); strings.HasPrefix(dir, cliDir+"/") {
		err := g.load(dir)
		g.usesByDir[cliDir] = append(g.usesByDir[cliDir], g.usesByDir[dir]...)
		return g.packages[path], err
	}
	return nil, fmt.Errorf("%s is not loaded", path)
}

// loadCallGraph loads the packages in dirs. Each must be listed after the packages that it imports.
func loadCallGraph(dirs ...string) (*callGraph, error) {
	g := &callGraph{packages: map[string]*types.Package{}, usesByFunc: map[types.Object][]*types.Func{}, usesByDir: map[string][]*types.Func{}}
	for _, dir := range dirs {
		if err := g.load(dir); err != nil {
			return nil, err
		}
	}
	return g, nil
}

func (g *callGraph) load(dir string) error {
	linux := build.Default // a fixed platform keeps the output the same on every machine
	linux.GOOS, linux.GOARCH = "linux", "amd64"
	listed, err := linux.ImportDir(dir, 0)
	if err != nil {
		return err
	}
	fset := token.NewFileSet()
	var files []*ast.File
	for _, name := range listed.GoFiles {
		f, err := parser.ParseFile(fset, filepath.Join(dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		files = append(files, f)
	}
	g.add(dir, fset, files)
	return nil
}

func (g *callGraph) add(dir string, fset *token.FileSet, files []*ast.File) {
	info := &types.Info{Uses: map[*ast.Ident]types.Object{}, Defs: map[*ast.Ident]types.Object{}}
	config := types.Config{Importer: g, Error: func(error) {}}
	g.packages[modulePath+"/"+dir], _ = config.Check(modulePath+"/"+dir, fset, files, info) // errors are expected; see Import
	for _, f := range files {
		for _, decl := range f.Decls {
			var used []*types.Func
			for n := range ast.Preorder(decl) {
				if id, ok := n.(*ast.Ident); ok {
					if fn, ok := info.Uses[id].(*types.Func); ok {
						used = append(used, fn.Origin())
					}
				}
			}
			g.usesByDir[dir] = append(g.usesByDir[dir], used...)
			if fn, ok := decl.(*ast.FuncDecl); ok {
				g.usesByFunc[info.Defs[fn.Name]] = used
			}
		}
	}
}

// stubMethod matches the full name of a method of a generated gRPC client.
var stubMethod = regexp.MustCompile(`/taskraftv1\.(\w+)Client\)\.(\w+)$`)

// reachableRPCs returns the RPCs that the packages call, directly or through other loaded packages.
func (g *callGraph) reachableRPCs(dirs ...string) rpcSet {
	var todo []*types.Func
	for _, dir := range dirs {
		todo = slices.Concat(todo, g.usesByDir[dir])
	}
	rpcs, seen := rpcSet{}, map[*types.Func]bool{}
	for i := 0; i < len(todo); i++ {
		fn := todo[i]
		if seen[fn] {
			continue
		}
		seen[fn] = true
		todo = append(todo, g.usesByFunc[fn]...)
		if m := stubMethod.FindStringSubmatch(fn.FullName()); m != nil {
			rpcs[strings.Join(m[1:], ".")] = true
		}
	}
	return rpcs
}
