package placeholder

import (
	"maps"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// Needs lists what a command requires from its environment, as far as its text reveals.
type Needs struct {
	Script   int      // index of the shell script in the arguments; 0 if there is none
	Programs []string // the programs that the command calls
	// Variables lists the variables that the command's scripts, including script files, read before
	// setting them. It omits those read with ${NAME?}, which the shell checks itself.
	Variables []Variable
}

// Variable is a variable that a script reads.
type Variable struct {
	Name     string
	Optional bool // the script has a default for the variable, only tests it, or may never read it
	Sourced  bool // code that the script has sourced may have set the variable
}

// Scanner finds the requirements of commands. It caches the last result, so consecutive commands
// with the same script are parsed once.
type Scanner struct {
	// argv is the command that was scanned last, without the arguments after its script or script
	// file. Together with dir, it is the key of the cached result.
	argv   []string
	dir    string
	cached Needs
	files  map[string]*fileScript // cache by path; nil for a file that is not a script
}

// Scan returns the requirements of a command whose placeholders have been expanded. dir is its
// working directory, or "" if that directory is not on this machine.
func (s *Scanner) Scan(argv []string, dir string) Needs {
	at, shell := findInlineScript(argv)
	argv = argv[:max(at, findScriptFile(argv))+1]
	if slices.Equal(argv, s.argv) && dir == s.dir {
		return s.cached
	}
	s.argv, s.dir = slices.Clone(argv), dir
	s.cached = Needs{Script: at, Programs: []string{argv[0]}}
	r := needsWalker{Needs: &s.cached, scanner: s, dir: dir, seenVariables: make(map[string]bool)}
	if at == 0 {
		r.walkScriptFile(argv, nil)
	} else if parsed, err := parseScript(word{{text: argv[at]}}, shell); err == nil { // otherwise the shell reports the error
		r.recordAssignments(argv[:at])
		r.walk(parsed.file)
	}
	return s.cached
}

// needsWalker walks a script in the order in which the shell expands it, and collects its
// requirements.
type needsWalker struct {
	*Needs
	scanner        *Scanner
	dir            string // empty if unknown
	inScriptFile   bool
	seenVariables  map[string]bool
	hasSourcedCode bool
	mayHaveExited  bool // the script may have exited successfully before this point
	uncalledFuncs  []*syntax.FuncDecl
}

// recordAssignments records the variables that a command's arguments set, as in env NAME=VALUE sh.
func (r *needsWalker) recordAssignments(argv []string) {
	for _, arg := range argv {
		if name, _, assigns := strings.Cut(arg, "="); assigns {
			r.seenVariables[name] = true
		}
	}
}

// walkScriptFile adds the variables of the script file that a command runs, if there is one. at is
// the command's path in the calling script, if any.
func (r *needsWalker) walkScriptFile(argv []string, at nodePath) {
	i := findScriptFile(argv)
	if i < 0 || r.inScriptFile {
		return
	}
	script := r.scanner.load(r.dir, argv[i])
	if script == nil || !(startsShell(argv) || startsShell(script.shebang)) {
		return
	}
	inner := needsWalker{Needs: new(Needs), inScriptFile: true, seenVariables: maps.Clone(r.seenVariables)}
	inner.hasSourcedCode = r.hasSourcedCode || loadsProfile(argv[:i]) || loadsProfile(script.shebang)
	inner.recordAssignments(argv[:i])
	if call, ok := at.ancestor(0).(*syntax.CallExpr); ok {
		for _, assignment := range call.Assigns {
			inner.seenVariables[assignment.Name.Value] = true
		}
	}
	inner.walk(script.file)
	for _, v := range inner.Variables {
		v.Optional = v.Optional || at.isConditional()
		r.Variables = append(r.Variables, v)
	}
}

func (r *needsWalker) walk(file *syntax.File) {
	r.walkSubtree(nil, file)
	// Also walk the functions that the script never calls, because a trap or another program may
	// call them.
	for len(r.uncalledFuncs) > 0 {
		f := r.uncalledFuncs[0]
		r.uncalledFuncs = r.uncalledFuncs[1:]
		r.walkSubtree(nodePath{f}, f.Body)
	}
}

// callFunction walks the body of one of the script's functions, on its first call.
func (r *needsWalker) callFunction(at nodePath, name string) {
	if i := slices.IndexFunc(r.uncalledFuncs, func(f *syntax.FuncDecl) bool { return f.Name != nil && f.Name.Value == name }); i >= 0 {
		body := r.uncalledFuncs[i].Body
		r.uncalledFuncs = slices.Delete(r.uncalledFuncs, i, i+1)
		r.walkSubtree(at, body)
	}
}

func (r *needsWalker) walkSubtree(at nodePath, top syntax.Node) {
	at = slices.Clone(at)
	visit := func(n syntax.Node) bool {
		switch n := n.(type) {
		case *syntax.FuncDecl: // the body runs when the function is called
			r.uncalledFuncs = append(r.uncalledFuncs, n)
			return false
		case nil:
			r.leaveNode(at)
			at = at[:len(at)-1]
		default:
			at = append(at, n)
		}
		return true
	}
	syntax.Walk(top, visit)
}

// leaveNode records the effect of a syntax node, after its children have been visited. at is the
// path from the root to that node.
func (r *needsWalker) leaveNode(at nodePath) {
	switch n := at.ancestor(0).(type) {
	case *syntax.ParamExp:
		var op string
		if n.Exp != nil {
			op = n.Exp.Op.String()
		}
		if n.Param != nil && strings.HasSuffix(op, "?") {
			r.seenVariables[n.Param.Value] = true
		} else if n.Param != nil {
			r.recordRead(at, n.Param.Value, strings.ContainsAny(op, "-+=") || at.toleratesEmpty(n.Param.Value))
		}
	case *syntax.Word:
		if sum, ok := at.ancestor(1).(*syntax.BinaryArithm); ok && sum.Op == syntax.Assgn && sum.X == n {
			r.seenVariables[n.Lit()] = true
		} else if isArithmetic(at.ancestor(1)) {
			r.recordRead(at, n.Lit(), false)
		}
	case *syntax.Assign:
		call, _ := at.ancestor(1).(*syntax.CallExpr)
		declaration, _ := at.ancestor(1).(*syntax.DeclClause)
		switch {
		// An assignment in front of a command, as in NAME=VALUE PROGRAM, sets the variable only for
		// that program.
		case n.Name == nil, call != nil && len(call.Args) > 0:
		case n.Append, n.Naked && declaration != nil && declaration.Variant.Value == "export":
			r.recordRead(at, n.Name.Value, true)
		default:
			r.seenVariables[n.Name.Value] = true
		}
	case *syntax.WordIter:
		r.seenVariables[n.Name.Value] = true
	case *syntax.CallExpr:
		if len(n.Args) > 0 {
			r.recordCall(n.Args[0].Lit(), n.Args[1:])
			r.callFunction(at, n.Args[0].Lit())
			r.walkScriptFile(leadingText(n.Args), at)
		}
	}
}

func (r *needsWalker) recordCall(program string, args []*syntax.Word) {
	r.Programs = append(r.Programs, program)
	switch program {
	case ".", "source", "eval":
		r.hasSourcedCode = true
	case "cd", "pushd":
		r.dir = ""
	case "exit", "return", "continue", "break":
		r.mayHaveExited = r.mayHaveExited || program != "exit" || len(args) == 0 || strings.Trim(args[0].Lit(), "0") == ""
	case "exec":
		r.mayHaveExited = r.mayHaveExited || len(args) > 0
	case "printf":
		if len(args) > 1 && args[0].Lit() == "-v" {
			r.seenVariables[args[1].Lit()] = true
		}
	case "read", "mapfile", "readarray", "getopts", "unset":
		for _, arg := range args {
			r.seenVariables[arg.Lit()] = true
		}
	}
}

func (r *needsWalker) recordRead(at nodePath, name string, optional bool) {
	if syntax.ValidName(name) && !r.seenVariables[name] {
		r.seenVariables[name] = true
		// In a script file, a variable is optional if the script may never reach the read. Such a
		// file often has branches that this command does not take.
		optional = optional || (r.inScriptFile && (r.mayHaveExited || at.isConditional()))
		r.Variables = append(r.Variables, Variable{Name: name, Optional: optional, Sourced: r.hasSourcedCode})
	}
}

// leadingText returns each word up to its first quote or expansion.
func leadingText(words []*syntax.Word) []string {
	texts := make([]string, len(words))
	for i, w := range words {
		if text, ok := w.Parts[0].(*syntax.Lit); ok {
			texts[i] = text.Value
		}
	}
	return texts
}

// isConditional reports whether the script can finish without running the node that p leads to, as
// in a branch or a function.
func (p nodePath) isConditional() bool {
	return slices.ContainsFunc(p, func(n syntax.Node) bool {
		if list, ok := n.(*syntax.BinaryCmd); ok {
			return (list.Op == syntax.AndStmt || list.Op == syntax.OrStmt) && slices.Contains(p, syntax.Node(list.Y))
		}
		return isNode[*syntax.IfClause](n) || isNode[*syntax.CaseClause](n) || isNode[*syntax.FuncDecl](n)
	})
}

// toleratesEmpty reports whether the variable at the end of the path is only tested, as in [ -n
// "$DEBUG" ], or is a search path that is being extended.
func (p nodePath) toleratesEmpty(name string) bool {
	comparesText := func(op string) bool { return slices.Contains([]string{"-n", "-z", "=", "==", "!="}, op) }
	for _, n := range slices.Backward(p) {
		switch n := n.(type) {
		case *syntax.UnaryTest:
			return comparesText(n.Op.String())
		case *syntax.BinaryTest:
			return comparesText(n.Op.String())
		case *syntax.TestClause:
			return true
		case *syntax.CallExpr:
			words := leadingText(n.Args)
			isTest := len(words) > 1 && (words[0] == "[" || words[0] == "test")
			return isTest && (!strings.HasPrefix(words[1], "-") || comparesText(words[1]))
		case *syntax.Assign:
			return n.Name != nil && n.Name.Value == name && strings.HasSuffix(name, "PATH")
		}
	}
	return false
}
