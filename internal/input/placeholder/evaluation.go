package placeholder

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// A value reaches the shell as a parameter, so it becomes code only where the shell evaluates the result of an
// expansion. This file lists those places. It follows a value out of command substitutions and along pipes, and
// from a variable into arithmetic, but not otherwise through variables or files.

var (
	// evaluatedVariables are the shell's own: its integers, and those that it expands again.
	evaluatedVariables = []string{"RANDOM", "SRANDOM", "SECONDS", "OPTIND", "HISTCMD", "PS4", "BASH_ENV"}
	arithmeticTests    = []string{"-eq", "-ne", "-lt", "-le", "-gt", "-ge"}
)

// evaluation returns why the shell could run a value at a place as code, or "".
func (s *script) evaluation(at place) hazard {
	for i := len(at) - 2; i >= 0; i-- {
		if why := s.evaluates(at[i], at[i+1:]); why != "" {
			return why
		}
		// The command never sees the name of a redirected file, so it cannot print it, as in $(( $(wc -l < {}) )).
		if r, ok := at[i].(*syntax.Redirect); ok && r.Op == syntax.RdrIn && !slices.ContainsFunc(at[i:], is[*syntax.ProcSubst]) {
			break
		}
	}
	if s.exportsFunctions && slices.ContainsFunc(at, is[*syntax.FuncDecl]) {
		return inExported
	}
	return ""
}

// evaluates returns why a node evaluates the text that comes from the nodes below it, or "".
func (s *script) evaluates(n syntax.Node, below place) hazard {
	child := below[0]
	if isArithmetic(n) {
		return inArithmetic
	}
	switch n := n.(type) {
	case *syntax.ParamExp:
		switch {
		case n.Exp != nil && n.Exp.Word == child:
			return when(strings.HasSuffix(n.Exp.Op.String(), "=") && n.Param != nil && slices.Contains(s.evaluated, n.Param.Value), inEvaluatedVar)
		case n.Repl == nil || n.Repl.Orig != child && n.Repl.With != child:
			return inSubscript
		}
	case *syntax.ArrayElem:
		return when(n.Value != child, inSubscript)
	case *syntax.Assign:
		if n.Index == child {
			return inSubscript
		}
		if n.Name != nil && !slices.ContainsFunc(below, is[*syntax.CmdSubst]) && s.calculatesWith(n.Name.Value) {
			return inArithmetic
		}
		return when(n.Name != nil && slices.Contains(s.evaluated, n.Name.Value), inEvaluatedVar)
	case *syntax.WordIter:
		return when(slices.Contains(s.evaluated, n.Name.Value), inEvaluatedVar)
	case *syntax.DeclClause:
		return s.declares(n, child.(*syntax.Assign))
	case *syntax.BinaryTest:
		return when(slices.Contains(arithmeticTests, n.Op.String()), inArithmetic)
	case *syntax.UnaryTest:
		return when(n.Op == syntax.TsVarSet || n.Op == syntax.TsRefVar, inVariableName)
	case *syntax.Redirect:
		return when(n.Op == syntax.DplOut || n.Op == syntax.DplIn, inDescriptor)
	case *syntax.CallExpr:
		argv, words := s.arguments(n)
		if i := slices.IndexFunc(words, func(w *syntax.Word) bool { return w == child }); i > 0 {
			if scriptFile(argv) == i && slices.ContainsFunc(below, is[*syntax.ProcSubst]) {
				return inShellInput
			}
			return argumentHazard(argv, i)
		}
	case *syntax.Stmt:
		r, ok := child.(*syntax.Redirect)
		return when(ok && strings.HasPrefix(r.Op.String(), "<") && s.runsInput(n), inShellInput)
	case *syntax.BinaryCmd:
		return when((n.Op == syntax.Pipe || n.Op == syntax.PipeAll) && n.X == child && s.runsInput(n.Y), inShellInput)
	}
	return ""
}

func when(condition bool, h hazard) hazard {
	if condition {
		return h
	}
	return ""
}

// isArithmetic reports whether the words directly below a node are arithmetic operands.
func isArithmetic(n syntax.Node) bool {
	switch n.(type) {
	case *syntax.ArithmExp, *syntax.ArithmCmd, *syntax.LetClause, *syntax.CStyleLoop,
		*syntax.BinaryArithm, *syntax.UnaryArithm, *syntax.ParenArithm, *syntax.FlagsArithm:
		return true
	}
	return false
}

// calculatesWith reports whether a variable is an arithmetic operand anywhere in the script.
func (s *script) calculatesWith(name string) bool {
	for n := range syntax.Preorder(s.file) {
		if test, ok := n.(*syntax.BinaryTest); !isArithmetic(n) && (!ok || !slices.Contains(arithmeticTests, test.Op.String())) {
			continue
		}
		found := false
		syntax.Walk(n, func(n syntax.Node) bool {
			found = found || is[*syntax.Lit](n) && ownText(n) == name
			param, ok := n.(*syntax.ParamExp)
			return !is[*syntax.CmdSubst](n) && (!ok || !param.Length)
		})
		if found {
			return true
		}
	}
	return false
}

