package placeholder

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// A value reaches the shell as a parameter, so it becomes code only where the shell evaluates the
// result of an expansion. This file detects those contexts. It tracks a value out of command
// substitutions, along pipes, and from a variable into arithmetic, but not otherwise through
// variables or files.

var (
	// evaluatedVariables are the shell's built-in variables whose values it evaluates, either as
	// integers or by expanding them again.
	evaluatedVariables = []string{"RANDOM", "SRANDOM", "SECONDS", "OPTIND", "HISTCMD", "PS4", "BASH_ENV"}
	arithmeticTests    = []string{"-eq", "-ne", "-lt", "-le", "-gt", "-ge"}
)

// evaluationHazard returns the reason why the shell could run the value at a path as code, or "".
func (s *script) evaluationHazard(at nodePath) hazard {
	for i := len(at) - 2; i >= 0; i-- {
		if reason := s.nodeHazard(at[i], at[i+1:]); reason != "" {
			return reason
		}
		// A value that names the file of an input redirection cannot reach the enclosing code,
		// because the command gets only the file's content. So $(( $(wc -l < {}) )) is safe.
		if r, ok := at[i].(*syntax.Redirect); ok && r.Op == syntax.RdrIn && !slices.ContainsFunc(at[i:], isNode[*syntax.ProcSubst]) {
			break
		}
	}
	if s.exportsFunctions && slices.ContainsFunc(at, isNode[*syntax.FuncDecl]) {
		return inExported
	}
	return ""
}

// nodeHazard returns the reason why n evaluates the text that the nodes below it produce, or "".
func (s *script) nodeHazard(n syntax.Node, below nodePath) hazard {
	child := below[0]
	if isArithmetic(n) {
		return inArithmetic
	}
	switch n := n.(type) {
	case *syntax.ParamExp:
		switch {
		case n.Exp != nil && n.Exp.Word == child:
			return hazardIf(strings.HasSuffix(n.Exp.Op.String(), "=") && n.Param != nil && slices.Contains(s.evaluatingVariables, n.Param.Value), inEvaluatedVar)
		case n.Repl == nil || (n.Repl.Orig != child && n.Repl.With != child):
			return inSubscript
		}
	case *syntax.ArrayElem:
		return hazardIf(n.Value != child, inSubscript)
	case *syntax.Assign:
		if n.Index == child {
			return inSubscript
		}
		if n.Name != nil && !slices.ContainsFunc(below, isNode[*syntax.CmdSubst]) && s.isArithmeticOperand(n.Name.Value) {
			return inArithmetic
		}
		return hazardIf(n.Name != nil && slices.Contains(s.evaluatingVariables, n.Name.Value), inEvaluatedVar)
	case *syntax.WordIter:
		return hazardIf(slices.Contains(s.evaluatingVariables, n.Name.Value), inEvaluatedVar)
	case *syntax.DeclClause:
		return s.declarationHazard(n, child.(*syntax.Assign))
	case *syntax.BinaryTest:
		return hazardIf(slices.Contains(arithmeticTests, n.Op.String()), inArithmetic)
	case *syntax.UnaryTest:
		return hazardIf(n.Op == syntax.TsVarSet || n.Op == syntax.TsRefVar, inVariableName)
	case *syntax.Redirect:
		return hazardIf(n.Op == syntax.DplOut || n.Op == syntax.DplIn, inDescriptor)
	case *syntax.CallExpr:
		argv, words := s.commandArgs(n)
		if i := slices.IndexFunc(words, func(w *syntax.Word) bool { return w == child }); i > 0 {
			if scriptFileIndex(argv) == i && slices.ContainsFunc(below, isNode[*syntax.ProcSubst]) {
				return inShellInput
			}
			return argumentHazard(argv, i)
		}
	case *syntax.Stmt:
		r, ok := child.(*syntax.Redirect)
		return hazardIf(ok && strings.HasPrefix(r.Op.String(), "<") && s.runsStdin(n), inShellInput)
	case *syntax.BinaryCmd:
		return hazardIf((n.Op == syntax.Pipe || n.Op == syntax.PipeAll) && n.X == child && s.runsStdin(n.Y), inShellInput)
	}
	return ""
}

