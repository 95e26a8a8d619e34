package placeholder

import (
	"maps"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// Needs is what a command takes from its environment, as far as its text shows.
type Needs struct {
	Script     int        // the index of its shell script among the arguments; 0: it has none
	Programs   []string   // that it calls
	Variables  []Variable // that its scripts, also those in files, read before they set them, except with ${NAME?}, which checks for itself
	Background bool       // the script starts processes for which it does not wait
}

// Variable is a variable that a script reads.
type Variable struct {
	Name     string
	Optional bool // the script has a default for it, tests it, or may not get to read it
	Sourced  bool // code that the script has loaded may have set it
}

// Scanner finds the needs of commands. It parses a script once for consecutive commands.
type Scanner struct {
	argv  []string // up to the script or its file
	dir   string
	needs Needs
	files map[string]*fileScript // by path; nil: it is no script
}

// Scan returns the needs of a command without placeholders. dir is its working directory, or "" if this machine lacks that.
func (s *Scanner) Scan(argv []string, dir string) Needs {
	at, shell := scriptIn(argv)
	argv = argv[:max(at, fileIn(argv))+1]
	if slices.Equal(argv, s.argv) && dir == s.dir {
		return s.needs
	}
	s.argv, s.dir = slices.Clone(argv), dir
	s.needs = Needs{Script: at, Programs: []string{argv[0]}}
	r := needsReader{Needs: &s.needs, scanner: s, dir: dir, known: make(map[string]bool)}
	if at == 0 {
		r.runFile(argv, nil)
	} else if parsed, err := parseScript(word{{text: argv[at]}}, shell); err == nil { // else the shell reports it
		r.assign(argv[:at])
		r.walk(parsed.file)
	}
	return s.needs
}

// needsReader follows a script in the order in which the shell expands it.
type needsReader struct {
	*Needs
	scanner   *Scanner
	dir       string // "": unknown
	inFile    bool
	known     map[string]bool
	sourced   bool
	mayStop   bool               // the script may have succeeded before it gets here
	functions []*syntax.FuncDecl // that have not been called yet
}

// assign notes the variables in a command such as env NAME=VALUE sh.
func (r *needsReader) assign(argv []string) {
	for _, arg := range argv {
		if name, _, assigns := strings.Cut(arg, "="); assigns {
			r.known[name] = true
		}
	}
}

// runFile adds the variables of the script file that a command runs, if there is one. at is the command's place in a script.
func (r *needsReader) runFile(argv []string, at place) {
	i := fileIn(argv)
	if i < 0 || r.inFile {
		return
	}
	script := r.scanner.load(r.dir, argv[i])
	if script == nil || !(startsShell(argv) || startsShell(script.shebang)) {
		return
	}
	inner := needsReader{Needs: new(Needs), inFile: true, known: maps.Clone(r.known)}
	inner.sourced = r.sourced || loadsProfile(argv[:i]) || loadsProfile(script.shebang)
	inner.assign(argv[:i])
	if call, ok := at.up(0).(*syntax.CallExpr); ok {
		for _, assignment := range call.Assigns {
			inner.known[assignment.Name.Value] = true
		}
	}
	inner.walk(script.file)
	for _, v := range inner.Variables {
		v.Optional = v.Optional || at.isConditional()
		r.Variables = append(r.Variables, v)
	}
}

func (r *needsReader) walk(file *syntax.File) {
	r.walkBelow(nil, file)
	for len(r.functions) > 0 { // a trap or another program may call them
		f := r.functions[0]
		r.functions = r.functions[1:]
		r.walkBelow(place{f}, f.Body)
	}
}

// callFunction follows a function of the script at its first call.
func (r *needsReader) callFunction(at place, name string) {
	if i := slices.IndexFunc(r.functions, func(f *syntax.FuncDecl) bool { return f.Name != nil && f.Name.Value == name }); i >= 0 {
		body := r.functions[i].Body
		r.functions = slices.Delete(r.functions, i, i+1)
		r.walkBelow(at, body)
	}
}

func (r *needsReader) walkBelow(at place, top syntax.Node) {
	at = slices.Clone(at)
	visit := func(n syntax.Node) bool {
		switch n := n.(type) {
		case *syntax.FuncDecl: // it runs later than it is written
			r.functions = append(r.functions, n)
			return false
		case nil:
			r.leave(at)
			at = at[:len(at)-1]
		default:
			at = append(at, n)
		}
		return true
	}
	syntax.Walk(top, visit)
}

// leave notes the effect of a node, after that of the nodes below it.
func (r *needsReader) leave(at place) {
	switch n := at.up(0).(type) {
	case *syntax.ParamExp:
		var op string
		if n.Exp != nil {
			op = n.Exp.Op.String()
		}
		if n.Param != nil && strings.HasSuffix(op, "?") {
			r.known[n.Param.Value] = true
		} else if n.Param != nil {
			r.read(at, n.Param.Value, strings.ContainsAny(op, "-+=") || at.toleratesEmpty(n.Param.Value))
		}
	case *syntax.Word:
		if sum, ok := at.up(1).(*syntax.BinaryArithm); ok && sum.Op == syntax.Assgn && sum.X == n {
			r.known[n.Lit()] = true
		} else if isArithmetic(at.up(1)) {
			r.read(at, n.Lit(), false)
		}
	case *syntax.Assign:
		call, _ := at.up(1).(*syntax.CallExpr)
		declaration, _ := at.up(1).(*syntax.DeclClause)
		switch {
		case n.Name == nil, call != nil && len(call.Args) > 0: // only for that program
		case n.Append, n.Naked && declaration != nil && declaration.Variant.Value == "export":
			r.read(at, n.Name.Value, true)
		default:
			r.known[n.Name.Value] = true
		}
	case *syntax.Stmt:
		r.Background = r.Background || n.Background
	case *syntax.ProcSubst:
		r.Background = r.Background || n.Op == syntax.CmdOut
	case *syntax.WordIter:
		r.known[n.Name.Value] = true
	case *syntax.CallExpr:
		if len(n.Args) > 0 {
			r.call(n.Args[0].Lit(), n.Args[1:])
			r.callFunction(at, n.Args[0].Lit())
			r.runFile(leadingText(n.Args), at)
		}
	}
}

func (r *needsReader) call(program string, args []*syntax.Word) {
	r.Programs = append(r.Programs, program)
	switch program {
	case ".", "source", "eval":
		r.sourced = true
	case "cd", "pushd":
		r.dir = ""
	case "exit", "return", "continue", "break":
		r.mayStop = r.mayStop || program != "exit" || len(args) == 0 || strings.Trim(args[0].Lit(), "0") == ""
	case "exec":
		r.mayStop = r.mayStop || len(args) > 0
	case "wait":
		r.Background = false
	case "printf":
		if len(args) > 1 && args[0].Lit() == "-v" {
			r.known[args[1].Lit()] = true
		}
	case "read", "mapfile", "readarray", "getopts", "unset":
		for _, arg := range args {
			r.known[arg.Lit()] = true
		}
	}
}

func (r *needsReader) read(at place, name string, optional bool) {
	if syntax.ValidName(name) && !r.known[name] {
		r.known[name] = true
		optional = optional || (r.inFile && (r.mayStop || at.isConditional())) // a file often has branches for other uses
		r.Variables = append(r.Variables, Variable{Name: name, Optional: optional, Sourced: r.sourced})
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

// isConditional reports whether a script can finish without reaching the place.
func (p place) isConditional() bool {
	return slices.ContainsFunc(p, func(n syntax.Node) bool {
		if list, ok := n.(*syntax.BinaryCmd); ok {
			return (list.Op == syntax.AndStmt || list.Op == syntax.OrStmt) && slices.Contains(p, syntax.Node(list.Y))
		}
		return is[*syntax.IfClause](n) || is[*syntax.CaseClause](n) || is[*syntax.FuncDecl](n)
	})
}

// toleratesEmpty reports whether the variable at the place is only tested, as in [ -n "$DEBUG" ], or is a search path that
// is being extended.
func (p place) toleratesEmpty(name string) bool {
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
