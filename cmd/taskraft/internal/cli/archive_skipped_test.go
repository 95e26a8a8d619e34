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

func TestBulkRetriesCountEvictedTasks(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	m, do := startArchiveMaster(t, t.TempDir())
	if r := do("task retry --queue mail --yes"); !strings.Contains(r.errOut, "3 matching tasks retried") || strings.Contains(r.errOut, "skipped") {
		t.Errorf("three evicted tasks match: %+v", r)
	}
	r := runIn(t, nil, `{"kind":"send"}`+"\n", "submit", "-q", "mail", "--batch", "b", "--keep-results", "1s", "-f", "-", "--masters", m.Addrs()[0])
	r.wantCode(t, exit.OK)
	batch := strings.TrimSpace(r.out)
	task := strings.TrimSpace(do("task list -o name --batch " + batch).out)
	do("task kill "+task).wantCode(t, exit.OK)
	waitForArchivedTask(t, do, "--batch "+batch) // the batch keeps its records in memory for a second
	do("batch retry "+batch).wantCode(t, exit.OK, "1 task retried")
}

func TestBulkRetryNamesTasksPastTheirRetention(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	_, do := startArchiveMaster(t, t.TempDir())
	do("queue set old --retain-dead 1s --archive failed").wantCode(t, exit.OK)
	task := strings.TrimSpace(do("submit -q old --kind send").out)
	do("task kill "+task).wantCode(t, exit.OK)
	waitForArchivedTask(t, do, "--queue old")
	do("task retry --queue old --yes").wantCode(t, exit.OK, "archived tasks were skipped", "taskraft task retry "+task)
	if r := do("task retry --queue other --yes"); strings.Contains(r.errOut, "archived") {
		t.Errorf("no archived task matches: %+v", r)
	}
}

func waitForArchivedTask(t *testing.T, do func(line string) runResult, filterFlags string) {
	t.Helper()
	for archived := ""; archived == ""; {
		r := do("task list -o name --archived " + filterFlags)
		r.wantCode(t, exit.OK)
		archived = r.out
	}
}
