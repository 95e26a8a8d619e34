package placeholder

import (
	"strings"
	"testing"
)

func TestBashSyntaxRunsInBash(t *testing.T) {
	for want, scripts := range map[string][]string{
		"bash": {
			`x {} &> log`, `x {} >& log`, `x {} |& y`, `[[ -n {} ]]`, `x <(y {})`, `x {}.{a,b}`, `for i in {1..3}; do x {}; done`, `x <<< {}`,
			`source env; x`, `set -eo pipefail; x`, `[ {} == a ]`, `echo -e {}`, `x $RANDOM`, `x ${v/a/b}`, `x ${v^^}`, `x $'\t'`, `x &>`,
		},
		"sh": {`x {} > log 2>&1`, `x '&>' "{a,b}" \{}`, `awk '{print $1,$2}'`, `export v={}; x "${v%.*}" $((1+2))`, `x source`},
	} {
		for _, script := range scripts {
			if argv, err := bindAndExpand([]string{script}, Options{Shell: true}, inputWith("a")); err != nil || argv[0] != want {
				t.Errorf("%s: got %q, %v; want %s", script, argv, err, want)
			}
		}
	}
}

func TestLostWorkIsReported(t *testing.T) {
	for script, want := range map[string]string{
		`x {} &> {}.log`:              "Bash syntax",
		`curl host/?a={}&b=1`:         "background job",
		`x {} > out`:                  "overwrites out",
		`x {} & y &`:                  "",
		`cd {} && x > out`:            "",
		`x > {}.out 2> /dev/null`:     "",
		`x {} >> out 2> "$TMPDIR/$$"`: "",
	} {
		warnings, err := Parse(Command{Argv: []string{"sh", "-c", script}}, Options{}).Bind(inputWith("a"))
		if got := strings.Join(warnings, "\n"); err != nil || !strings.Contains(got, want) || (want == "" && got != "") {
			t.Errorf("%s: got %q, %v; want %q", script, got, err, want)
		}
	}
}

func TestOwnDirectoryIsNotOverwritten(t *testing.T) {
	for file, want := range map[string]int{"out": 0, "/shared/out": 1} {
		warnings, err := Parse(Command{Argv: []string{"x {} > " + file}}, Options{Shell: true, OwnDir: true}).Bind(inputWith("a"))
		if err != nil || len(warnings) != want {
			t.Errorf("%s: got %q, %v", file, warnings, err)
		}
	}
}
