package cmdline

import (
	"math/rand/v2"
	"os/exec"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// splitWithShell returns the words into which sh splits a line.
func splitWithShell(t *testing.T, line string) []string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "sh", "-c", `set -f; words() { printf '%s\0' "$@"; }; words `+strings.TrimLeft(line, "\n")).Output()
	if err != nil {
		t.Fatalf("sh refuses %q: %v", line, err)
	}
	return strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
}

func TestSplitMatchesShell(t *testing.T) {
	for _, line := range []string{
		`touch test.txt`, `echo 'a b' "c d" e\ f ""`, `  echo	tab  `, `a'b'"c"\d`,
		`grep "\d+\.\d*" log`, `printf 'K\366ln\n'`, `printf "a\nb"`, `printf a\nb`, `echo "\$x \" \\ \a \` + "`" + `"`,
		`echo C:\\dir 'C:\dir' "C:\dir"`, `echo "it's" 'say "x"'`, `echo 'it'\''s'`, `echo a#1 'a;b' "x | y" \; \& \>`,
		"echo a\\\nb", "echo 'a\nb' \"c\\\nd\"", "\n echo hi\n", "\\\necho hi", `find . -name '*.go' -exec wc {} +`, `echo !x a=b --c=d [x] {a,b}`, `echo köln "日本" é`,
	} {
		got, err := Split(line)
		if err != nil {
			t.Errorf("%q: %v", line, err)
		} else if diff := cmp.Diff(splitWithShell(t, line), got); diff != "" {
			t.Errorf("%q (-sh +got):\n%s", line, diff)
		}
	}
}

// Text that a shell would expand or drop reaches the task unchanged.
func TestExpansionsAndCommentsAreLiteral(t *testing.T) {
	for line, want := range map[string][]string{
		`echo $HOME "$HOME" ~ *.go`: {"echo", "$HOME", "$HOME", "~", "*.go"},
		`close #12 now`:             {"close", "#12", "now"},
		"echo hi\r\n":               {"echo", "hi"},
		`echo $ $1`:                 {"echo", "$", "$1"},
	} {
		got, err := Split(line)
		if diff := cmp.Diff(want, got); diff != "" || err != nil {
			t.Errorf("%q: %v (-want +got):\n%s", line, err, diff)
		}
	}
}

func TestShellSyntaxIsRejected(t *testing.T) {
	for line, want := range map[string]string{
		`echo a; rm b`: "; has no", `a | b`: "| has no", `a > b`: "> has no", `a < b`: "< has no", `sleep 9 &`: "& has no", `(a)`: "( has no", `a )`: ") has no",
		`tar cf "$(date).tar" x`: "$( has no", "echo `date`": "` has no", "echo \"`date`\"": "` has no", "cd /srv\nmake": "a line break has no",
		`LEVEL=9 gzip x`: "LEVEL= sets no variable: put env", `echo 'a`: "unterminated", `echo "a`: "unterminated", `echo a\`: "unterminated",
		"": "want a program", " \n ": "want a program", `"" x`: "want a program",
	} {
		if got, err := Split(line); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %q and error %v, want %q", line, got, err, want)
		}
	}
}

// One sh process splits all the random lines.
func TestSplitMatchesShellOnRandomLines(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	const letters = `aé0-$/ ` + "\t\n" + `''""\\`
	var lines []string
	var script strings.Builder
	script.WriteString(`set -f; words() { printf '%s\0' "$@"; printf '\1'; }` + "\n")
	for len(lines) < 3000 {
		var b strings.Builder
		b.WriteString("w")
		runes := []rune(letters)
		for range rng.IntN(12) {
			b.WriteRune(runes[rng.IntN(len(runes))])
		}
		line := b.String()
		if _, err := Split(line); err != nil || strings.Contains(line, "$") {
			continue
		}
		lines = append(lines, line)
		script.WriteString("words " + line + "\n")
	}
	cmd := exec.CommandContext(t.Context(), "sh")
	cmd.Stdin = strings.NewReader(script.String())
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	answers := strings.Split(string(out), "\x00\x01")
	if len(answers) != len(lines)+1 {
		t.Fatalf("sh has %d answers to %d lines", len(answers)-1, len(lines))
	}
	for i, line := range lines {
		got, _ := Split(line)
		if diff := cmp.Diff(strings.Split(answers[i], "\x00"), got); diff != "" {
			t.Errorf("%q (-sh +got):\n%s", line, diff)
		}
	}
}

func TestFromPayload(t *testing.T) {
	for _, tt := range []struct{ kind, payload, want string }{
		{"command", `{"argv": ["grep", "two words", "a|b"]}`, `grep 'two words' a\|b`},
		{"command", `{"argv": []}`, ""},
		{"command", `no JSON`, ""},
		{"send", `{"argv": ["grep"]}`, ""},
	} {
		if got := FromPayload(tt.kind, []byte(tt.payload)); got != tt.want {
			t.Errorf("%s %s: got %q, want %q", tt.kind, tt.payload, got, tt.want)
		}
	}
}
