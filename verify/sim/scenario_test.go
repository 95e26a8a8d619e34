package sim

import (
	"testing"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// scenario applies given commands, for situations that seeds reach rarely or never. Each entry gets
// the same comparisons with the model as in a simulation.
type scenario struct {
	*simEnv
	t *testing.T
}

// newScenario returns an empty cluster at a feature level. Its state machine is restored from a
// snapshot after every entry.
func newScenario(t *testing.T, level uint32) scenario {
	s := scenario{newSimEnv(1, nil), t}
	s.cfg = swarm{snapshotRate: 1, holds: true, apps: true, resources: true}
	s.faultsOver = true
	s.leader.term = 1
	s.apply(&fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{Name: "n1", Level: level}}})
	s.apply(&fsmpb.Command{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: level}}})
	return s
}

// apply commits an entry at the time s.now, and returns the result of its last command.
func (s scenario) apply(commands ...*fsmpb.Command) (result fsm.Result) {
	s.t.Helper()
	defer func() {
		if p := recover(); p != nil {
			s.t.Fatalf("%v: %v", commands, p)
		}
	}()
	var batch []proposal
	for _, c := range commands {
		batch = append(batch, proposal{c, func(r fsm.Result) { result = r }})
	}
	s.commit(fsm.Header{Level: 1, Term: 1, Now: s.now}, batch, true)
	return result
}

func (s scenario) submit(specs ...*fsmpb.TaskSpec) fsm.Result {
	s.t.Helper()
	return s.apply(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: specs}}})
}

// open opens a session that serves the queue "a", and returns the session's id.
func (s scenario) open(c *fsmpb.OpenSession) uint64 {
	s.t.Helper()
	c.Boot, c.Slots = "boot", 10
	c.Queues = []*fsmpb.QueueWeight{{Queue: "a", Weight: 1}}
	return s.apply(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: c}}).Session.ID
}

func (s scenario) assign(session uint64) []*fsm.Task {
	s.t.Helper()
	return s.apply(assignCommand(session)).Tasks
}

func assignCommand(session uint64) *fsmpb.Command {
	return &fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: session, N: 10}}}
}

func tickCommand() *fsmpb.Command {
	return &fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: new(fsmpb.Tick)}}
}

// fail reports a failure of the task's running attempt.
func (s scenario) fail(t *fsm.Task, f *fsmpb.Failure) {
	s.t.Helper()
	f.Task, f.Fence = t.ID, t.Fence
	s.apply(&fsmpb.Command{Kind: &fsmpb.Command_Fail{Fail: &fsmpb.Fail{Worker: t.Worker, Boot: t.Boot, Items: []*fsmpb.Failure{f}}}})
}

// tickUntil ticks whenever the state machine asks for it, like an idle leader, up to a time.
func (s scenario) tickUntil(at int64) {
	s.t.Helper()
	for due := s.table.NextDue(); due != 0 && due <= at; due = s.table.NextDue() {
		s.now = max(s.now, due)
		s.apply(tickCommand())
	}
	s.now = at
}

// A submit clears the deadlines of its blobs when it ends. That includes a deadline which retention
// has set during the submit, by removing a task whose result is the same blob.
func TestSubmitClearsDeadlineOfResultThatItTrims(t *testing.T) {
	for level := uint32(5); level <= fsm.Level; level++ {
		s := newScenario(t, level)
		s.apply(setQueueCommand("a", &fsmpb.QueueSettings{RetainCount: new(uint64(1))}))
		s.submit(&fsmpb.TaskSpec{Queue: "a"}, &fsmpb.TaskSpec{Queue: "a", UniqueKey: "u"})
		tasks := s.assign(s.open(&fsmpb.OpenSession{Worker: "w"}))
		first, data := tasks[0], []byte("result")
		ref := blobRef(data)
		upload := &fsmpb.OpenBlob{Size: uint32(len(data)), Task: first.ID, Fence: first.Fence, First: &fsmpb.WriteBlob{Data: data, Blob: ref}}
		s.apply(&fsmpb.Command{Kind: &fsmpb.Command_OpenBlob{OpenBlob: upload}})
		items := []*fsmpb.Completion{{Task: first.ID, Fence: first.Fence, ResultBlob: ref}}
		s.apply(&fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: &fsmpb.Complete{Worker: "w", Boot: "boot", Items: items}}})
		s.fail(tasks[1], &fsmpb.Failure{Error: "no"})

		// The first spec needs the blob, but is a duplicate. The second cancels the task that has the
		// key, whose record then displaces the record with the result.
		s.now += second
		s.submit(&fsmpb.TaskSpec{Queue: "a", UniqueKey: "u", Attachments: []string{ref}}, &fsmpb.TaskSpec{Queue: "a", UniqueKey: "u", Replace: true})
		if task, _ := s.table.Task(first.ID); task != nil {
			t.Fatalf("level %d: the submit has not removed task %d", level, first.ID)
		}
		if used := s.table.BlobUsage().Used; used != 0 {
			t.Errorf("level %d: blobs take %d bytes, want 0", level, used)
		}
	}
}

// A timer that fires for a kept handler causes no event. The model must not conclude from this that
// the tick has used up its budget, also if a later command of the entry wakes the task.
func TestTimerOfKeptHandlerFiresInEntryThatAssignsIt(t *testing.T) {
	s := newScenario(t, fsm.Level)
	s.submit(&fsmpb.TaskSpec{Queue: "a"})
	session := s.open(&fsmpb.OpenSession{Worker: "w", Steps: true})
	task := s.assign(session)[0]
	sleep := &fsmpb.Park{Kind: uint32(fsm.StepSleep), Name: "nap", Patience: second}
	s.fail(task, &fsmpb.Failure{Suspend: &fsmpb.Suspend{Start: []*fsmpb.Park{sleep}, Handler: &fsmpb.SuspendedHandler{Kept: true}}})

	s.now += 2 * second
	s.model.Follow(nil, true) // with pending work, an entry may stop at any task
	if started := s.apply(tickCommand(), assignCommand(session)).Tasks; len(started) != 1 {
		t.Errorf("the entry has started %d tasks, want 1", len(started))
	}
}
