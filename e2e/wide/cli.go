package main

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"os"
	"slices"
	"strconv"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// timedCLI times one command of the CLI, and returns its output.
func (t *trial) timedCLI(args ...string) (output []byte) {
	t.timed(func() { output = t.runProgram(slices.Concat([]string{t.cluster.Binary()}, args)...) })
	return output
}

// expectOccurrences checks how often a text occurs in an output.
func (t *trial) expectOccurrences(output []byte, text string, want int) {
	t.expect("number of "+strconv.Quote(text), bytes.Count(output, []byte(text)), want)
}

func cliColdStart(t *trial) {
	t.timedCLI("submit", "--queue", t.queue, "--payload", string(toJSON(t.orders[0])))
	t.expectSubmitted()
}

// afterCLIStart returns a floor for a command: a start of the CLI, and then the work in the Go SDK.
func afterCLIStart(work floor) floor {
	return floor{"start, " + work.name, func(t *trial) {
		t.timedCLI("queue", "list")
		work.operation(t)
	}}
}

// goColdStart starts this program, which links the Go SDK and gRPC, only to print its flags.
func goColdStart(t *trial) {
	t.timed(func() { t.runProgram(t.must(os.Executable()), "-help") })
}

// cliSubmitFile returns the operation that submits a file, whose extension selects the format.
func cliSubmitFile(name string, encode func(t *trial) []byte) operation {
	return func(t *trial) {
		t.timedCLI("submit", "-f", t.writeFile(name, encode(t)))
		t.expectSubmitted()
	}
}

func tasksAsJSONLines(t *trial) (file []byte) {
	for _, o := range t.orders {
		file = fmt.Appendf(file, "%s\n", toJSON(t.httpTask(o)))
	}
	return file
}

func tasksAsYAML(t *trial) (file []byte) {
	for _, o := range t.orders {
		file = fmt.Appendf(file, "- queue: %s\n  kind: ship\n  payload: %s\n", t.queue, toJSON(o))
	}
	return file
}

func tasksAsCSV(t *trial) []byte {
	records := mapSlice(t.orders, func(o order) []string { return []string{t.queue, "ship", o.Email, o.Note} })
	file := bytes.NewBufferString("queue,kind,payload.email,payload.note\n")
	t.check(csv.NewWriter(file).WriteAll(records))
	return file.Bytes()
}

// cliList returns the operation that lists a queue in a format, which has marker once for each task.
func cliList(format, marker string) operation {
	return func(t *trial) {
		t.fillQueue()
		t.expectOccurrences(t.timedCLI("task", "list", "--queue", t.queue, "--limit", "0", "-o", format), marker, len(t.orders))
	}
}

// selector returns the arguments that select the given tasks, which are all tasks of the trial's queue.
type selector func(t *trial, ids []uint64) []string

func byIDs(_ *trial, ids []uint64) []string {
	return mapSlice(ids, func(id uint64) string { return strconv.FormatUint(id, 10) })
}

func byFilter(t *trial, _ []uint64) []string {
	return []string{"--queue", t.queue, "--yes"}
}

func cliCancel(selectTasks selector) operation {
	return func(t *trial) {
		t.timedCLI(append([]string{"task", "cancel"}, selectTasks(t, t.fillQueue())...)...)
		t.expectTasks(taskraftv1.TaskState_CANCELLED, len(t.orders))
	}
}

func cliRetry(selectTasks selector) operation {
	return func(t *trial) {
		ids := t.fillQueue()
		t.awaitSweep(t.client.KillAll(t.ctx, t.filter(), ""))
		t.timedCLI(append([]string{"task", "retry"}, selectTasks(t, ids)...)...)
		t.expectSubmitted()
	}
}

func cliDelete(selectTasks selector) operation {
	return func(t *trial) {
		ids := t.fillQueue()
		t.cancelQueue()
		t.timedCLI(append([]string{"task", "delete"}, selectTasks(t, ids)...)...)
		t.expectTasks(taskraftv1.TaskState_CANCELLED, 0)
	}
}

// cliReadFinished returns the operation that prints finished tasks with task get or task wait.
func cliReadFinished(verb string) operation {
	return func(t *trial) {
		ids := t.fillQueue()
		t.finishQueue(ids)
		output := t.timedCLI(append([]string{"task", verb, "-o", "jsonl"}, byIDs(t, ids)...)...)
		t.expectOccurrences(output, `"SUCCEEDED"`, len(ids))
	}
}

// cliApplySchedules returns the operation that applies a file with a schedule for each order.
func cliApplySchedules(areStored bool) operation {
	return func(t *trial) {
		for _, s := range t.must(t.client.Schedules(t.ctx)) { // those of the previous round
			t.check(t.client.DeleteSchedule(t.ctx, s.GetName()))
		}
		file := t.writeFile("schedules.json", toJSON(mapSlice(t.orders, func(o order) map[string]any {
			return map[string]any{"name": "order-" + strconv.Itoa(o.ID), "cron": dailyCron, "task": t.httpTask(o)}
		})))
		if areStored {
			t.runProgram(t.cluster.Binary(), "schedule", "apply", "-f", file)
		}
		t.timedCLI("schedule", "apply", "-f", file)
		t.expect("number of schedules", len(t.must(t.client.Schedules(t.ctx))), len(t.orders))
	}
}
