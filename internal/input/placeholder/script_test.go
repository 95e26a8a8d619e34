package placeholder

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// TestScriptsGetExactValues runs each script in real shells. V stands for the value.
func TestScriptsGetExactValues(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	portable := map[string]string{
		`x={}z; printf %s "${x#{}}" ${x##{}}`:                     "zz",
		`x=z{}; printf %s "${x%{}}" "${x%"{}"}"`:                  "zz",
		`x=abc; printf %s "${x#{}}"`:                              "abc",
		`printf '[%s]' ${U:-{}} "${U:-{}}" ${U:-'{}'} "${U:={}}"`: "[V][V][V][V]",
		`printf %s "$(case a in a) printf %s {};; esac)"`:         "V",
		`case ab in {}) echo no;; *) printf %s {};; esac`:         "V",
		`x=a; printf '[%s]' "$x{}" "\${}" '${}' '\{}' \{} "\\{}"`: `[aV][$V][$V][\V][{}][\V]`,
		"cat <<E\n${U:-{}} \"{}\" $(printf %s '{}')\nE":           "V \"V\" V\n",
		"printf %s {} # {} it's":                                  "V",
		`sh -c 'printf %s "$1"' sh {} | cat`:                      "V",
		`v={}; trap 'printf %s "$v"' EXIT; eval 'printf %s "$v"'`: "VV",
		`export v={} "w={}"; printf %s "$v$w"`:                    "VV",
		`[ {} -eq 1 ] 2> /dev/null || printf %s {}`:               "V",
		`echo a > ./{}; echo $(($(wc -l < ./{}) + 1)); rm ./{}`:   "2\n",
		`sh -c 'echo $(({#} + 1))'; echo {} | grep -c bash || :`:  "8\n0\n",
		`taskraft1=a; printf %s ${taskraft1}{}`:                   "aV",
	}
	bash := map[string]string{
		`printf %s $'\'{}\t' $'\''{}`:                        "'V\t'V",
		`x=a{}b; printf %s "${x/{}/-}" "${x/a/{}}"`:          "a-bVVb",
		`[[ ab == {} || ab =~ {} ]] || printf %s {}`:         "V",
		`a=({} x); declare -a b=({}); printf %s "$a${b[0]}"`: "VV",
		`cat <<< {}; cat <(printf %s {})`:                    "V\nV",
		`printf -v x %s {}; printf '[%s]' {"$x",{}}`:         "[V][V]",
		`a=(0 1 2 3 4 5 6 7); echo ${a[{#}]} ${a[@]:{#}}`:    "7 7\n",
	}
	for _, c := range []struct {
		shell   string
		scripts map[string]string
	}{{"sh", portable}, {"bash", portable}, {"bash", bash}} {
		dir := t.TempDir()
		for script, want := range c.scripts {
			for _, value := range []string{"a  b", "*", "?b", `&\'"`, "a[$(touch ran)];touch ran\n`touch ran`"} {
				argv, err := bindAndExpand([]string{c.shell, "-c", script}, Options{}, inputWith(value))
				if err != nil {
					t.Errorf("%s: %v", script, err)
					break
				}
				cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
				cmd.Dir = dir
				if out, err := cmd.CombinedOutput(); err != nil || string(out) != strings.ReplaceAll(want, "V", value) {
					t.Errorf("%q: got %q, %v; want %q", argv, out, err, want)
				}
			}
		}
		if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("%s has run a value: %v, %v", c.shell, left, err)
		}
	}
}

func TestSeveralValuesAreOneWordOutsideArguments(t *testing.T) {
	argv, err := bindAndExpand([]string{`x={}; printf '[%s]' "$x" {} '{}'; env y={} printenv y`}, Options{Shell: true}, inputWith("a", "false"))
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), argv[0], argv[1:]...).CombinedOutput()
	if want := "[a false][a][false][a false]a false\n"; err != nil || string(out) != want {
		t.Errorf("%q: got %q, %v; want %q", argv, out, err, want)
	}
}

