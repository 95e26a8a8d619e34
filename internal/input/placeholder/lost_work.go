package placeholder

import (
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

var ampersandInWordPattern = regexp.MustCompile(`^\S&\w+=`)

// lostWorkWarnings returns warnings about a script whose tasks would succeed although their work is
// lost, for example because they all overwrite one file.
func (t *Template) lostWorkWarnings(hasInputs bool) (warnings []string) {
	s, err := parseScript(t.argv[t.scriptIndex], t.shell)
	if err != nil { // bindScript or the shell reports the error
		return nil
	}
	var (
		splitsWord  bool
		overwritten string
		calls       = make(map[string]bool)
	)
	for n := range syntax.Preorder(s.file) {
		switch n := n.(type) {
		case *syntax.Stmt:
			splitsWord = splitsWord || (n.Background && ampersandInWordPattern.MatchString(s.source[n.Semicolon.Offset()-1:]))
		case *syntax.CallExpr:
			if len(n.Args) > 0 {
				calls[n.Args[0].Lit()] = true
			}
		case *syntax.Redirect:
			if file := s.unquotedText(n.Word); (n.Op == syntax.RdrOut || n.Op == syntax.RdrAll) && !strings.ContainsAny(file, "$"+valueSentinel) && !strings.HasPrefix(file, "/dev/") {
				overwritten = file
			}
		}
	}
	if (t.shell == "sh" || t.shell == "dash") && needsBash(s.file) {
		warnings = append(warnings, "the script has Bash syntax, which "+t.shell+" may misread without an error: run it with bash -c")
	}
	if splitsWord {
		warnings = append(warnings, "& within a word starts a background job: quote it if it is text, as in a URL")
	}
	ownDir := (t.options.OwnDir && !strings.HasPrefix(overwritten, "/")) ||
		calls["cd"] || calls["pushd"] || slices.ContainsFunc(t.dir, func(p fragment) bool { return p.isPlaceholder })
	if hasInputs && overwritten != "" && !ownDir {
		warnings = append(warnings, "every task overwrites "+overwritten+": put {#} in its name, or redirect the output of the whole run")
	}
	return warnings
}
