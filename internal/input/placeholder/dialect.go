package placeholder

import (
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

var (
	bashCommandPattern = regexp.MustCompile(`^((source|pushd|popd|shopt|mapfile|readarray) |echo -n?en? |printf -v |set .*pipefail |(\[|test) .* == )`)
	bashVariables      = []string{"RANDOM", "SECONDS", "HOSTNAME", "PIPESTATUS", "BASHPID", "UID", "EUID", "EPOCHSECONDS"}
)

// ShellFor returns the shell for a script without placeholders: "bash" if it has Bash's syntax, and otherwise "sh".
func ShellFor(source string) string {
	file, err := syntax.NewParser().Parse(strings.NewReader(source), "")
	if err == nil && needsBash(file) {
		return "bash"
	}
	return "sh"
}

// needsBash reports whether a POSIX shell would reject or misread a script. dash reads "make &> log" as a
// background job, and exits with status 0 before it has run.
func needsBash(file *syntax.File) bool {
	for n := range syntax.Preorder(file) {
		if isBashOnly(n) {
			return true
		}
	}
	return false
}

func isBashOnly(n syntax.Node) bool {
	switch n := n.(type) {
	case *syntax.TestClause, *syntax.ArithmCmd, *syntax.ProcSubst, *syntax.CStyleLoop, *syntax.LetClause, *syntax.ArrayExpr:
		return true
	case *syntax.Redirect:
		return n.Op == syntax.RdrAll || n.Op == syntax.AppAll || n.Op == syntax.WordHdoc ||
			(n.Op == syntax.DplOut && strings.Trim(n.Word.Lit(), "0123456789-") != "")
	case *syntax.BinaryCmd:
		return n.Op == syntax.PipeAll
	case *syntax.SglQuoted:
		return n.Dollar
	case *syntax.FuncDecl:
		return n.RsrvWord
	case *syntax.DeclClause:
		return n.Variant.Value == "declare" || n.Variant.Value == "typeset"
	case *syntax.Assign:
		return n.Append || n.Index != nil
	case *syntax.ParamExp:
		return n.Excl || n.Index != nil || n.Slice != nil || n.Repl != nil ||
			(n.Exp != nil && strings.ContainsAny(n.Exp.Op.String(), "^,@")) ||
			(n.Param != nil && slices.Contains(bashVariables, n.Param.Value))
	case *syntax.WordIter:
		return slices.ContainsFunc(n.Items, expandsBraces)
	case *syntax.CallExpr:
		var line strings.Builder
		for _, arg := range n.Args {
			line.WriteString(arg.Lit() + " ")
		}
		return bashCommandPattern.MatchString(line.String()) || slices.ContainsFunc(n.Args, expandsBraces)
	}
	return false
}

func expandsBraces(w *syntax.Word) bool {
	split := &syntax.Word{Parts: slices.Clone(w.Parts)}
	return syntax.SplitBraces(split) && slices.ContainsFunc(split.Parts, func(p syntax.WordPart) bool { return isNode[*syntax.BraceExp](p) })
}
