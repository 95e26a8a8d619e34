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
	roundDuration = 500 * fsm.Millisecond
	maxRounds     = 5000
	finalizeRound = 15
	junkRound     = 4 // by this round the report has its result
)

// scenarioRun runs a scenario. It acts as the producers, the worker and the operator.
type scenarioRun struct {
	*cluster
	scenario *scenario

	unsubmitted   []submission
	ids           map[*program]uint64 // the IDs of the submitted tasks
	attempts      []*attempt
	notifications []*program // the recipients of signals that are not delivered yet
	deadLetters   []uint64   // the dead tasks of the queue "junk"

	effects      map[string]int  // how often each side effect has happened
	observations map[string]bool // the values and outcomes that handlers and clients have seen
}

// runScenario runs a scenario, and returns its effects and observations as sorted lines.
func runScenario(t *testing.T, s *scenario, c conditions) []string {
	r := &scenarioRun{
		cluster: newCluster(t, c), scenario: s, unsubmitted: slices.Clone(s.submissions),
		ids: make(map[*program]uint64), effects: make(map[string]int), observations: make(map[string]bool),
	}
	for round := 0; r.isBusy(); round++ {
		if round == maxRounds {
			r.observe("the scenario", "never finishes")
			break
		}
		r.runRound(round)
	}
	r.repeatSubmits()
	r.observe("the report", r.loadResult(r.ids[s.submissions[0].tasks[0]]))
	for _, id := range r.deadLetters {
		dead, _ := r.machine.Task(id)
		r.observe("dead letters are kept", fmt.Sprint(dead != nil && r.loadValue(wireValue{dead.Payload, dead.Blobs().GetPayload()}) != ""))
	}
	for effect, n := range r.effects {
		r.observe(effect, fmt.Sprint("happened ", n))
	}
	return slices.Sorted(maps.Keys(r.observations))
}

func (r *scenarioRun) observe(subject, observed string) { r.observations[subject+": "+observed] = true }

func (r *scenarioRun) isBusy() bool {
	for q := range r.machine.QueuesAfter("") {
		if q.Name != junk && q.Unfinished()+q.Counts[fsm.Dead] > 0 {
			return true
		}
	}
	return len(r.unsubmitted) > 0
}

func (r *scenarioRun) runRound(round int) {
	r.tick(roundDuration)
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
		r.submitNext()
	}
	assign := &fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: r.session, N: maxSlots}}}
	for _, t := range r.apply(assign).Tasks {
		r.attempts = append(r.attempts, &attempt{scenarioRun: r, task: t.Detach(), program: r.scenario.programs[t.Kind]})
	}
	r.attempts = slices.DeleteFunc(r.attempts, (*attempt).advance)
	r.notifications = slices.DeleteFunc(r.notifications, func(p *program) bool { return r.signal(p, "notified") })
	if round > finalizeRound {
		r.runOperator()
	}
}

// fillWithDeadLetters creates dead tasks until they use all the blob capacity that one queue can
// get.
func (r *scenarioRun) fillWithDeadLetters() {
	for i := range 2 * scarceBlobLimit {
		id, accepted := r.submit(submission{tasks: []*program{{name: fmt.Sprint("junk", i), queue: junk, hasPayload: true}}})
		if accepted {
			r.apply(&fsmpb.Command{Kind: &fsmpb.Command_Kill{Kill: &fsmpb.Kill{Tasks: []uint64{id}}}})
			r.deadLetters = append(r.deadLetters, id)
		}
	}
}

// submitNext tries the remaining submissions until one is accepted. The others are tried again in
// later rounds.
func (r *scenarioRun) submitNext() {
	if low, _ := r.diskState(); low {
		return
	}
	for i, s := range r.unsubmitted {
		if id, accepted := r.submit(s); accepted {
			r.ids[s.tasks[0]] = id
			r.unsubmitted = slices.Delete(r.unsubmitted, i, i+1)
			return
		}
	}
}

// submit sends a submission, and returns the ID of its first task.
func (r *scenarioRun) submit(s submission) (id uint64, accepted bool) {
	cmd := new(fsmpb.Submit)
	for _, p := range s.tasks {
		spec, stored := toTaskSpec(p, func(text string) (wireValue, bool) { return r.storeValue(text, &fsmpb.OpenBlob{Queue: p.queue}) })
		if !stored {
			return 0, false
		}
		spec.RequestId = p.name
		cmd.Tasks = append(cmd.Tasks, spec)
	}
	if s.callback != nil {
		callback, _ := toTaskSpec(s.callback, nil)
		cmd.Batch = &fsmpb.BatchSpec{OnSuccess: []*fsmpb.TaskSpec{callback}}
	}
	res := r.apply(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: cmd}})
	return res.IDs[0], res.Outcome == fsm.Accepted
}

// repeatSubmits submits each task outside a batch again with the same idempotency key, and records
// the outcome.
func (r *scenarioRun) repeatSubmits() {
	for _, s := range r.scenario.submissions {
		if p := s.tasks[0]; s.callback == nil {
			cmd := &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{{Queue: p.queue, Kind: p.name, RequestId: p.name}}}
			r.observe(p.name+" repeated", r.apply(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: cmd}}).Outcomes[0].String())
		}
	}
}

// signal sends a signal to the task of a program. It reports false if that task is not submitted
// yet, or is dead and waits for the operator's retry.
func (r *scenarioRun) signal(p *program, name string) bool {
	if t, _ := r.machine.Task(r.ids[p]); t == nil || t.State == fsm.Dead {
		return false
	}
	res := r.apply(&fsmpb.Command{Kind: &fsmpb.Command_Signal{Signal: &fsmpb.Signal{Task: r.ids[p], Name: name, RequestId: requestID}}})
	r.observe(p.name+" signalled "+name, res.Outcome.String())
	return true
}

// runOperator retries dead workflows, and approves those that wait for approval.
func (r *scenarioRun) runOperator() {
	for _, s := range r.scenario.submissions {
		p := s.tasks[0]
		t, _ := r.machine.Task(r.ids[p])
		if t == nil {
			continue
		}
		switch w := t.Steps().BlockingWait(); {
		case t.State == fsm.Dead:
			res := r.apply(&fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: []uint64{t.ID}}}})
			r.observe(fmt.Sprint(p.name, " retried after ", t.Error), res.Outcomes[0].String())
		case w != nil && w.Kind == fsm.StepSignal && w.Name != "notified":
			r.deleteChildren(p, t)
			r.signal(p, w.Name)
		}
	}
}

// deletionPrefix starts the observations about deletions.
const deletionPrefix = "deletion of "

func (r *scenarioRun) deleteChildren(p *program, t *fsm.Task) {
	for _, done := range t.Steps().Done {
		if done.Kind == fsm.StepCall {
			r.apply(&fsmpb.Command{Kind: &fsmpb.Command_Delete{Delete: &fsmpb.Delete{Tasks: []uint64{done.Task}}}})
			child, _ := r.machine.Task(done.Task)
			r.observe(deletionPrefix+p.name+"/"+done.Name, fmt.Sprint("gone ", child == nil))
		}
	}
}
