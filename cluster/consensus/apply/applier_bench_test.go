package apply

import (
	"fmt"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// BenchmarkApplyLifecycle measures what a master spends on applying the submit, the assignment and
// the completion of a task. The tasks cycle through the kinds.
func BenchmarkApplyLifecycle(b *testing.B) {
	const tasks = 500
	for _, kinds := range []int{1, 100} {
		b.Run(fmt.Sprint("kinds=", kinds), func(b *testing.B) {
			a, _, faults := newTestApplier()
			submit := new(fsmpb.Submit)
			complete := &fsmpb.Complete{Worker: "w", Boot: "b"}
			for i := range tasks {
				submit.Tasks = append(submit.Tasks, &fsmpb.TaskSpec{Queue: "q", Kind: fmt.Sprint("kind-", i%kinds)})
				complete.Items = append(complete.Items, new(fsmpb.Completion))
			}
			a.OnApplied = func(*fsm.Applied) {}
			var index uint64
			apply := func(commands ...*fsmpb.Command) {
				index++
				data, err := fsm.EncodeEntry(nil, &fsm.Entry{Level: 1, Term: 1, Now: int64(index) * fsm.Millisecond, Commands: commands})
				if err != nil {
					b.Fatal(err)
				}
				a.ApplyBatch([]*raft.Log{{Index: index, Term: 1, Type: raft.LogCommand, Data: data}})
			}
			open := &fsmpb.OpenSession{Worker: "w", Boot: "b", Slots: tasks, Queues: []*fsmpb.QueueWeight{{Queue: "q"}}}
			apply(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: open}})
			var last uint64 // ids and fencing tokens both count from 1
			for b.Loop() {
				apply(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: submit}},
					&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: 1, N: tasks}}})
				for _, item := range complete.Items {
					last++
					item.Task = last
					item.Fence = last
				}
				apply(&fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: complete}})
			}
			if task, _ := a.State.Unguarded().Task(last); len(*faults) > 0 || task == nil || task.State != fsm.Succeeded {
				b.Fatalf("the last task is %+v, with the faults %v", task, *faults)
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(last), "ns/task")
		})
	}
}
