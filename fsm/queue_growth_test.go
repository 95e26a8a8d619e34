package fsm

import (
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func TestAShortageHoldsQueuesThatMultiply(t *testing.T) {
	const backlog, rounds = 30, 250
	a := &fsmpb.TaskSpec{Queue: "a"}
	b := &fsmpb.TaskSpec{Queue: "b"}
	c := &fsmpb.TaskSpec{Queue: "c"}
	type next = map[string][]*fsmpb.TaskSpec
	for name, tt := range map[string]struct {
		next next
		ran  int // the expected number of runs, or 0 if the queue is expected to be held
	}{
		"doubles":             {next: next{"a": {a, a}}},
		"doubles with leaves": {next: next{"a": {a, a, b, b, b, b, b, b}}},
		"through two queues":  {next: next{"a": {b, b}, "b": {a, a}}},
		"through one more":    {next: next{"a": {b, b}, "b": {a}}},
		"through callbacks":   {next: next{"a": {{Queue: "b", OnSuccess: []*fsmpb.TaskSpec{a, a}}}}},
		"only continues":      {next{"a": {a}}, rounds},
		"a pipeline":          {next{"a": {b, b}, "b": {c, c}}, 7 * backlog},
	} {
		t.Run(name, func(t *testing.T) {
			w := workflowTest{newTestMachine(t), t}
			w.raiseLevel()
			queues := []*fsmpb.QueueWeight{{Queue: "a", Weight: 1}, {Queue: "b", Weight: 1}, {Queue: "c", Weight: 1}}
			w.do(openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "a", Slots: 1, Queues: queues}))
			for range backlog {
				w.submit(a)
			}
			short, ran := tickCmd(), 0
			short.GetTick().Shortage, short.GetTick().Headroom = uint32(HeldByMemory), 4*recordOverheadBytes
			for range rounds {
				for _, task := range w.apply(short, assignCmd(1, 1)).Results[1].Tasks {
					w.do(completeCmd("w01", &fsmpb.Completion{Task: task.ID, Fence: task.Fence, FollowUp: tt.next[task.Queue]}))
					ran++
				}
			}
			w.m = mustRestore(t, snapshotBytes(t, w.m))
			q := w.m.Queue("a")
			if tt.ran > 0 {
				if ran != tt.ran {
					t.Errorf("%d tasks have run, want %d", ran, tt.ran)
				}
				return
			}
			if q.HeldBy != HeldByMemory || q.Unfinished() > backlog+15 {
				t.Errorf("%d tasks are held by %q (S35)", q.Unfinished(), q.HeldBy)
			}
			w.do(tickCmd())
			if len(w.do(assignCmd(1, 1)).Tasks) != 1 {
				t.Error("no task starts after the shortage")
			}
		})
	}
}
