package cli

import (
	"bytes"
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

// renderHint returns the output for a hint after the command line typed has failed.
func renderHint(t *testing.T, typed, hint, arg string) string {
	t.Helper()
	var out bytes.Buffer
	(&app.App{Program: newProgram(), Err: &out, Args: shellWords(t, typed)}).PrintHint(hint, arg)
	return out.String()
}

func TestHints(t *testing.T) {
	for _, tt := range []struct{ typed, hint, arg, want string }{
		{"task retry 7 --masters n1:7400 -o json", "taskraft task get {arg}", "7", "  try: taskraft task get 7 --masters n1:7400\n"},
		{"dead retry --all", "taskraft task get {arg}\ncheck it", "", "  hint: check it\n"},
		{"dev --masters 3", "taskraft cluster status", "", "  try: taskraft cluster status\n"},
		{"dev --masters=3", "{same} --masters 5", "", "  try: taskraft dev --masters 5\n"},
		{"schedule create n --cron '0 2 * * *' -- date", "{same} --replace", "", "  try: taskraft schedule create n --cron '0 2 * * *' --replace -- date\n"},
		{"schedule apply -f s.yaml", "{same} --replace", "", ""},
		{"import crontab -", "{same} --form user", "", "  hint: run the command again with --form user\n"},
		{"queue set q --rate 1/s", "{help}", "", "  try: taskraft queue set --help\n"},
		{"whoami", "taskraft token create makes a new one", "", "  hint: taskraft token create makes a new one\n"},
	} {
		if got := renderHint(t, tt.typed, tt.hint, tt.arg); got != tt.want {
			t.Errorf("%s, hint %q:\n got %q\nwant %q", tt.typed, tt.hint, got, tt.want)
		}
	}
}

func TestHintsOfReasonsAreCommands(t *testing.T) {
	for name, known := range exit.ReasonExits {
		for line := range strings.Lines(known.Try) {
			if got := renderHint(t, "whoami", line, "7"); strings.HasPrefix(line, "taskraft ") && !strings.HasPrefix(got, "  try: ") {
				t.Errorf("%s: %q is not a valid command", name, line)
			}
		}
	}
}

var exampleCommand = regexp.MustCompile(`taskraft ((?:'[^']*'|"[^"]*"|[^|&)<>#\n'"])*)`)

func TestExamplesAreValid(t *testing.T) {
	chdirToTempWith(t)
	inner := regexp.MustCompile(`(taskraft [^\n]*)\$\((taskraft [^)]*)\)`)
	forEachCommand(t, func(cmd *cobra.Command) {
		examples := inner.ReplaceAllString(strings.ReplaceAll(cmd.Example, "\\\n", ""), "$1 7\n$2")
		for _, m := range exampleCommand.FindAllStringSubmatch(examples, -1) {
			words := shellWords(t, m[1])
			if slices.Contains(words, "--config") || cmd.Name() == "validate" { // validating the command would read the file
				continue
			}
			a := &app.App{Program: newProgram(), Out: new(bytes.Buffer), Err: new(bytes.Buffer), CheckOnly: true}
			if err := a.Execute(t.Context(), words); err != nil {
				t.Errorf("%s: %v", m[0], err)
			}
		}
	})
}

// A command whose argument is missing shows an example, which must itself be a valid command.
func TestExamplesInErrorsAreValid(t *testing.T) {
	example := regexp.MustCompile(`for example taskraft ([^(\n]*)`)
	forEachCommand(t, func(cmd *cobra.Command) {
		a := &app.App{Program: newProgram(), Out: new(bytes.Buffer), Err: new(bytes.Buffer), CheckOnly: true}
		if err := a.Execute(t.Context(), app.CommandWords(cmd)); err != nil && cmd.Name() != "validate" {
			if m := example.FindStringSubmatch(err.Error()); m != nil && !a.IsValidCommand(shellWords(t, m[1])) {
				t.Errorf("%s: %s is not valid", cmd.CommandPath(), m[0])
			}
		}
	})
}

var commandMention = regexp.MustCompile(`(?:^|[^/\w])taskraft((?: [a-z][a-z-]*)+)((?: (?:--?[a-z][a-z-]*|[A-Z%][\w:=]*))*)`)

// Messages all over the product mention commands. Each of those commands and flags must exist.
func TestMentionedCommandsExist(t *testing.T) {
	root := Commands("")
	root.InitDefaultCompletionCmd()
	found := 0
	for _, dir := range []string{"client", "cluster", "cmd", "internal/explain/healthcheck", "server", "rpc", "sealed", "worker"} {
		forEachStringLiteral(t, filepath.Join("../../../..", dir), func(file, text string) {
			for _, m := range commandMention.FindAllStringSubmatch(text, -1) {
				if strings.Contains(text, "python3 -m"+m[0]) {
					continue
				}
				found++
				cmd, rest, _ := root.Find(strings.Fields(m[1]))
				if cmd.HasSubCommands() && len(rest) > 0 && !app.HasWord("call executable handshake", rest[0]) { // these are prose
					t.Errorf("%s: there is no command %q", file, m[0])
				}
				for word := range strings.FieldsSeq(m[2]) {
					if app.IsFlag(word) && word != "--help" && app.FindFlag(cmd, word) == nil {
						t.Errorf("%s: %q has no flag %s", file, m[0], word)
					}
				}
			}
		})
	}
	if found < 200 {
		t.Errorf("found only %d commands", found)
	}
}

// forEachStringLiteral calls visit for each string literal in the non-test Go files below dir.
func forEachStringLiteral(t *testing.T, dir string, visit func(file, text string)) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := os.ReadFile(path)
		var s scanner.Scanner
		s.Init(token.NewFileSet().AddFile(path, -1, len(source)), source, nil, 0)
		for _, kind, literal := s.Scan(); kind != token.EOF; _, kind, literal = s.Scan() {
			if text, err := strconv.Unquote(literal); kind == token.STRING && err == nil {
				visit(path, text)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