func hazardIf(condition bool, h hazard) hazard {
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

// isArithmeticOperand reports whether the script uses the named variable in arithmetic anywhere.
func (s *script) isArithmeticOperand(name string) bool {
	for n := range syntax.Preorder(s.file) {
		if test, ok := n.(*syntax.BinaryTest); !isArithmetic(n) && (!ok || !slices.Contains(arithmeticTests, test.Op.String())) {
			continue
		}
		found := false
		syntax.Walk(n, func(n syntax.Node) bool {
			found = found || (isNode[*syntax.Lit](n) && leafText(n) == name)
			param, ok := n.(*syntax.ParamExp)
			return !isNode[*syntax.CmdSubst](n) && (!ok || !param.Length)
		})
		if found {
			return true
		}
	}
	return false
}

// commandArgs returns the words of a command and their texts, without a leading "command" or
// "builtin".
func (s *script) commandArgs(call *syntax.CallExpr) (argv []string, words []*syntax.Word) {
	for i, w := range call.Args {
		text := s.unquotedText(w)
		if len(argv) > 0 || (text != "command" && text != "builtin" && (i == 0 || !strings.HasPrefix(text, "-"))) {
			argv, words = append(argv, text), append(words, w)
		}
	}
	return argv, words
}

// runsStdin reports whether a statement runs its standard input as a script.
func (s *script) runsStdin(stmt *syntax.Stmt) bool {
	switch cmd := stmt.Cmd.(type) {
	case *syntax.CallExpr:
		argv, _ := s.commandArgs(cmd)
		return scriptFileIndex(argv) == len(argv)
	case *syntax.BinaryCmd:
		return s.runsStdin(cmd.X) || s.runsStdin(cmd.Y)
	case *syntax.Subshell:
		return slices.ContainsFunc(cmd.Stmts, s.runsStdin)
	case *syntax.Block:
		return slices.ContainsFunc(cmd.Stmts, s.runsStdin)
	}
	return false
}

// argumentHazard returns the reason why a command evaluates argv[i], or "".
func argumentHazard(argv []string, i int) hazard {
	// isOptionValue reports whether argv[i] is the value of an option with one of the letters.
	isOptionValue := func(letters string) bool {
		before := argv[i-1]
		return (strings.HasPrefix(before, "-") && strings.ContainsAny(before[len(before)-1:], letters)) ||
			(len(argv[i]) > 2 && argv[i][0] == '-' && strings.ContainsAny(argv[i][1:2], letters))
	}
	switch argv[0] {
	case "eval", "alias", "complete", "bind", "fc":
		return inEval
	case "compgen":
		return hazardIf(isOptionValue("WCF"), inEval)
	case "trap":
		return inTrap
	case "let":
		return inArithmetic
	case "unset", "declare", "typeset", "local", "export", "readonly": // the parser turns most uses of these into a DeclClause instead
		return inVariableName
	case "read":
		return hazardIf(!isOptionValue("dinNptu"), inVariableName)
	case "mapfile", "readarray":
		if isOptionValue("C") {
			return inEval
		}
		return hazardIf(!isOptionValue("dnOsuc"), inVariableName)
	case "getopts":
		return hazardIf(i == 2, inVariableName)
	case "wait":
		return hazardIf(isOptionValue("p"), inVariableName)
	case "test", "[":
		return hazardIf(argv[i-1] == "-v" || argv[i-1] == "-R", inVariableName)
	case "printf":
		// A value in printf's first argument could be the option -vNAME, which assigns to a
		// variable.
		if i == 1 && strings.HasPrefix(strings.TrimPrefix(argv[i], "-"), valueSentinel) {
			return inFormat
		}
		return hazardIf((i == 2 && argv[1] == "-v") || (i == 1 && strings.HasPrefix(argv[1], "-v")), inVariableName)
	}
	return hazardIf(isScript(argv, i), inNestedShell)
}

// declarationHazard returns the reason why a command such as declare or export evaluates arg, or
// "".
func (s *script) declarationHazard(n *syntax.DeclClause, arg *syntax.Assign) hazard {
	if arg.Name != nil {
		// With the option -a or -A, the shell would evaluate a value of the form (…) as the
		// elements of an array.
		return hazardIf(arg.Array == nil && strings.ContainsAny(s.optionLetters(n), "aA"), inEvaluatedVar)
	}
	name, _, assigns := strings.Cut(s.unquotedText(arg.Value), "=") // as in export "name={}"
	if !assigns || !syntax.ValidName(name) {
		return inVariableName
	}
	return hazardIf(strings.ContainsAny(s.optionLetters(n), "aAinEF") || slices.Contains(s.evaluatingVariables, name), inEvaluatedVar)
}

// optionLetters returns the letters of a declaration's options.
func (s *script) optionLetters(n *syntax.DeclClause) (letters string) {
	for _, arg := range n.Args {
		if arg.Name == nil && arg.Value != nil && strings.HasPrefix(s.unquotedText(arg.Value), "-") {
			letters += s.unquotedText(arg.Value)[1:]
		}
	}
	return letters
}

// readDeclarations finds the variables that evaluate their values, and whether the script exports
// functions.
func (s *script) readDeclarations() {
	s.evaluatingVariables = slices.Clone(evaluatedVariables)
	for n := range syntax.Preorder(s.file) {
		declaration, ok := n.(*syntax.DeclClause)
		if !ok {
			continue
		}
		options := s.optionLetters(declaration)
		s.exportsFunctions = s.exportsFunctions || strings.Contains(options, "f")
		for _, arg := range declaration.Args {
			if arg.Name != nil && (strings.ContainsAny(options, "inEF") || declaration.Variant.Value == "nameref") {
				s.evaluatingVariables = append(s.evaluatingVariables, arg.Name.Value)
			}
		}
	}
}
