package placeholder

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// lostWork warns of a script whose tasks would succeed although their work is lost. several: it has inputs.
func (t *Template) lostWork(several bool) (warnings []string) {
	s, err := parseScript(t.argv[t.script], t.shell)
	if err != nil { // bindScript or the shell reports it
		return nil
	}
	var (
		background  bool
		overwritten string
		calls       = make(map[string]bool)
	)
	for n := range syntax.Preorder(s.file) {
		switch n := n.(type) {
		case *syntax.Stmt:
			background = background || n.Background
		case *syntax.CallExpr:
			if len(n.Args) > 0 {
				calls[n.Args[0].Lit()] = true
			}
		case *syntax.Redirect:
			if file := s.text(n.Word); (n.Op == syntax.RdrOut || n.Op == syntax.RdrAll) && !strings.ContainsAny(file, "$"+valueMark) && !strings.HasPrefix(file, "/dev/") {
				overwritten = file
			}
		}
	}
	if (t.shell == "sh" || t.shell == "dash") && needsBash(s.file) {
		warnings = append(warnings, "the script has Bash syntax, which "+t.shell+" may misread without an error: run it with bash -c")
	}
	if background && !calls["wait"] && !calls["kill"] {
		warnings = append(warnings, "& starts a background job, which is killed when the script exits: add wait, or quote the & if it is text")
	}
	ownDir := calls["cd"] || calls["pushd"] || slices.ContainsFunc(t.dir, func(p piece) bool { return p.holder })
	if several && overwritten != "" && !ownDir {
		warnings = append(warnings, "every task overwrites "+overwritten+": put {#} in its name, or redirect the output of the whole run")
	}
	return warnings
}
