package placeholder

import (
	"errors"
	"fmt"
	"hash/maphash"
	"path"
	"regexp"
	"strconv"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/taskraft/taskraft/internal/input/argsource"
)

// This file detects scripts whose tasks would succeed although their work is lost.

var (
	ampersandInWordPattern = regexp.MustCompile(`^\S&\w+=`)
	specialFilePattern     = regexp.MustCompile(`^/(dev|proc|sys)/`)
)

// checkAmpersands rejects an & that was meant as text, as in an unquoted URL.
func (s *script) checkAmpersands() error {
	for n := range syntax.Preorder(s.file) {
		stmt, ok := n.(*syntax.Stmt)
		if ok && stmt.Background && ampersandInWordPattern.MatchString(s.source[stmt.Semicolon.Offset()-1:]) {
			return errors.New("& within a word would start a background job: quote it if it is text, as in a URL, or put a space after it")
		}
	}
	return nil
}

// findOutputFiles returns the files that every task overwrites with its standard output or standard
// error. It omits files whose paths depend on anything but the input.
func (t *Template) findOutputFiles(s *script) (files []word) {
	hasOwnDir := t.options.OwnDir
	syntax.Walk(s.file, func(n syntax.Node) bool {
		switch n := n.(type) {
		case *syntax.CallExpr:
			if len(n.Args) > 1 && (n.Args[0].Lit() == "cd" || n.Args[0].Lit() == "pushd") {
				hasOwnDir = hasOwnDir || strings.ContainsAny(s.unquotedText(n.Args[len(n.Args)-1]), "$"+valueSentinel)
			}
		case *syntax.IfClause, *syntax.CaseClause, *syntax.FuncDecl: // only some tasks may run this code
			hasOwnDir = hasOwnDir || changesDirectoryPattern.MatchString(s.source[n.Pos().Offset():n.End().Offset()])
			return false
		case *syntax.Redirect:
			isOutput := n.N == nil || n.N.Value == "1" || n.N.Value == "2"
			if !isOutput || (n.Op != syntax.RdrOut && n.Op != syntax.RdrAll) {
				break
			}
			name := s.unquotedText(n.Word)
			isScratch := t.options.Serial && strings.Count(s.source, name) > 1
			if !isScratch && !strings.Contains(name, "$") && !specialFilePattern.MatchString(name) && (!hasOwnDir || path.IsAbs(name)) {
				files = append(files, t.wordAt(s, n.Word))
			}
		}
		return true
	})
	return files
}

var changesDirectoryPattern = regexp.MustCompile(`\b(cd|pushd)\s`)

// wordAt returns a word of the script without its quotes, and with its placeholders.
func (t *Template) wordAt(s *script, n *syntax.Word) (w word) {
	markers := s.marker.FindAllStringSubmatch(s.source[n.Pos().Offset():n.End().Offset()], -1)
	for i, text := range strings.Split(s.unquotedText(n), valueSentinel) {
		w = append(w, fragment{text: text})
		if i < len(markers) {
			index, _ := strconv.Atoi(markers[i][1]) // the pattern matches only digits
			w = append(w, t.argv[t.scriptIndex][index])
		}
	}
	return w
}

// outputClaim records which input writes a file. It holds no text, because a run can have millions
// of inputs.
type outputClaim struct {
	number    int
	inputHash uint64
}

var claimSeed = maphash.MakeSeed()

// ClaimOutputs records the files to which the script redirects the output for one input. It returns
// an error if a different input has claimed one of them. dir is the directory that Expand has
// returned for the input.
func (t *Template) ClaimOutputs(in argsource.Input, number int, dir string) error {
	for _, file := range t.outputFiles {
		name, err := file.expandText(in, number)
		if err != nil {
			return err
		}
		if !path.IsAbs(name) {
			name = path.Join(dir, name)
		}
		claim := outputClaim{number, maphash.String(claimSeed, strings.Join(in.Values, valueSentinel))}
		key := maphash.String(claimSeed, name)
		if earlier, isClaimed := t.outputClaims[key]; isClaimed && earlier.inputHash != claim.inputHash {
			return fmt.Errorf("it would overwrite %s, the output of input %d: put {#} in the file's name, redirect the output of the whole run, or write >| to overwrite it", name, earlier.number)
		}
		t.outputClaims[key] = claim
	}
	return nil
}
