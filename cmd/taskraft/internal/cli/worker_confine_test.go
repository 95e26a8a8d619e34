package cli

import (
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

// A worker does not start with settings that would confine programs less than they appear to.
func TestConfineSettings(t *testing.T) {
	for _, tt := range []struct {
		args []string
		want string
	}{
		{[]string{"--allow-read", "/usr"}, "--allow-read (or worker.allow_read, or TASKRAFT_WORKER_ALLOW_READ): given without --confine"},
		{[]string{"--allow-write", "/tmp"}, "given without --confine"},
		{[]string{"--limit-processes", "5"}, "given without --cgroup"},
		{[]string{"--confine", "--allow-read", "/no such path"}, "no such path"},
		{[]string{"--run-as", "no such user"}, "no such user"},
	} {
		run(t, append([]string{"worker", "run", "--allow-command", "true", "--masters", "127.0.0.1:1"}, tt.args...)...).wantCode(t, exit.Usage, tt.want)
	}
}