func TestHazardsAreRejected(t *testing.T) {
	for want, scripts := range map[hazard][]string{
		inArithmetic: {
			`x={}; [[ $x -gt 1 ]]`, `x={}; echo $((x + 1)) &> log`,
			`echo $(({}+1))`, `echo "$[{}]"`, `(( {} ))`, `let x={}`, `let "x = {}"`, `builtin let {}`, `for ((i=0; i<{}; i++)); do :; done`,
			`[[ {} -eq 1 ]]`, `[[ a && 1 -lt "{}" ]]`, `echo $(( $(echo {}) ))`, `echo $(( ${U:-{}} ))`, "cat <<E\n$(({}))\nE", `: ${a[1+{}]}`,
		},
		inSubscript: {`: ${a[{}]}`, `: "${s:{}}"`, `: ${s:0:{}}`, `a[{}]=1`, `a=([{}]=1)`, `: ${#a[{}]}`},
		inVariableName: {
			`unset {}`, `unset 'a[{}]'`, `read -r {}`, `printf -v {} x`, `[[ -v {} ]]`, `[ -v {} ]`, `declare {}=1`, `export {}`, `mapfile {}`,
		},
		inEvaluatedVar: {`declare -i n={}`, `declare -i n; n={}`, `local -n r={}`, `declare -a a={}`, `RANDOM={}`, `declare -i "n={}"`},
		inNestedShell: {
			`bash -c 'echo {}' | cat`, `sudo /bin/sh -ec "echo {}"`, `sh -c {}`, `"$SHELL" -c 'echo {}'`, `find . -exec sh -c 'echo {}' \;`,
			`su me -c 'echo {}'`, `flock -w 5 lock -c 'echo {}'`, `x=$(bash -o pipefail -c "$(echo {})")`, `true; sh -c`,
		},
		inShellInput: {"sh <<E\necho {}\nE", `bash -s a <<< 'echo {}'`, `echo echo {} | cat | sudo sh`, `. <(echo {})`, `bash < <(echo {})`},
		inEval:       {`eval echo {}`, `command eval 'echo {}'`, `\eval "$(echo {})"`, `alias a='echo {}'`, `mapfile -C {} a`},
		asProgram:    {`echo a;`, `echo a |`, `gzip &`},
		inTrap:       {`trap 'printf %s {}' EXIT`},
		inFormat:     {`printf '{}\n'`},
		inDescriptor: {`echo >& {}`},
		inExported:   {`f() { echo {}; }; export -f f; bash -c f`},

		inQuotedHereDoc:   {"cat <<'E'\n{}\nE", "cat <<\\E\n{}\nE"},
		inHereDocPattern:  {"cat <<E\n${x#{}}\nE"},
		inQuotedExpansion: {`echo "${U:-'{}'}"`},
		inSplitExpansion:  {`echo ${U:={}}`, `echo ${x/a/{}}`},
		inBackquotes:      {"echo \"`echo \\\"{}\\\"`\""},
		inBraceRange:      {`echo {1..{}}`},
		afterDollarSign:   {`echo "${}"`, `echo ${}`},
		inComment:         {`echo # all`},
		inUnknownContext:  {`ls @({}|b)`},
	} {
		for _, script := range scripts {
			if _, err := bindAndExpand([]string{script}, Options{Shell: true}, inputWith("1")); err == nil || err.Error() != string(want) {
				t.Errorf("%s: got %v, want %s", script, err, want)
			}
		}
	}
	for _, c := range []struct {
		argv []string
		want string
	}{
		{[]string{"sh", "-c", `echo $'\t{}'`}, string(withDollarQuotes)},
		{[]string{"bash", "--rcfile", "f", "-c", `[[ {1} -eq 1 ]]`}, "compare with [ {1} -eq 1 ]"},
		{[]string{"zsh", "-c", `echo $(({}))`}, string(inArithmetic)},
		{[]string{"ksh", "-c", `eval {}`}, string(inEval)},
		{[]string{"bash", "-c", `echo ${!{}}`}, "cannot parse the script"},
		{[]string{"bash", "-c", `echo "{}`}, "cannot parse the script: line 1"},
		{[]string{"bash", "-c"}, string(asScript)},
		{[]string{"fish", "-c", "echo {}"}, string(inNestedShell)},
		{[]string{"su", "--command=echo {}"}, string(inNestedShell)},
		{[]string{"sh", "-c", `"$@"`, "sh", "sh", "-c", "echo {}"}, string(inNestedShell)},
	} {
		if _, err := bindAndExpand(c.argv, Options{}, inputWith("1")); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got %v, want %s", c.argv, err, c.want)
		}
	}
	for _, argv := range [][]string{{"flock", "lock", "grep", "-c", "{}"}, {"sh", "{}"}, {"sh", "-c", "sh < {}; . {}"}, {"sh", "-c", `echo "$1" ((`, "sh", "{}"}} {
		if _, err := bindAndExpand(argv, Options{}, inputWith("1")); err != nil {
			t.Errorf("%q: %v", argv, err)
		}
	}
}
