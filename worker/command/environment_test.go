//go:build unix

package command

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
)

// A command inherits the variables that PassEnv names, but no secrets.
func TestPassEnv(t *testing.T) {
	for name, value := range map[string]string{
		"TASKRAFT_TOKEN": "secret", "DB_URL": "postgres://db", "DB_USER": "me", "OTHER": "mine", "EMPTY": "", "TRACEPARENT": "outer",
	} {
		t.Setenv(name, value)
	}
	for _, tt := range []struct {
		name, pass string
		want       []string
		warning    string
	}{
		{"none", "", nil, ""},
		{"one", "DB_URL", []string{"DB_URL=postgres://db"}, ""},
		{"two", "OTHER DB_USER", []string{"OTHER=mine", "DB_USER=me"}, ""},
		{"a prefix", "DB_*", []string{"DB_URL=postgres://db", "DB_USER=me"}, ""},
		{"an empty one", "EMPTY", []string{"EMPTY="}, ""},
		{"all but those about the worker", "*", []string{"DB_URL=postgres://db", "DB_USER=me", "OTHER=mine", "EMPTY="}, ""},
		{"the worker's own by name", "TASKRAFT_TOKEN", []string{"TASKRAFT_TOKEN=secret"}, ""},
		{"not set", "DB_HOST", nil, "name=DB_HOST"},
		{"no such prefix", "PG*", nil, "name=PG*"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var log bytes.Buffer
			r, err := newRunner(Config{Allow: []string{"env"}, PassEnv: strings.Fields(tt.pass), Logger: slog.New(slog.NewTextHandler(&log, nil))})
			if err != nil {
				t.Fatal(err)
			}
			if (log.Len() > 0) != (tt.warning != "") || !strings.Contains(log.String(), tt.warning) {
				t.Errorf("logged %q, want %q", log.String(), tt.warning)
			}
			got, err := runPayload(t, t.Context(), r, payload{Argv: []string{"env"}})
			if err != nil {
				t.Fatal(err)
			}
			lines := "\n" + got.Stdout
			for _, kv := range []string{"TASKRAFT_TOKEN=secret", "DB_URL=postgres://db", "DB_USER=me", "OTHER=mine", "EMPTY=", "TRACEPARENT=outer"} {
				want := false
				for _, w := range tt.want {
					want = want || w == kv
				}
				if strings.Contains(lines, "\n"+kv+"\n") != want {
					t.Errorf("%s: passed %v, want %v", kv, !want, want)
				}
			}
		})
	}
}

func TestPWDIsTheTasksDirectory(t *testing.T) {
	r, err := newRunner(Config{Allow: []string{"printenv"}, PassEnv: []string{"*"}})
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if got, err := runPayload(t, t.Context(), r, payload{Argv: []string{"printenv", "PWD"}, Dir: dir}); err != nil || got.Stdout != dir+"\n" {
		t.Errorf("got %q, %v; want %s", got.Stdout, err, dir)
	}
}
