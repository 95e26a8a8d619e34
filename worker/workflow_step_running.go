package worker

import (
	"container/list"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxReportedSteps is how many running steps the leader stores for one attempt.
const maxReportedSteps = 16

// runningSteps lists the steps whose functions a worker is running, so that operators can see where a handler hangs.
type runningSteps struct {
	mu                    sync.Mutex
	steps                 list.List // of runningStep, oldest first
	lastHeartbeatHadSteps bool
}

type runningStep struct {
	task      *Task
	name      string
	startTime time.Time
}

// add records that a step's function is being called. The caller must pass the result to remove
// when the function returns.
func (r *runningSteps) add(t *Task, name string) *list.Element {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.steps.PushBack(runningStep{task: t, name: name, startTime: time.Now()})
}

func (r *runningSteps) remove(step *list.Element) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.steps.Remove(step)
}

// heartbeatList returns the running steps for a heartbeat. It returns nil if there are none and the
// previous heartbeat listed none.
func (r *runningSteps) heartbeatList() *taskraftv1.RunningSteps {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.steps.Len() == 0 && !r.lastHeartbeatHadSteps {
		return nil
	}
	r.lastHeartbeatHadSteps = r.steps.Len() > 0
	out := new(taskraftv1.RunningSteps)
	perAttempt := make(map[uint64]int)
	for e := r.steps.Front(); e != nil; e = e.Next() {
		s := e.Value.(runningStep)
		perAttempt[s.task.Fence]++
		if perAttempt[s.task.Fence] <= maxReportedSteps {
			elapsed := durationpb.New(time.Since(s.startTime))
			out.Steps = append(out.Steps, &taskraftv1.StepInProgress{Task: s.task.ID, Fence: s.task.Fence, Name: s.name, Elapsed: elapsed})
		}
	}
	return out
}
