package cli

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
)

func TestRunDryRun(t *testing.T) {
	sweep := writeTempFile(t, "sweep.csv", "\ufeffLR;Seed\r\n0.1;1\r\n")
	for _, c := range []struct {
		args        []string
		stdin, want string
	}{
		{args: []string{"ls", "-l", "--tag"}, want: "ls -l --tag\n"},
		{args: []string{"-kj", "4", "gzip", "-9", ":::", "a b"}, want: "gzip -9 'a b'\n"},
		{args: []string{"-P4", "-n2", "-0", "rm"}, stdin: "a\x00b\x00c\x00", want: "rm a b\nrm c\n"},
		{args: []string{"-I{}", "cp", "{}", "{}.bak"}, stdin: "a\n", want: "cp a a.bak\n"},
		{args: []string{"--array", "1-2%4", "-a", "-", "x", "{2}", "{1}"}, stdin: "a\n", want: "x a 1\nx a 2\n"},
		{args: []string{"--each-row", sweep, "--env", "SEED={seed}", "--dir", "out/{#}", "./t", "{lr}"}, want: "(cd out/1 && SEED=1 ./t 0.1)\n"},
		{args: []string{"wc -l < {}", ":::", "a;b"}, want: `sh -c 'wc -l < "${1}"' sh a\;b` + "\n"},
		{args: []string{"x", ":::", "#fff"}, want: `x \#fff` + "\n"},
		{args: []string{":::", "a &> b"}, want: "bash -c 'a &> b'\n"},
		{args: []string{"-C", ",", "x", "{2}", ":::", "a,b"}, want: "x b\n"},
		{args: []string{"x", "{}"}, stdin: "\xff\xfea\x00b\x00\r\x00\n\x00", want: "x ab\n"},
		{args: []string{"--each-line", "-"}, stdin: "a | b\n", want: "sh -c 'a | b'\n"},
	} {
		r := runIn(t, []string{"SHELL=/bin/sh"}, c.stdin, append([]string{"run", "--dry-run"}, c.args...)...)
		if r.code != exit.OK || r.out != c.want || r.errOut != "" {
			t.Errorf("%q: got %q, want %q; exit code %d\n%s", c.args, r.out, c.want, r.code, r.errOut)
		}
	}
}

func TestRunMakesPathsAbsolute(t *testing.T) {
	r := runIn(t, []string{"HOME={}"}, "", "run", "--dry-run", "-o", "jsonl", "--env", "HOME", "--dir", "sub", "./train.py", ":::", "a")
	var task struct {
		Payload     cmdpayload.Payload
		Labels      map[string]string
		Timeout     string
		MaxAttempts int `json:"max_attempts"`
	}
	if err := json.Unmarshal([]byte(r.out), &task); err != nil {
		t.Fatal(err, r.errOut)
	}
	cwd, _ := os.Getwd()
	if p := task.Payload; p.Dir != filepath.Join(cwd, "sub") || p.Argv[0] != filepath.Join(p.Dir, "train.py") || p.Env["HOME"] != "{}" ||
		task.Labels["input"] != "a" || task.Timeout != "2592000s" || task.MaxAttempts != 1 {
		t.Errorf("got %s", r.out)
	}
}