// arguments returns the words of a command and their texts, without a "command" or "builtin" before them.
func (s *script) arguments(call *syntax.CallExpr) (argv []string, words []*syntax.Word) {
	for i, w := range call.Args {
		text := s.text(w)
		if len(argv) > 0 || text != "command" && text != "builtin" && (i == 0 || !strings.HasPrefix(text, "-")) {
			argv, words = append(argv, text), append(words, w)
		}
	}
	return argv, words
}

// runsInput reports whether a statement runs its standard input as a script.
func (s *script) runsInput(stmt *syntax.Stmt) bool {
	switch cmd := stmt.Cmd.(type) {
	case *syntax.CallExpr:
		argv, _ := s.arguments(cmd)
		return scriptFile(argv) == len(argv)
	case *syntax.BinaryCmd:
		return s.runsInput(cmd.X) || s.runsInput(cmd.Y)
	case *syntax.Subshell:
		return slices.ContainsFunc(cmd.Stmts, s.runsInput)
	case *syntax.Block:
		return slices.ContainsFunc(cmd.Stmts, s.runsInput)
	}
	return false
}

// argumentHazard returns why a command evaluates argv[i], or "".
func argumentHazard(argv []string, i int) hazard {
	// follows reports whether argv[i] is the value of an option with one of the letters.
	follows := func(letters string) bool {
		before := argv[i-1]
		return strings.HasPrefix(before, "-") && strings.ContainsAny(before[len(before)-1:], letters) ||
			len(argv[i]) > 2 && argv[i][0] == '-' && strings.ContainsAny(argv[i][1:2], letters)
	}
	switch argv[0] {
	case "eval", "alias", "complete", "bind", "fc":
		return inEval
	case "compgen":
		return when(follows("WCF"), inEval)
	case "trap":
		return inTrap
	case "let":
		return inArithmetic
	case "unset", "declare", "typeset", "local", "export", "readonly": // the parser has a node for most uses of these
		return inVariableName
	case "read":
		return when(!follows("dinNptu"), inVariableName)
	case "mapfile", "readarray":
		if follows("C") {
			return inEval
		}
		return when(!follows("dnOsuc"), inVariableName)
	case "getopts":
		return when(i == 2, inVariableName)
	case "wait":
		return when(follows("p"), inVariableName)
	case "test", "[":
		return when(argv[i-1] == "-v" || argv[i-1] == "-R", inVariableName)
	case "printf":
		if i == 1 && strings.HasPrefix(strings.TrimPrefix(argv[i], "-"), valueMark) { // it could be -vNAME
			return inFormat
		}
		return when(i == 2 && argv[1] == "-v" || i == 1 && strings.HasPrefix(argv[1], "-v"), inVariableName)
	}
	return when(isScript(argv, i), inNestedShell)
}

// declares returns why a command such as declare or export evaluates one of its arguments, or "".
func (s *script) declares(n *syntax.DeclClause, arg *syntax.Assign) hazard {
	if arg.Name != nil {
		return when(arg.Array == nil && strings.ContainsAny(s.options(n), "aA"), inEvaluatedVar) // the value could be (…)
	}
	name, _, assigns := strings.Cut(s.text(arg.Value), "=") // as in export "name={}"
	if !assigns || !syntax.ValidName(name) {
		return inVariableName
	}
	return when(strings.ContainsAny(s.options(n), "aAinEF") || slices.Contains(s.evaluated, name), inEvaluatedVar)
}

// options returns the letters of a declaration's options.
func (s *script) options(n *syntax.DeclClause) (letters string) {
	for _, arg := range n.Args {
		if arg.Name == nil && arg.Value != nil && strings.HasPrefix(s.text(arg.Value), "-") {
			letters += s.text(arg.Value)[1:]
		}
	}
	return letters
}

// readDeclarations finds the variables that evaluate their values, and whether functions leave the shell.
func (s *script) readDeclarations() {
	s.evaluated = slices.Clone(evaluatedVariables)
	for n := range syntax.Preorder(s.file) {
		declaration, ok := n.(*syntax.DeclClause)
		if !ok {
			continue
		}
		options := s.options(declaration)
		s.exportsFunctions = s.exportsFunctions || strings.Contains(options, "f")
		for _, arg := range declaration.Args {
			if arg.Name != nil && (strings.ContainsAny(options, "inEF") || declaration.Variant.Value == "nameref") {
				s.evaluated = append(s.evaluated, arg.Name.Value)
			}
		}
	}
}
