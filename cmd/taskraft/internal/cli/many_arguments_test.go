package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// lines formats each number from first to last as a line. The numbers may descend.
func lines(format string, first, last int) string {
	var all []string
	for n := min(first, last); n <= max(first, last); n++ {
		all = append(all, fmt.Sprintf(format+"\n", n))
	}
	if first > last {
		slices.Reverse(all)
	}
	return strings.Join(all, "")
}

// want expects an exit code, exactly out on stdout, and each of the messages on stderr.
func (c scriptedCluster) want(line string, code int, out string, messages ...string) runResult {
	c.Helper()
	r := c.run(line)
	r.wantCode(c.T, code, messages...)
	if r.out != out {
		c.Errorf("%.40s: stdout is\n%s\nwant\n%s", line, r.out, out)
	}
	return r
}

func TestManyRelatedTasksChangeInTheirOrder(t *testing.T) {
	c := newScriptedCluster(t)
	for parent := 1; parent < 120; parent += 3 {
		c.do("submit --kind a", "", "")
		c.do(fmt.Sprint("submit --kind b --after ", parent), "", "")
		c.do(fmt.Sprint("submit --kind c --after ", parent+1), "", "")
	}
	up, down := lines("%d", 1, 120), lines("%d", 120, 1)
	// Killing a parent first would cancel its dependents.
	c.want("task kill -o name "+down, exit.OK, down)
	c.want("task list --state dead --limit 0 -o name", exit.OK, down)
	r := c.want("task wait -o name "+up, exit.Dead, up, "task 1 is DEAD", "task 120 is DEAD", "try: taskraft task retry 10 ")
	if strings.Contains(r.errOut, "task retry 11") {
		t.Errorf("more than ten errors have hints:\n%s", r.errOut)
	}
	// Retrying a dependent first would fail.
	c.want("dead retry -o name "+up, exit.OK, up)
	c.want("task update --to-queue other -o name "+down, exit.OK, down)
	c.want("task cancel -o name "+down, exit.OK, down)
	c.want("task retry -o name "+down, exit.OK, up)
	c.want("task get -o name "+up+" 999 "+down, exit.NotFound, up+down, "task 999: ")
}

func TestWaitForManyTasksNamesTheFirstUnfinished(t *testing.T) {
	c := newScriptedCluster(t)
	c.do("submit --kind a --count 40", "", "")
	c.do("task cancel "+lines("%d", 1, 30), "", "")
	// A slow machine may time out before it has read the finished tasks.
	for patience := time.Second; ; patience *= 2 {
		r := c.run(fmt.Sprint("task wait --for ", patience, " -o name ", lines("%d", 1, 40)))
		if r.out == lines("%d", 1, 30) || patience > time.Minute {
			r.wantCode(t, exit.Deadline, "timed out waiting for task 31")
			return
		}
	}
}

func TestDeleteManySkipsDuplicatesAndReportsErrorsInOrder(t *testing.T) {
	c := newScriptedCluster(t)
	c.do("submit --kind a --count 100", "", "")
	c.do("task cancel "+lines("%d", 1, 99), "", "")
	c.want("task delete "+lines("%d", 1, 100)+" 99 999", exit.Conflict, "", lines("task %d deleted", 1, 99)+"taskraft: task 100: ", "taskraft: task 999: ")
	c.want("task cancel -o name 100 100", exit.OK, "100\n")
	c.want("task list -o name", exit.OK, "100\n")
}

func TestScheduleCommandsReportEveryChangeAfterAnError(t *testing.T) {
	c := newScriptedCluster(t)
	file := writeTempFile(t, "schedules.jsonl", lines(`{"name": "s%03d", "cron": "0 0 1 1 *", "kind": "a"}`, 1, 200))
	c.want("schedule apply -o name -f "+file, exit.OK, lines("s%03d", 1, 200))
	r := c.want("schedule delete "+lines("s%03d", 1, 100)+" missing "+lines("s%03d", 101, 200), exit.NotFound, "")
	kept := c.run("schedule list -o name").out
	for name := range strings.FieldsSeq(lines("s%03d", 1, 200)) {
		if strings.Contains(kept, name) == strings.Contains(r.errOut, "schedule "+name+" deleted") {
			t.Errorf("%s is reported wrongly:\n%s", name, r.errOut)
		}
	}
	if strings.Contains(kept, "s100") || !strings.Contains(kept, "s200") {
		t.Errorf("the command has not stopped at the error, and has kept\n%s", kept)
	}
}

func TestChangeOfManyPrintsLargeRecords(t *testing.T) {
	c := newScriptedCluster(t)
	payload := writeTempFile(t, "payload", strings.Repeat("x", 60_000))
	c.do("submit --kind a --count 600 --payload-file "+payload, "", "")
	if got := strings.Count(c.run("task cancel -o jsonl "+lines("%d", 1, 600)).out, `"state":"CANCELLED"`); got != 600 {
		t.Errorf("got %d records, want 600", got)
	}
}

func TestManyArgumentsStopWithoutALeader(t *testing.T) {
	nobody, err := localcluster.FreeAddress()
	if err != nil {
		t.Fatal(err)
	}
	c := scriptedCluster{t, nobody}
	c.want("task cancel --call-timeout 300ms "+lines("%d", 1, 20), exit.NoLeader, "", "task 1: ", "19 of the 20 arguments were not tried")
}

func TestDeleteOfABroadcastAndItsTarget(t *testing.T) {
	m := tasktest.Start(t)
	m.Work(worker.Config{Labels: map[string]string{"role": "web"}, Default: func(context.Context, *worker.Task) (worker.Result, error) {
		return worker.Result{}, nil
	}})
	c := scriptedCluster{t, m.Addrs()[0]}
	c.do("submit --kind a --wait", "", "") // the worker has connected by then
	c.do("submit --kind a --broadcast role=web --wait", "", "")
	c.want("task delete 2 3", exit.OK, "", "task 2 deleted", "task 3 deleted")
}