// No master is running, so each of these errors must be detected before the command connects.
func TestRunRejectsBeforeSubmitting(t *testing.T) {
	table := writeTempFile(t, "t.csv", "name,n\na,1\nTotal,1\n")
	for args, want := range map[string]string{
		"rm {} ::: a --dry-run":              "put it before the command",
		"--each-row " + table + " x {name}":  "t.csv:3: the last row",
		"--each-row " + table + " x {nme}":   "did you mean {name}",
		"rm {} ::: a --dryrun -k":            "put it before the command",
		"-C | x ::: a|b":                     "at every character",
		"x ::: a b :::+ 1":                   "different lengths",
		"--halt now,fail=1 x ::: a":          "use --max-failures",
		"--range 1-x x":                      "is not a range",
		"--stdin -a - x":                     "only once",
		"--env NO_SUCH x":                    "is not set",
		"--env TASKRAFT_TASK=1 x":            "the worker sets it",
		"echo {} :: a b":                     `"::" is not a separator`,
		"--dry-run echo {} :::a":             `":::a" is not a separator`,
		"A={} printenv A ::: a":              "is not a program",
		"--dry-run exit ::: 1":               "is not a program",
		"--dry-run --results o/{} x ::: a":   "takes no placeholders",
		"cd {} ::: a":                        "is not a program",
		"--lb --detach x ::: a":              "given together",
		"--drain x ::: a":                    "without --max-failures",
		"-n0 x ::: a":                        "--env N={}",
		"--link x ::: a":                     ":::+",
		"-q sh -c x ::: a":                   "-q selects a queue",
		"--detach --max-failures 1 x ::: a":  "given together",
		"--each-line no-such-file.txt x":     "no such file",
		"--masters 127.0.0.1:1 x ::: a \xe9": "not UTF-8",
	} {
		run(t, append([]string{"run"}, strings.Fields(args)...)...).wantCode(t, exit.Usage, want)
	}
	run(t, "run", "--dry-run", "sort", "{}", ">", "{}.sorted", ":::", "a").wantCode(t, exit.OK, "without a shell", "--shell")
	run(t, "run", "--dry-run", "x", ":::", "a", "-j4").wantCode(t, exit.OK, "flags go before the command")
	run(t, "run", "--dry-run", "x", ":::", "a", "::", "b").wantCode(t, exit.OK, `"::" is an input`)
	run(t, "run", "--dry-run", "doc.go", ":::", "a").wantCode(t, exit.OK, "write ./doc.go")
	run(t, "run", "--dry-run", "x", ":::a").wantCode(t, exit.OK, "a space on each side")
	runIn(t, nil, ".\x00./a\x00", "run", "--dry-run", "x", "{}").wantCode(t, exit.Usage, "use --null")
}

func TestRunWarnsAboutDifferencesFromLocalShell(t *testing.T) {
	table := writeTempFile(t, "t.csv", "id,mass (g)\na,1\n")
	for _, c := range []struct {
		env  string
		args []string
		want string
	}{
		{"KEY=hidden", []string{`x "$KEY"`}, "--env KEY"},
		{"KEY=hidden", []string{`KEY=$KEY:a; x`}, "--env KEY"},
		{"KEY=hidden", []string{`x ${KEY:-a}`}, "--env KEY"},
		{"KEY=hidden", []string{`x ${KEY?} $KEY '$A' $HOME $1 ${B:-b}; f() { x $c; }; read c; . ./env; x $D`}, ""},
		{"KEY=hidden", []string{"env", "KEY=a", "sh", "-c", "x $KEY"}, ""},
		{"VIRTUAL_ENV=/venv", []string{"./train.py"}, "--env PATH"},
		{"VIRTUAL_ENV=/venv", []string{"--env", "PATH=/venv/bin", "./train.py"}, ""},
		{"BASH_FUNC_ls%%=() { :; }", []string{"x | ls"}, "shell function ls"},
		{"", []string{"--each-row", table, "x", "{id}", "{mass (kg)}"}, "{mass (kg)} is not a column"},
		{"", []string{"--each-row", table, "awk", "{print $1}", "{id}"}, ""},
		{"", []string{"-n2", "x", "--ids={}", ":::", "a", "b"}, "one argument"},
	} {
		r := runIn(t, []string{c.env}, "", append([]string{"run", "--dry-run", "-o", "jsonl"}, c.args...)...)
		if r.code != exit.OK || !strings.Contains(r.errOut, c.want) || (c.want == "" && r.errOut != "") || strings.Contains(r.out+r.errOut, "hidden") {
			t.Errorf("%q: exit code %d, want %q in %q\n%.500s", c.args, r.code, c.want, r.errOut, r.out)
		}
	}
}
