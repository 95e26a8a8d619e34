package app

import (
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
)

// GNU parallel joins the words of a command and passes them to a shell, so its users quote or
// escape individual operators. These patterns match such words, but rarely match a regular
// expression or an awk, sed or jq program.
var (
	shellSyntax = regexp.MustCompile(strings.Join([]string{
		`^[\d&]?[<>|]`,                  // a redirection, as in >{}.out
		`^[\w./{}#-]*;$`,                // a final semicolon, as in {};
		`^\{[\d./]*\}([|;&>]|\S*\*)`,    // a placeholder with an operator or glob, as in {}|wc
		`^\$(\(.*\)|[A-Za-z_]\w*)(/|$)`, // a substitution, as in $(date) or $HOME/x
		`^~/`,
		`^"[^"]*"$|^'.*'$`,
	}, "|"))
	endOfCommand = regexp.MustCompile(`^[\w./-]*\{[\d./]*\}[\w./-]*;$`)
)

// runsOtherCommand reports whether a command passes some of its arguments to a shell or to another
// program.
func runsOtherCommand(command []string) bool {
	return slices.ContainsFunc(command, func(word string) bool { return HasWord("sh bash ssh tmux -exec -execdir", word) })
}

// indexOfShellSyntax returns the index of the first word that was probably meant for a shell, or -1.
func indexOfShellSyntax(command []string) int {
	if runsOtherCommand(command) {
		return -1
	}
	return slices.IndexFunc(command, shellSyntax.MatchString)
}

// CheckOneCommand rejects two commands separated by an escaped semicolon, such as `rm {}.tmp\; gzip
// {}`. Without a shell, rm would get all the words and remove the input. It accepts echo and
// printf, which are harmless.
func CheckOneCommand(command []string) error {
	i := slices.IndexFunc(command[:len(command)-1], endOfCommand.MatchString)
	if i < 0 || runsOtherCommand(command) || HasWord("echo printf", command[0]) {
		return nil
	}
	if _, err := exec.LookPath(command[i+1]); err == nil {
		return exit.With(exit.Usage, "add --shell", "%s and what follows it would be arguments of %s", phrase.Quoted(command[i+1]), phrase.Quoted(command[0]))
	}
	return nil
}
