package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

func TestSubmitFiles(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"a.jsonl": "{\"kind\":\"a1\"}\n{\"kind\":\"a2\"}\n",
		"b.yaml":  "kind: b1\n",
		"c.csv":   "kind;priority\nc1;5\n",
		"bad.csv": "kind;priority;payload.text\nd1;5;x\nd2;1;\"two\nlines\"\nd3;500;x\n",
		"none":    "# nothing yet\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(dir)
	tests := []struct {
		name  string
		stdin string
		args  []string
		code  int
		kinds string // the kinds of the submitted tasks
		want  string
	}{
		{"one", "", []string{"-f", "a.jsonl"}, exit.OK, "a1 a2", ""},
		{"several", "", []string{"-f", "a.jsonl", "-f", "b.yaml"}, exit.OK, "a1 a2 b1", ""},
		{"one of them twice", "", []string{"-f", "b.yaml", "-f", "b.yaml"}, exit.OK, "b1", ""},
		{"expanded by a shell", "", []string{"-f", "a.jsonl", "b.yaml"}, exit.OK, "a1 a2 b1", ""},
		{"with standard input", "{\"kind\":\"s\"}", []string{"-f", "b.yaml", "-f", "-"}, exit.OK, "b1 s", ""},
		{"a mistake in the last", "", []string{"-f", "a.jsonl", "-f", "bad.csv"}, exit.Usage, "", "taskraft: bad.csv:5: priority: "},
		{"no such file", "", []string{"-f", "a.jsonl", "hello"}, exit.Usage, "", "open hello: no such file"},
		{"no task", "", []string{"-f", "a.jsonl", "-f", "none"}, exit.Usage, "", "taskraft: none: the input contains no task"},
		{"no file to go on with", "", []string{"--continue", "5"}, exit.Usage, "", "--continue: only for --file"},
		{"not a place", "", []string{"-f", "a.jsonl", "--continue", "a.jsonl:5"}, exit.Usage, "", "--continue: not a resume position"},
		{"from the second task on", "", []string{"-f", "a.jsonl", "-f", "b.yaml", "--continue", "1"}, exit.OK, "a2 b1", ""},
		{"dry run", "", []string{"-f", "a.jsonl", "--dry-run"}, exit.OK, "", ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			srv := newFakeSubmitServer(t)
			r := runIn(t, nil, tt.stdin, append([]string{"submit", "--masters", srv.cluster.Masters[0].Addr}, tt.args...)...)
			r.wantCode(t, tt.code, tt.want)
			if got := strings.Join(srv.kinds, " "); got != tt.kinds {
				t.Errorf("submitted %q, want %q", got, tt.kinds)
			}
		})
	}
}
