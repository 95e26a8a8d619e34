package app

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/kballard/go-shellquote"
	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// guess holds the commands that the user may have meant by an invalid command line. Guesses can be
// loose, because only valid commands are shown.
type guess struct {
	commands [][]string // alternatives, the likeliest first
	// reason, if set, is printed instead of the usage problems, which would only describe
	// consequences of the real mistake.
	reason string
}

func guessFromCommand(words []string) guess { return guess{commands: [][]string{words}} }

// reportUsage prints a usage error. It then guesses in several ways what the user meant, and
// suggests the valid command lines from the first guess that has any.
func (a *App) reportUsage(problems []settings.Problem) {
	l := a.CommandLine()
	if isRun(l.cmd) {
		explainOtherToolFlags(l, problems)
	}
	root := l.cmd.Root()
	guesses := []guess{guessFromCommand(a.applyFixes(problems))}
	if l.cmd.HasSubCommands() {
		guesses = append(guessCommand(l, a.Args), guesses...)
	} else {
		guesses = append(guesses, guessSubmit(root, a.Args), guessFromCommand(fixUnquotedGlob(l)), guessCron(l), guessFromCommand(guessTaskIDs(l)), guessFromCommand(suggestDevCommand(l)))
	}
	var best guess
	for _, g := range guesses {
		for _, words := range g.commands {
			words = withoutMistakes(root, ExpandAliases(root, words))
			if len(words) > 0 && a.IsValidCommand(words) {
				best.commands, best.reason = append(best.commands, words), g.reason
			}
		}
		if len(best.commands) > 0 {
			break
		}
	}
	if best.reason != "" {
		problems = []settings.Problem{{Problem: best.reason}}
	}
	for _, p := range problems {
		a.Info("taskraft: %s", p)
	}
	for _, words := range best.commands {
		a.suggestCommand(words)
	}
	a.PrintHint(sdkWorkerHint(l), "")
}

// sdkWorkerHint returns a hint for users who expect `taskraft worker run` to load their handlers.
// It returns "" for other command lines.
func sdkWorkerHint(l CommandLine) string {
	_, allowsCommands := l.get("--allow-command")
	_, hasWebhook := l.get("--post")
	if l.cmd.CommandPath() != "taskraft worker run" || allowsCommands || hasWebhook {
		return ""
	}
	module := "MODULE"
	if len(l.args) > 0 && strings.HasSuffix(l.args[0], ".py") {
		module = shellquote.Join(strings.ReplaceAll(strings.TrimSuffix(filepath.ToSlash(filepath.Clean(l.args[0])), ".py"), "/", "."))
	}
	return "handlers written in Go, Python or TypeScript run in their SDK's own worker, as in: python3 -m taskraft " + module
}

// applyFixes returns the command line with the replacements that the problems suggest, or nil if
// nothing changes.
func (a *App) applyFixes(problems []settings.Problem) []string {
	words := slices.Clone(a.Args)
	cmd := a.CommandLine().cmd
	for _, p := range problems {
		if p.Fix.Right == "" {
			continue
		}
		for i := 0; i < len(words) && words[i] != "--"; i++ {
			name, value, inline := strings.Cut(words[i], "=")
			f := FindFlag(cmd, name)
			switch {
			case p.Fix.Flag == "" && name == p.Fix.Wrong:
				words[i] = p.Fix.Right + words[i][len(name):]
			case f == nil || f.Name != p.Fix.Flag:
			case inline:
				words[i] = name + "=" + replaceValue(value, p.Fix)
			case i+1 < len(words):
				i++
				words[i] = replaceValue(words[i], p.Fix)
			}
		}
	}
	if slices.Equal(words, a.Args) {
		return nil
	}
	return words
}

// replaceValue applies a fix to a flag's value, which may be a list.
func replaceValue(list string, fix settings.Fix) string {
	values := strings.Split(list, ",")
	for i, value := range values {
		if strings.EqualFold(value, fix.Wrong) {
			values[i] = fix.Right
		}
	}
	return strings.Join(values, ",")
}

// verbGuesses maps commands that do not exist to the commands that were probably meant. They are
// too uncertain to be aliases.
var verbGuesses = map[string]string{
	"exec": "run", "parallel": "run", "xargs": "run",
	"backup": "snapshot save", "restore": "snapshot restore", "task stop": "task cancel", "worker stop": "worker drain",
	"queue clear": "queue purge", "queue flush": "queue purge", "queue create": "queue set", "queue add": "queue set",
	"task uncancel": "task retry", "task reschedule": "task update",
}

// guessCommand corrects a missing group, a missing verb or a verb that does not exist.
func guessCommand(l CommandLine, typed []string) (guesses []guess) {
	if len(l.args) == 0 {
		return nil
	}
	// Edit the words as they were typed, and keep their order. The command that was found is only a
	// group of subcommands, so it cannot tell which flags take a value.
	name, i := l.args[0], slices.Index(typed, l.args[0])
	before, rest := typed[:i], typed[i+1:]
	path := strings.Join(append(CommandWords(l.cmd), name), " ")
	switch target := strings.Fields(verbGuesses[path]); {
	case len(target) > 0:
		words := slices.Concat(before, target[len(CommandWords(l.cmd)):], rest)
		withSetting := slices.Concat(words, []string{"--priority", "0"}) // queue set requires at least one setting
		return []guess{guessFromCommand(words), guessFromCommand(withSetting), guessFromCommand(append(target, "--help"))}
	case !l.cmd.HasParent():
		for _, group := range slices.Concat([]string{"task", "queue"}, slices.Collect(commandNames(l.cmd))) {
			if resolveCommand(subcommand(l.cmd, group), name) != nil {
				guesses = append(guesses, guessFromCommand(slices.Concat(before, []string{group, name}, rest)))
			}
		}
		return guesses
	case settings.Nearest(name, commandNames(l.cmd)) != "":
		// The word is probably a mistyped subcommand, so do not suggest it as an argument of `get`.
		return nil
	}
	return []guess{guessFromCommand(slices.Concat(before, []string{"get", name}, rest))}
}

