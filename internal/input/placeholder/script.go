package placeholder

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// script is the syntax tree of a shell script, in which a marker such as ${taskraft0} stands for each placeholder.
type script struct {
	shell  string
	source string // the script's text, with a marker such as ${taskraft0} in place of each placeholder
	file   *syntax.File
	marker *regexp.Regexp
	// the position of each placeholder in the syntax tree, keyed by the index of its fragment
	markerPaths map[int]nodePath

	evaluatingVariables []string // variables that evaluate the text assigned to them
	exportsFunctions    bool
}

// nodePath is a path in the syntax tree, from the root down to one node. Usually that node is, or
// contains, a placeholder.
type nodePath []syntax.Node

// ancestor returns the nth node above the last one, or nil. ancestor(0) is the last node itself.
func (p nodePath) ancestor(n int) syntax.Node {
	if n >= len(p) {
		return nil
	}
	return p[len(p)-1-n]
}

// isProgram reports whether the path ends in the first word of a command.
func (p nodePath) isProgram() bool {
	call, ok := p.ancestor(2).(*syntax.CallExpr)
	return ok && len(call.Args) > 0 && call.Args[0] == p.ancestor(1)
}

func isNode[T syntax.Node](n syntax.Node) bool {
	_, ok := n.(T)
	return ok
}

// parseScript parses w as a script, with a marker in place of each placeholder.
func parseScript(w word, shell string) (*script, error) {
	name := "taskraft"
	for slices.ContainsFunc(w, func(p fragment) bool { return strings.Contains(p.text, name) }) {
		name += "_"
	}
	var source strings.Builder
	for i, p := range w {
		if p.isPlaceholder {
			fmt.Fprintf(&source, "${%s%d}", name, i)
		} else {
			source.WriteString(p.text)
		}
	}
	s := &script{shell: shell, source: source.String(), marker: regexp.MustCompile(`\$\{` + name + `(\d+)\}`), markerPaths: make(map[int]nodePath)}
	var err error
	if s.file, err = syntax.NewParser(syntax.Variant(shells[shell]), syntax.KeepComments(true)).Parse(strings.NewReader(s.source), ""); err != nil {
		// Omit the column. It would be wrong, because the parsed text has longer markers in place
		// of the placeholders.
		if parseErr, ok := errors.AsType[syntax.ParseError](err); ok {
			return nil, fmt.Errorf("line %d: %s", parseErr.Pos.Line(), s.marker.ReplaceAllString(parseErr.Text, "{}"))
		}
		return nil, err
	}
	var at nodePath
	syntax.Walk(s.file, func(n syntax.Node) bool {
		if n == nil {
			at = at[:len(at)-1]
			return true
		}
		at = append(at, n)
		for _, found := range s.marker.FindAllStringSubmatch(leafText(n), -1) {
			i, _ := strconv.Atoi(found[1]) // cannot fail, because this function wrote the digits above
			s.markerPaths[i] = slices.Clone(at)
		}
		return true
	})
	s.readDeclarations()
	return s, nil
}

// leafText returns the text of a literal, a single-quoted string, a comment or a parameter
// expansion. These are the nodes in which a placeholder can appear. It returns "" for any other
// node.
func leafText(n syntax.Node) string {
	switch n := n.(type) {
	case *syntax.Lit:
		return n.Value
	case *syntax.SglQuoted:
		return n.Value
	case *syntax.Comment:
		return n.Text
	case *syntax.ParamExp:
		if n.Param != nil {
			return "${" + n.Param.Value + "}"
		}
	}
	return ""
}

