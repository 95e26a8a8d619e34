package settings

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/taskraft/taskraft/internal/input/syntaxhint"
)

type pathValue struct{ p *string }

// Path returns a Value for the name of a file or directory, in any encoding. A leading ~ is
// expanded to the home directory, because shells expand it only at the start of a word, and not in
// --flag=~/x, a variable or a file.
func Path(p *string) Value { return pathValue{p} }

func (v pathValue) Set(texts []string) error {
	name, err := ExpandHome(texts[0])
	if err != nil {
		return err
	}
	if name == "" || strings.ContainsRune(name, 0) {
		return &Invalid{Problem: "not a path", Want: "the name of a file or directory"}
	}
	if err := checkUnexpandedPath(name); err != nil {
		return err
	}
	*v.p = name
	return nil
}

func (v pathValue) String() string { return *v.p }

// unexpandedVariablePattern matches a path up to the end of the first element that contains $NAME,
// ${NAME}, $(NAME) or %NAME%. In the middle of an element, $ followed by a lower-case letter is
// more likely part of a name.
var unexpandedVariablePattern = regexp.MustCompile(`^.*?(\$[A-Z_]\w*|\B\$[a-z]\w*|\$\{[^}]+\}|\$\([^)]+\)|%[A-Za-z_]\w{2,}%)[^/\\]*`)

// checkUnexpandedPath rejects a path that contains an unexpanded variable such as $HOME, or that is
// enclosed in curly quotes. It accepts the path if a file with exactly that name exists.
//
// Variables are deliberately not expanded. A master may already have its data under the literal
// name, and would then start with an empty directory.
func checkUnexpandedPath(name string) error {
	missing := func(name string) bool {
		_, err := os.Lstat(name)
		return err != nil
	}
	if m := unexpandedVariablePattern.FindStringSubmatch(name); m != nil && missing(m[0]) {
		return &Invalid{
			Problem: "the variable " + m[1] + " is not expanded", Want: "the full path, or ~ for the home directory",
			Do: "replace " + m[1] + " with its value",
		}
	}
	if syntaxhint.IsCurlyQuoted(name) && missing(name) {
		return &Invalid{Problem: "has curly quotes around it", Want: "straight quotes, or none", Do: "remove them"}
	}
	return nil
}

type pathsValue struct{ p *[]string }

// Paths returns a Value for any number of paths.
func Paths(p *[]string) Value { return pathsValue{p} }

func (v pathsValue) Set(texts []string) error {
	names := make([]string, len(texts))
	for i, text := range texts {
		if err := Path(&names[i]).Set([]string{text}); err != nil {
			return fmt.Errorf("%q: %w", text, err)
		}
	}
	*v.p = names
	return nil
}

func (v pathsValue) String() string { return strings.Join(*v.p, ",") }

// ExpandHome replaces a leading ~ in a path with the home directory.
func ExpandHome(name string) (string, error) {
	rest, ok := strings.CutPrefix(name, "~")
	if !ok {
		return name, nil
	}
	if rest != "" && !os.IsPathSeparator(rest[0]) {
		return "", &Invalid{Problem: "another user's home directory is not expanded", Want: "the full path, or ./" + name + " for a file of that name"}
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", &Invalid{Problem: "cannot expand ~: HOME is not set", Want: "the full path"}
	}
	return filepath.Join(home, rest), nil
}
