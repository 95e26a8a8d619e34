package cli

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

// suggestedCommands returns the arguments of each command that follows "try:" in stderr.
func suggestedCommands(t *testing.T, stderr string) (out [][]string) {
	t.Helper()
	for line := range strings.Lines(stderr) {
		if command, ok := strings.CutPrefix(line, "  try: taskraft "); ok {
			out = append(out, shellWords(t, command))
		}
	}
	return out
}

func wantSuggestion(t *testing.T, typed, stderr, want string) {
	t.Helper()
	got := suggestedCommands(t, stderr)
	if (want == "" && len(got) > 0) || (want != "" && (len(got) != 1 || !slices.Equal(got[0], shellWords(t, want)))) {
		t.Errorf("%s: want the suggestion %q in:\n%s", typed, want, stderr)
	}
}

func chdirToTempWith(t *testing.T, files ...string) {
	t.Helper()
	t.Chdir(t.TempDir())
	for _, name := range files {
		if err := os.WriteFile(name, []byte("{}"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestCorrections(t *testing.T) {
	chdirToTempWith(t, "a.json", "b.txt")
	for typed, want := range map[string]string{
		"submit --wait echo 'a b'":                "submit --wait -- echo 'a b'",
		"submit ls -la /tmp":                      "submit -- ls -la /tmp",
		"submit -q mail tar -czf a.tgz .":         "submit --queue mail -- tar -czf a.tgz .",
		"submit a.json":                           "submit --file a.json",
		"exec -q mail -- date":                    "run -q mail -- date",
		"parallel echo ::: a b":                   "run -- echo ::: a b",
		"sumbit --kind k":                         "submit --kind k",
		"task lst --limit 1":                      "task list --limit 1",
		"server":                                  "dev",
		"submit --wait 'echo hello'":              "submit --wait -- sh -c 'echo hello'",
		"enqueue send_invoice '{\"n\":1}'":        "submit --kind send_invoice --payload '{\"n\":1}'",
		"submit send_invoice --queue billing":     "submit --queue billing --kind send_invoice",
		"purge billing":                           "queue purge billing",
		"worker stop w1":                          "worker drain w1",
		"backup":                                  "snapshot save --help",
		"cron add n '*/5 * * * *' echo hi":        "schedule create n --cron '*/5 * * * *' -- echo hi",
		"submit not-installed -z":                 "submit -- not-installed -z",
		"task 7":                                  "task get 7",
		"queue mail":                              "queue get mail",
		"cancel 7":                                "task cancel 7",
		"queue create mail --rate 5/s":            "queue set mail --rate 5/s",
		"queue create mail":                       "queue set mail --priority 0",
		"task uncancel 7":                         "task retry 7",
		"task reschedule 7 --delay 1h":            "task update 7 --delay 1h",
		"task get last":                           "task list --limit 1",
		"task cancel 17-22":                       "task cancel --filter 'id>=17 id<=22'",
		"task list --limt=1 --state redy":         "task list --limit=1 --state READY",
		"task list --limt=1":                      "task list --limit=1",
		"task list --state dead,redy":             "task list --state dead,READY",
		"submit -q Mail --kind Mail":              "submit -q mail --kind Mail",
		"submit --kind 10 --delay 10":             "submit --kind 10 --delay 10s",
		"cluster start --join http://n1:7412":     "cluster start --join n1:7410",
		"ls --masters grpc://n1":                  "task list --masters n1:7400",
		"submit --delay soon":                     "",
		"frobnicate":                              "",
		"worker run --allow-command a.json b.txt": "worker run --allow-command '*'",
		"worker run --allow-command gzip tar":     "",
		"schedule create n --cron '0 0 2 * * *'":  "schedule create n --cron '0 2 * * *'",
		"schedule create n --cron '30 0 2 * * *'": "",
		"schedule create n --cron 0 2 a.json b.txt a.json b.txt MON": "schedule create n --cron '0 2 * * MON'",
	} {
		a := &app.App{Program: newProgram(), In: strings.NewReader(""), Out: new(bytes.Buffer), Err: new(bytes.Buffer), CheckOnly: true}
		if code := a.Report(a.Execute(t.Context(), shellWords(t, typed))); code != exit.Usage {
			t.Errorf("%s: exit code %d, want %d", typed, code, exit.Usage)
		}
		wantSuggestion(t, typed, a.Err.(*bytes.Buffer).String(), want)
	}
}

func TestGuessesExplainTheRealMistake(t *testing.T) {
	r := run(t, "submit", "--wait", "ls", "-la")
	if want := "taskraft: unexpected argument \"ls\": put -- before the command\n  try: taskraft submit --wait -- ls -la\n"; r.errOut != want {
		t.Errorf("got\n%swant\n%s", r.errOut, want)
	}
	// The argument may name a handler, or a program that only the workers have.
	run(t, "submit", "send_invoice").wantCode(t, exit.Usage, "try: taskraft submit --kind send_invoice\n  try: taskraft submit -- send_invoice\n")
	run(t, "worker", "run", "app/billing.py").wantCode(t, exit.Usage, "python3 -m taskraft app.billing\n")
}

// These arguments are probably mistakes, but they are valid. They keep their meaning, and cause a
// warning.
func TestLikelyMistakes(t *testing.T) {
	chdirToTempWith(t, "data.json")
	for _, tt := range []struct{ typed, warning, want string }{
		{"--payload @data.json", "not the contents", "--payload-file data.json"},
		{"--payload @alice", "", ""},
		{"--payload {to:ann}", "not valid JSON", ""},
		{`--payload '{"to":"ann"}'`, "", ""},
		{"-- 'ls | wc -l'", "without a shell", "-- sh -c 'ls | wc -l'"},
		{"-- echo 'a b' '>' c", "as an argument", `-- sh -c "echo 'a b' > c"`},
		{"-- cd /tmp", "builtin", "-- sh -c 'cd /tmp'"},
		{"-- A=1 printenv", "name of a program", "-- env A=1 printenv"},
		{"-- echo hi --wait", "comes after --", "--wait -- echo hi"},
		{"--wait -- helm install --wait", "", ""},
		{"-- '/opt/my app/run'", "", ""},
		{"-- sh -c 'a | b'", "", ""},
	} {
		r := run(t, shellWords(t, "submit --dry-run "+tt.typed)...)
		r.wantCode(t, exit.OK, tt.warning)
		if tt.warning == "" && r.errOut != "" {
			t.Errorf("%s: %s", tt.typed, r.errOut)
		}
		if tt.want != "" {
			tt.want = "submit --dry-run " + tt.want
		}
		wantSuggestion(t, tt.typed, r.errOut, tt.want)
	}
}
