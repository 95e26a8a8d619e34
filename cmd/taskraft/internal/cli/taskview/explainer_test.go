package taskview

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// newRejectedTask returns a task that each of the workers has rejected because it could not find
// the program.
func newRejectedTask(id uint64, state taskraftv1.TaskState, program string, workers ...string) *taskraftv1.Task {
	t := &taskraftv1.Task{Id: id, State: state, Attempts: uint32(len(workers)), Spec: &taskraftv1.TaskSpec{MaxAttempts: new(int32(1))}}
	for _, w := range workers {
		t.Ended = append(t.Ended, &taskraftv1.EndedAttempt{WorkerId: w, Cause: "cannot_run", Error: program + " not found"})
	}
	if state == taskraftv1.TaskState_RUNNING {
		t.Attempts++
	}
	return t
}

func TestWaitReasons(t *testing.T) {
	const ready, running = taskraftv1.TaskState_READY, taskraftv1.TaskState_RUNNING
	type poll = []*taskraftv1.Task
	unserved := func(id uint64, program string, workers ...string) *taskraftv1.Task {
		task := newRejectedTask(id, ready, program, workers...)
		task.WaitsForWorker = "program " + program
		return task
	}
	for name, c := range map[string]struct {
		looks []poll
		want  []string // the reasons after the last poll
	}{
		"the other workers are busy": {
			[]poll{{newRejectedTask(1, ready, "a", "w1")}},
			[]string{"no worker has been able to run it so far; w1 reports: a not found"},
		},
		"each look finds it on another worker": {
			[]poll{{newRejectedTask(1, running, "a", "w1")}, {newRejectedTask(1, running, "a", "w1", "w2")}},
			[]string{"no worker has been able to run it so far; w2 reports: a not found"},
		},
		"the second worker runs it": {[]poll{{newRejectedTask(1, running, "a", "w1")}, {newRejectedTask(1, running, "a", "w1")}}, nil},
		"several programs": {
			[]poll{{newRejectedTask(4, ready, "c"), unserved(3, "a"), unserved(2, "b", "w1"), unserved(1, "a", "w1")}},
			[]string{"no connected worker can run it (program a); w1 reports: a not found", "no connected worker can run it (program b); w1 reports: b not found"},
		},
		"the worker is unhealthy": {
			[]poll{{{Id: 1, State: ready, WaitsForWorker: "queue q", Ended: []*taskraftv1.EndedAttempt{{WorkerId: "w1", Cause: "unwell", Error: "no space"}}}}},
			[]string{"no connected worker can run it (queue q); w1 reports: no space"},
		},
		"its result has no room": {[]poll{{{Id: 1, State: running, UploadHeldBy: "BLOBS_FULL"}}}, []string{"waits for room to upload a large value (BLOBS_FULL)"}},
		"no problem":             {[]poll{{nil, newRejectedTask(1, ready, "a"), newRejectedTask(2, ready, "b")}}, []string{"waits for a free worker"}},
	} {
		var e WaitExplainer
		var got []string
		for _, tasks := range c.looks {
			got = nil
			for _, r := range e.selectReasons(tasks, true) {
				got = append(got, r.text)
			}
		}
		if diff := cmp.Diff(c.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}
