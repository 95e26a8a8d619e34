package placeholder

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/internal/input/argsource"
)

func bindAndExpand(argv []string, o Options, in argsource.Input) ([]string, error) {
	t := Parse(Command{Argv: argv}, o)
	if _, err := t.Bind(in); err != nil {
		return nil, err
	}
	c, err := t.Expand(in, 7)
	return c.Argv, err
}

func inputWith(v ...string) argsource.Input { return argsource.Input{Values: v} }

func TestExpand(t *testing.T) {
	row := argsource.Input{Names: []string{"lr", "Input File"}, Values: []string{"0.1", "in/a.csv"}}
	for _, c := range []struct {
		argv string
		in   argsource.Input
		want string // the arguments separated by bars, or a part of the error
	}{
		{"x {} {.} {/} {//} {/.} {#}", inputWith("d.d/a b.tar.gz"), "x|d.d/a b.tar.gz|d.d/a b.tar|a b.tar.gz|d.d|a b.tar|7"},
		{"x {.} {//}", inputWith("d.d/a"), "x|d.d/a|d.d"},
		{"x {//}", inputWith("a", "/a", "a/b/", "http://h/a"), "x|.|/|a|http://h"},
		{"x", inputWith("a", "b"), "x|a|b"},
		{"x {2}-{1/.} {-1}", inputWith("d/a.c", "b"), "x|b-a|b"},
		{"x <{}>", inputWith("a", "b"), "x|<a b>"},
		{"x {}", inputWith("{#}"), "x|{#}"},
		{"x {}", inputWith(""), "x|"},
		{"grep a{2}", inputWith("f"), "grep|a{2}|f"},
		{"awk {print} {}", inputWith("f"), "awk|{print}|f"},
		{"x {} {1}", inputWith(), "x|{}|{1}"},
		{"x --lr={lr} {input_file/.}", row, "x|--lr=0.1|a"},
		{"x {lr} {input_fiel}", argsource.Input{Names: []string{"lr", "input_file"}, Values: row.Values}, "did you mean {input_file}"},
		{"x {learning}", row, "the columns are lr, Input File"},
		{"x {%}", inputWith("a"), "job slot"},
	} {
		argv, err := bindAndExpand(strings.Fields(c.argv), Options{}, c.in)
		if got := strings.Join(argv, "|"); (err == nil && got != c.want) || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s with %q: got %q, %v; want %q", c.argv, c.in.Values, got, err, c.want)
		}
	}
	argv, err := bindAndExpand([]string{"find", "%", "-exec", "{}"}, Options{Replace: "%"}, inputWith("d"))
	if !slices.Equal(argv, []string{"find", "d", "-exec", "{}"}) {
		t.Errorf("with -I %%: got %q, %v", argv, err)
	}
}

func TestAmbiguousColumns(t *testing.T) {
	row := argsource.Input{Names: []string{"Name", "name", "n", "n"}, Values: []string{"a", "b", "1", "2"}}
	if warnings, err := Parse(Command{Argv: []string{"x", "{name}", "{name}"}}, Options{}).Bind(row); err != nil || len(warnings) != 1 {
		t.Errorf("{name}: got %q, %v; want one warning", warnings, err)
	}
	for _, name := range []string{"{NAME}", "{n}"} {
		if _, err := bindAndExpand([]string{"x", name}, Options{}, row); err == nil || !strings.Contains(err.Error(), "fits the columns") {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// TestValueIsNeverCode runs the scripts in a real shell. V stands for the value.
func TestValueIsNeverCode(t *testing.T) {
	const value = "a  *'\"$(echo no)`echo no`;\\\n$HOME {}"
	for script, want := range map[string]string{
		`printf '[%s]'`:                                  "[V]",
		`printf '[%s]' {} x{}y`:                          "[V][xVy]",
		`printf '[%s]' "<{}>" '<{}>'`:                    "[<V>][<V>]",
		`printf '[%s]' "$(printf %s {})" "it's" {}`:      "[V][it's][V]",
		"printf '[%s]' \"`printf %s {}`\"":               "[V]",
		`x=1; printf '[%s]' ${x} \" {} $(( ({#}+1)*2 ))`: `[1]["][V][16]`,
		"# it's a comment\nprintf '[%s]' {}#'{}'":        "[V#V]",

		`f() { printf '[%s]' {} "$1"; }; f x`:         "[V][x]",
		`set -- x y; shift; printf '[%s]' {} {#} $1`:  "[V][7][y]",
		`. /dev/null; printf '[%s]' $# {}`:            "[0][V]",
		"cat <<E # it's\n{} '{}' \"\nE\nprintf %s {}": "V 'V' \"\nV",
		"cat <<'A'; cat <<-B\n$('\nA\n\t{}\n\tB\n":    "$('\nV\n",
		"cat <<E\n$(printf %s {})$((1<<{#}))\nE":      "V128\n",
	} {
		for _, typed := range [][]string{{script}, {"env", "sh", "-ec", script, "name"}} {
			if len(typed) > 1 && !strings.Contains(script, "{}") {
				continue // the value is appended as $1
			}
			argv, err := bindAndExpand(typed, Options{Shell: len(typed) == 1}, inputWith(value))
			if err != nil {
				t.Fatal(err)
			}
			out, err := exec.CommandContext(t.Context(), argv[0], argv[1:]...).CombinedOutput()
			if got := strings.ReplaceAll(string(out), value, "V"); err != nil || got != want {
				t.Errorf("%q: got %q, %v; want %q", argv, got, err, want)
			}
		}
	}
}