// unescape turns each placeholder that follows a backslash into literal text, except in single
// quotes, where a backslash escapes nothing.
func (w word) unescape(shell string) {
	var escaped []int
	for i := 1; i < len(w); i++ {
		if before := w[i-1].text; w[i].isPlaceholder && (len(before)-len(strings.TrimRight(before, `\`)))%2 == 1 {
			escaped = append(escaped, i)
		}
	}
	if len(escaped) == 0 {
		return
	}
	s, err := parseScript(w, shell)
	for _, i := range escaped {
		w[i].isPlaceholder = false
		if err == nil { // otherwise Bind reports the error, if it matters
			quotes, ok := s.markerPaths[i].ancestor(0).(*syntax.SglQuoted)
			w[i].isPlaceholder = ok && !quotes.Dollar
		}
	}
}

// bindScript finds the quoting of each placeholder, and rejects those whose value the shell could change or run.
func (w word) bindScript(shell string) error {
	if !slices.ContainsFunc(w, func(p fragment) bool { return p.isPlaceholder }) {
		return nil
	}
	s, err := parseScript(w, shell)
	if err != nil {
		if w[len(w)-1].isPlaceholder {
			err = fmt.Errorf("%w (the input is appended, because there is no placeholder)", err)
		}
		return fmt.Errorf("cannot parse the script: %w: correct it, or save it in a file and pass {} as an argument", err)
	}
	for i := range w {
		p, at := &w[i], s.markerPaths[i]
		if !p.isPlaceholder {
			continue
		}
		var reason hazard
		switch {
		case at == nil && strings.HasSuffix(w[i-1].text, "$"):
			reason = afterDollarSign
		case at == nil:
			reason = inUnknownContext
		case isNode[*syntax.Comment](at.ancestor(0)):
			if i == len(w)-1 {
				reason = inComment
			}
		case i == len(w)-1 && at.isProgram():
			reason = asProgram
		default:
			p.quoting, reason = s.quotingAt(at)
			if reason == "" && p.modifier != "#" { // {#} is a number, and so is safe
				reason = s.evaluationHazard(at)
			}
		}
		if reason != "" {
			return reason.errorFor(p)
		}
	}
	return nil
}

var braceRangePattern = regexp.MustCompile(`\{[-\w\x00]+\.\.[-\w\x00]+(\.\.[-\w\x00]+)?\}`)

// quotingAt returns the quoting context at a path, or the reason why no code there can expand to
// exactly the value.
func (s *script) quotingAt(at nodePath) (quoting, hazard) {
	if reason := s.quotingHazard(at); reason != "" {
		return 0, reason
	}
	if quotes, ok := at.ancestor(0).(*syntax.SglQuoted); ok && quotes.Dollar {
		return dollarQuotes, ""
	} else if ok {
		return singleQuotes, ""
	}
	if isNode[*syntax.Lit](at.ancestor(0)) {
		if r, ok := at.ancestor(2).(*syntax.Redirect); ok && r.Hdoc == at.ancestor(1) {
			return 0, inQuotedHereDoc
		}
		return 0, inUnknownContext
	}
	w, ok := at.ancestor(1).(*syntax.Word)
	if !ok {
		return noWordSplitting, ""
	}
	if isArithmetic(at.ancestor(2)) || isHereDoc(at.ancestor(2), w) {
		return noWordSplitting, ""
	}
	if strings.Contains(braceRangePattern.FindString(s.unquotedText(w)), valueSentinel) {
		return 0, inBraceRange
	}
	if len(w.Parts) == 1 && (isNode[*syntax.CallExpr](at.ancestor(2)) || isNode[*syntax.WordIter](at.ancestor(2)) || isNode[*syntax.ArrayElem](at.ancestor(2))) {
		return wholeWord, ""
	}
	return unquoted, ""
}

func isHereDoc(parent, child syntax.Node) bool {
	r, ok := parent.(*syntax.Redirect)
	return ok && r.Hdoc == child
}

// quotingHazard returns a hazard if shells disagree about the quoting at a path, or if quotes there
// would not protect a value.
func (s *script) quotingHazard(at nodePath) hazard {
	if s.shell == "sh" || s.shell == "dash" || s.shell == "ash" { // these shells may not support $'…'
		for n := range syntax.Preorder(s.file) {
			if q, ok := n.(*syntax.SglQuoted); ok && q.Dollar && (n == at.ancestor(0) || strings.Contains(q.Value, "'")) {
				return withDollarQuotes
			}
		}
	}
	inQuotes := false // within the innermost command
	for i, n := range at[:len(at)-1] {
		switch n := n.(type) {
		case *syntax.CmdSubst:
			inQuotes = false
			if n.Backquotes && strings.Contains(s.source[n.Left.Offset():min(int(n.Right.Offset()), len(s.source))], `\`) {
				return inBackquotes
			}
		case *syntax.DblQuoted:
			inQuotes = true
		case *syntax.Redirect:
			inQuotes = n.Hdoc == at[i+1]
			if !inQuotes && (n.Op == syntax.Hdoc || n.Op == syntax.DashHdoc) {
				return inUnknownContext
			}
		case *syntax.ParamExp:
			if reason := expansionQuotingHazard(n, at[:i], at[i+1:], inQuotes); reason != "" {
				return reason
			}
		}
	}
	return ""
}

// expansionQuotingHazard is the part of quotingHazard for a path that passes through the ${…}
// expansion n. above and below are the parts of the path on either side of n.
func expansionQuotingHazard(n *syntax.ParamExp, above, below nodePath, inQuotes bool) hazard {
	var op string
	if n.Exp != nil && n.Exp.Word == below[0] {
		op = strings.TrimPrefix(n.Exp.Op.String(), ":")
	}
	pattern := op == "#" || op == "##" || op == "%" || op == "%%"
	switch {
	case inQuotes && len(below) == 2 && isNode[*syntax.SglQuoted](below[1]):
		return inQuotedExpansion
	case pattern && slices.ContainsFunc(above, func(n syntax.Node) bool { r, ok := n.(*syntax.Redirect); return ok && r.Hdoc != nil }):
		return inHereDocPattern
	case !inQuotes && !isNode[*syntax.Assign](above.ancestor(1)) && (op == "=" || (n.Repl != nil && n.Repl.With == below[0])):
		return inSplitExpansion
	}
	return ""
}

// valueSentinel stands for a placeholder in the text of a word. No argument can contain it.
const valueSentinel = "\x00"

// unquotedText returns the text of a word without its quotes, as far as it is known before the
// script runs.
func (s *script) unquotedText(n syntax.Node) string {
	var parts []syntax.WordPart
	switch n := n.(type) {
	case *syntax.Word:
		parts = n.Parts
	case *syntax.DblQuoted:
		parts = n.Parts
	case *syntax.Lit:
		return strings.ReplaceAll(n.Value, `\`, "")
	case *syntax.SglQuoted:
		return s.marker.ReplaceAllString(n.Value, valueSentinel)
	case *syntax.ParamExp:
		if s.marker.MatchString(leafText(n)) {
			return valueSentinel
		}
		return "$" + strings.Trim(leafText(n), "${}")
	default:
		return "$"
	}
	var text strings.Builder
	for _, part := range parts {
		text.WriteString(s.unquotedText(part))
	}
	return text.String()
}
