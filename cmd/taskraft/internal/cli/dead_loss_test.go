package cli

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/tasktest"
)

func TestChangesCountDeadLetters(t *testing.T) {
	var addr string
	newCluster := func() {
		m, err := tasktest.Open(tasktest.Config{Dir: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = m.Close() })
		addr = m.Addrs()[0]
	}
	do := func(line, out, warning string) {
		t.Helper()
		r := run(t, append(strings.Fields(line), "--masters", addr)...)
		if r.code != exit.OK || !strings.Contains(r.out, out) || !strings.Contains(r.errOut, warning) || (warning == "" && strings.Contains(r.errOut, "dead letter")) {
			t.Fatalf("%s: want %q and the warning %q, got %+v", line, out, warning, r)
		}
	}
	backup := filepath.Join(t.TempDir(), "backup")
	newCluster()
	do("submit --queue mail --kind send --count 5", "", "")
	do("task kill 1 2 3 4 5", "", "")
	do("queue set mail --retain 1s --retain-count 0", "", "warning: queue mail keeps SUCCEEDED and CANCELLED tasks for at most 1s instead of 30d")
	do("queue set mail --retain-dead-count 1 --dry-run", "would delete 4 dead letters in queue mail", "")
	do("cluster retention --count 2 --dry-run -o jsonl", `{"dead_letters_deleted":3}`, "")
	do("snapshot save "+backup, "", "")
	do("queue set mail --retain-dead-count 3", "", "deletes 2 dead letters in queue mail")

	newCluster()
	do("snapshot restore --paused "+backup, "", "")
	do("queue set mail --retain-dead-count 0", "paused by a restore", "")
	do("queue resume mail --dry-run", "would delete 5 dead letters", "")
	do("task retry 1", "", "")
	do("queue resume mail", "", "deletes 4 dead letters")
}