// guessSubmit corrects a submit with positional arguments: files without -f, a task kind without
// --kind, or a command without --.
func guessSubmit(root *cobra.Command, typed []string) guess {
	l := splitCommandLine(root, typed)
	if l.cmd.Name() != "submit" || len(l.args) == 0 || l.program != nil {
		return guess{}
	}
	args := l.args
	l.args = nil
	g := guess{reason: "unexpected argument " + phrase.Quoted(args[0]) + ": "}
	if HasWord(".json .jsonl .yaml .yml .csv .tsv", strings.ToLower(filepath.Ext(args[0]))) {
		for _, file := range args {
			l.Options = append(l.Options, Option{"--file", file, true})
		}
		return guess{[][]string{l.words()}, g.reason + "use --file to submit the tasks in a file"}
	}
	_, err := exec.LookPath(args[0])
	hasJSON := len(args) == 2 && strings.ContainsAny(args[1], "{[") && json.Valid([]byte(args[1]))
	if _, hasKind := l.get("--kind"); !hasKind && (err != nil || hasJSON) && len(args) <= 2 && !strings.ContainsAny(args[0], ` /\=`) {
		handler := l.with("--kind", args[0])
		if len(args) == 2 {
			handler = handler.with("--payload", args[1])
		}
		g.commands = append(g.commands, handler.words())
		g.reason = g.reason + "select a handler with --kind, or "
	}
	g.reason += "put -- before the command"
	for i := range typed { // the flags after the program's name belong to the program
		if command := splitCommandLine(root, typed[:i+1]); len(command.args) > 0 && command.cmd == l.cmd {
			command.args, command.program = nil, typed[i:]
			later := l.Options[len(command.Options):]
			ourFlags := len(later) > 0 && !slices.ContainsFunc(later, func(o Option) bool { return FindFlag(l.cmd, o.Name) == nil })
			if len(g.commands) == 0 || (!hasJSON && !ourFlags) {
				g.commands = append(g.commands, command.words())
			}
			break
		}
	}
	return g
}

// fixUnquotedGlob corrects an unquoted --allow-command *, which the shell has replaced with file names.
func fixUnquotedGlob(l CommandLine) []string {
	first, ok := l.get("--allow-command")
	if !ok || len(l.args) == 0 || !AllExist(append([]string{first}, l.args...)) {
		return nil
	}
	l.args = nil
	return l.with("--allow-command", "*").words()
}

// AllExist reports whether all of these files exist.
func AllExist(files []string) bool {
	return !slices.ContainsFunc(files, func(name string) bool {
		_, err := os.Lstat(name)
		return err != nil
	})
}

// guessCron corrects three mistakes with a cron expression:
//   - It has a leading seconds field.
//   - It is given without --cron, as in a crontab line.
//   - It is not quoted, so the shell has replaced each * with the names of the files in the current
//     directory.
func guessCron(l CommandLine) guess {
	first, ok := l.get("--cron")
	if fields := strings.Fields(first); len(fields) == 6 && fields[0] == "0" {
		return guessFromCommand(l.with("--cron", strings.Join(fields[1:], " ")).words())
	}
	if len(l.args) < 2 {
		return guess{}
	}
	if !ok {
		if l.program == nil && len(l.args) > 2 {
			l.program, l.args = l.args[2:], l.args[:2]
		}
		l = l.with("--cron", l.args[1])
		l.args = slices.Delete(slices.Clone(l.args), 1, 2)
		return guess{[][]string{l.words()}, "put --cron before the cron expression, and -- before the command"}
	}
	expression := strings.Join(append([]string{first}, l.args[1:]...), " ")
	files, _ := filepath.Glob("[^.]*") // the pattern is valid
	if len(files) > 0 {
		expression = strings.ReplaceAll(" "+strings.ReplaceAll(expression, " ", "  ")+" ", " "+strings.Join(files, "  ")+" ", " * ")
	}
	l.args = l.args[:1]
	return guess{[][]string{l.with("--cron", strings.Join(strings.Fields(expression), " ")).words()}, "--cron: put the cron expression in quotes"}
}

// suggestDevCommand suggests `taskraft dev` for a master without any settings, because the user usually
// wants a local server.
func suggestDevCommand(l CommandLine) []string {
	if l.cmd.Name() != "master" || len(l.Options)+len(l.args) > 0 {
		return nil
	}
	return []string{"dev"}
}

var idRange = regexp.MustCompile(`^(\d+)(?:-|\.\.)(\d+)$`)

// guessTaskIDs corrects a task command whose argument is not a task id. For a range such as 10-20,
// it suggests a --filter. For "last" or "latest", it suggests listing the newest task.
func guessTaskIDs(l CommandLine) []string {
	if len(l.args) != 1 || l.cmd.Parent().Name() != "task" {
		return nil
	}
	if HasWord("last latest", l.args[0]) {
		l.cmd, l.args = subcommand(l.cmd.Parent(), "list"), nil
		return l.with("--limit", "1").words()
	}
	bounds := idRange.FindStringSubmatch(l.args[0])
	if bounds == nil {
		return nil
	}
	if FindFlag(l.cmd, "--filter") == nil {
		l.cmd = subcommand(l.cmd.Parent(), "list")
	}
	l.args = nil
	return l.with("--filter", fmt.Sprintf("id>=%s id<=%s", bounds[1], bounds[2])).words()
}
