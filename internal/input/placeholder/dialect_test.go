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

func TestBashSyntaxInShIsReported(t *testing.T) {
	warnings, err := Parse(Command{Argv: []string{"sh", "-c", `x {} &> {}.log`}}, Options{}).Bind(inputWith("a"))
	if err != nil || len(warnings) != 1 || !strings.Contains(warnings[0], "Bash syntax") {
		t.Errorf("got %q, %v", warnings, err)
	}
}

func TestLostWorkIsRejected(t *testing.T) {
	for _, c := range []struct {
		script  string
		options Options
		want    string // a part of the error
	}{
		{script: `curl host/?a={}&b=1`, want: "background job"},
		{script: `x {} > out`, want: "overwrite out, the output of input 1"},
		{script: `x {} 2> "my log"`, want: "overwrite my log"},
		{script: `x {} > 'out/{/.}'.txt`, want: "overwrite out/a.txt"},
		{script: `cd sub && x {} > out`, want: "overwrite out"},
		{script: `cd {//} && x > /shared/out`, want: "overwrite /shared/out"},
		{script: `x {} > /shared/out`, options: Options{OwnDir: true}, want: "overwrite /shared/out"},
		{script: `x {} > out`, options: Options{Serial: true}, want: "overwrite out"},
		{script: `x {} > tmp; mv tmp {}`, want: "overwrite tmp"},
		{script: `x {} > tmp; mv tmp {}`, options: Options{Serial: true}},
		{script: `x {} > out`, options: Options{OwnDir: true}},
		{script: `x {} & y &`},
		{script: `x {} >| out`},
		{script: `x {} > {#}.out`},
		{script: `cd {//} && x > out`},
		{script: `x > {}.out 2> /dev/null`},
		{script: `x {} >> out 2> "$TMPDIR/$$"`},
		{script: `(flock 9; x {}) 9> lock`},
		{script: `if x {}; then y > one; else y > other; fi`},
	} {
		c.options.Shell = true
		template := Parse(Command{Argv: []string{c.script}}, c.options)
		_, err := template.Bind(inputWith("1/a.in"))
		for i, value := range []string{"1/a.in", "2/a.in"} {
			if err == nil {
				err = template.ClaimOutputs(inputWith(value), i+1, "")
			}
		}
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s with %+v: got %v, want %q", c.script, c.options, err, c.want)
		}
	}
}
