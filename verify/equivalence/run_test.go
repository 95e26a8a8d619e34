package equivalence

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

const (
	roundTime     = 500 * fsm.Millisecond
	maxRounds     = 5000
	finalizeRound = 15
	junkRound     = 4 // when the report has its result
)

// run plays a scenario: it is the producers, the worker and the operator.
type run struct {
	*cluster
	scenario *scenario

	unsent        []submission
	ids           map[*program]uint64 // of the submitted tasks
	attempts      []*attempt
	notifications []*program // to whom a signal is on its way
	deadLetters   []uint64   // of the queue junk

	effects map[string]int  // how often each has happened
	answers map[string]bool // what handlers and clients have seen
}

// play returns the effects and answers of a scenario, sorted.
func play(t *testing.T, s *scenario, c conditions) []string {
	r := &run{
		cluster: newCluster(t, c), scenario: s, unsent: slices.Clone(s.submissions),
		ids: make(map[*program]uint64), effects: make(map[string]int), answers: make(map[string]bool),
	}
	for round := 0; r.isBusy(); round++ {
		if round == maxRounds {
			r.saw("the scenario", "never finishes")
			break
		}
		r.playRound(round)
	}
	r.repeatSubmits()
	r.saw("the report", r.resultOf(r.ids[s.submissions[0].tasks[0]]))
	for _, id := range r.deadLetters {
		dead, _ := r.table.Task(id)
		r.saw("dead letters are kept", fmt.Sprint(dead != nil && r.load(value{dead.Payload, dead.Blobs().GetPayload()}) != ""))
	}
	for effect, n := range r.effects {
		r.saw(effect, fmt.Sprint("happened ", n))
	}
	return slices.Sorted(maps.Keys(r.answers))
}

func (r *run) saw(what, answer string) { r.answers[what+": "+answer] = true }

func (r *run) isBusy() bool {
	for q := range r.table.QueuesAfter("") {
		if q.Name != junk && q.Unfinished()+q.Counts[fsm.Dead] > 0 {
			return true
		}
	}
	return len(r.unsent) > 0
}

func (r *run) playRound(round int) {
	r.tick(roundTime)
	switch {
	case round == junkRound:
		r.fillWithDeadLetters()
	case r.finalized && round == finalizeRound:
		r.finalize(fsm.Level)
	case r.restored && len(r.attempts) == 0 && round%3 == 0: // a restore repeats running attempts, as a crash does
		r.restoreBackup()
	case r.restored && round%4 == 0:
		r.restart()
	}
	if round == 0 || round > junkRound {
		r.produce()
	}
	assign := &fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: r.session, N: maxSlots}}}
	for _, t := range r.apply(assign).Tasks {
		r.attempts = append(r.attempts, &attempt{run: r, task: t.Detach(), program: r.scenario.programs[t.Kind]})
	}
	r.attempts = slices.DeleteFunc(r.attempts, (*attempt).proceed)
	r.notifications = slices.DeleteFunc(r.notifications, func(p *program) bool { return r.signal(p, "notified") })
	if round > finalizeRound {
		r.operate()
	}
}

// fillWithDeadLetters takes all the room that one queue can get.
func (r *run) fillWithDeadLetters() {
	for i := range 2 * scarceBlobs {
		id, accepted := r.submit(submission{tasks: []*program{{name: fmt.Sprint("junk", i), queue: junk, hasPayload: true}}})
		if accepted {
			r.apply(&fsmpb.Command{Kind: &fsmpb.Command_Kill{Kill: &fsmpb.Kill{Tasks: []uint64{id}}}})
			r.deadLetters = append(r.deadLetters, id)
		}
	}
}

// produce submits the first submission that is accepted. The others are tried again later.
func (r *run) produce() {
	if low, _ := r.disk(); low {
		return
	}
	for i, s := range r.unsent {
		if id, accepted := r.submit(s); accepted {
			r.ids[s.tasks[0]] = id
			r.unsent = slices.Delete(r.unsent, i, i+1)
			return
		}
	}
}

// submit returns the ID of the first task.
func (r *run) submit(s submission) (id uint64, accepted bool) {
	cmd := new(fsmpb.Submit)
	for _, p := range s.tasks {
		spec, stored := specOf(p, func(text string) (value, bool) { return r.store(text, &fsmpb.OpenBlob{Queue: p.queue}) })
		if !stored {
			return 0, false
		}
		spec.RequestId = p.name
		cmd.Tasks = append(cmd.Tasks, spec)
	}
	if s.callback != nil {
		callback, _ := specOf(s.callback, nil)
		cmd.Batch = &fsmpb.BatchSpec{OnSuccess: []*fsmpb.TaskSpec{callback}}
	}
	res := r.apply(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: cmd}})
	return res.IDs[0], res.Outcome == fsm.Accepted
}

// repeatSubmits sends the idempotency keys again.
func (r *run) repeatSubmits() {
	for _, s := range r.scenario.submissions {
		if p := s.tasks[0]; s.callback == nil {
			cmd := &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{{Queue: p.queue, RequestId: p.name}}}
			r.saw(p.name+" repeated", r.apply(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: cmd}}).Outcomes[0].String())
		}
	}
}

// signal reports false if the task of a program is not submitted yet, or waits for its retry.
func (r *run) signal(p *program, name string) bool {
	if t, _ := r.table.Task(r.ids[p]); t == nil || t.State == fsm.Dead {
		return false
	}
	res := r.apply(&fsmpb.Command{Kind: &fsmpb.Command_Signal{Signal: &fsmpb.Signal{Task: r.ids[p], Name: name, RequestId: requestID}}})
	r.saw(p.name+" signalled "+name, res.Outcome.String())
	return true
}

// operate retries the workflows that are dead, and approves those that wait for it.
func (r *run) operate() {
	for _, s := range r.scenario.submissions {
		p := s.tasks[0]
		t, _ := r.table.Task(r.ids[p])
		if t == nil {
			continue
		}
		switch w := t.Steps().BlockingWait(); {
		case t.State == fsm.Dead:
			res := r.apply(&fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: []uint64{t.ID}}}})
			r.saw(fmt.Sprint(p.name, " retried after ", t.Error), res.Outcomes[0].String())
		case w != nil && w.Kind == fsm.StepSignal && w.Name != "notified":
			r.deleteChildren(p, t)
			r.signal(p, w.Name)
		}
	}
}

// deletion marks the answers to deletions.
const deletion = "deletion of "

func (r *run) deleteChildren(p *program, t *fsm.Task) {
	for _, done := range t.Steps().Done {
		if done.Kind == fsm.StepCall {
			r.apply(&fsmpb.Command{Kind: &fsmpb.Command_Delete{Delete: &fsmpb.Delete{Tasks: []uint64{done.Task}}}})
			child, _ := r.table.Task(done.Task)
			r.saw(deletion+p.name+"/"+done.Name, fmt.Sprint("gone ", child == nil))
		}
	}
}
