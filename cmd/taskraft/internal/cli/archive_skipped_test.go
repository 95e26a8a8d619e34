package cli

import (
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

func TestMessagesForArchivedAndDeletedTasks(t *testing.T) {
	_, do := startArchiveMaster(t, t.TempDir())
	do("task delete 2").wantCode(t, exit.OK)
	for line, want := range map[string]string{
		"task cancel 1":         "task 1 has already finished: it is DEAD, and archived",
		"task kill 1":           "try: taskraft task get 1",
		"task signal 1 approve": "task 1 has already finished",
		"task get 2":            "task 2 was deleted",
		"task logs 2":           "task 2 was deleted",
		"task cancel 2":         "task 2 was deleted",
		"task retry 2":          "task 2 was deleted",
		"task delete 2":         "task 2 was deleted",
	} {
		if r := do(line); r.code != exit.NotFound || !strings.Contains(r.errOut, want) || strings.Contains(r.errOut, "--retain") {
			t.Errorf("%s: want %q in %+v", line, want, r)
		}
	}
}

func TestBulkRetriesNameArchivedTasks(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	m, do := startArchiveMaster(t, t.TempDir())
	do("task retry --queue mail --yes").wantCode(t, exit.OK, "archived tasks are skipped", "taskraft task retry 3")
	if r := do("task retry --queue other --yes"); strings.Contains(r.errOut, "archived") {
		t.Errorf("no archived task matches: %+v", r)
	}
	r := runIn(t, nil, `{"kind":"send"}`+"\n", "submit", "-q", "mail", "--batch", "b", "--keep-results", "1s", "-f", "-", "--masters", m.Addrs()[0])
	r.wantCode(t, exit.OK)
	batch := strings.TrimSpace(r.out)
	task := strings.TrimSpace(do("task list -o name --batch " + batch).out)
	do("task kill "+task).wantCode(t, exit.OK)
	for archived := ""; archived == ""; { // the batch keeps its records in memory for a second
		r := do("task list -o name --archived --batch " + batch)
		archived = r.out
		if r.code != exit.OK {
			t.Fatalf("%+v", r)
		}
	}
	do("batch retry "+batch).wantCode(t, exit.Conflict, "taskraft task retry "+task)
}
