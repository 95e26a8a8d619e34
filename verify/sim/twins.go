package sim

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/verify/model"
)

// One in archiveComparisonSeedInterval seeds also compares a state machine that archives finished
// tasks with one that keeps them.
const archiveComparisonSeedInterval = 4

// archiveComparison applies the same commands to one state machine that keeps all records, and to one that
// archives them after a minute. Every retry must have the same result and the same effects in both
// (S54).
type archiveComparison struct {
	env                *simEnv
	keeping, archiving *fsm.Machine
	archive            *archive
	index              uint64
	now                int64
	lastTask           uint64
}

func (env *simEnv) runArchiveComparison() {
	run := &archiveComparison{env: env, keeping: fsm.New(), archiving: fsm.New(), archive: newArchive(), now: epoch}
	run.applyBoth(&fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{Name: "n1", Level: fsm.Level}}})
	run.applyBoth(&fsmpb.Command{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: fsm.Level}}})
	run.applyBoth(&fsmpb.Command{Kind: &fsmpb.Command_SetArchive{SetArchive: &fsmpb.SetArchive{Retain: fsm.DefaultArchiveFor}}})
	run.setRetention(run.keeping, fsm.DefaultArchiveFor)
	run.setRetention(run.archiving, minute)
	run.applyBoth(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{
		Worker: "w", Boot: "b", Slots: 100, Steps: true, Blobs: true, Queues: []*fsmpb.QueueWeight{{Queue: "a", Weight: 1}},
	}}})
	for round := range 12 {
		if round%3 == 0 {
			run.submit()
		}
		for range 1 + env.rng.IntN(10) {
			run.runHandlers()
		}
		run.applyBoth(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: []uint64{run.randomTaskID(), run.randomTaskID(), run.randomTaskID()}}}})
		run.now += 2 * minute
		for range 5 { // each removal can make other records removable
			run.applyBoth(&fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: new(fsmpb.Tick)}})
		}
		for range 8 {
			run.retry(run.randomTaskID())
		}
		run.compareAll()
	}
}

func (run *archiveComparison) randomTaskID() uint64 { return 1 + run.env.rng.Uint64N(run.lastTask) }

func (run *archiveComparison) setRetention(m *fsm.Machine, d int64) {
	set := &fsmpb.QueueSettings{Retain: &d, RetainDead: &d, Archive: new(uint32(fsm.ArchiveAll))}
	run.apply(m, &fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "a", Settings: set}}})
}

// apply applies a command to one state machine.
func (run *archiveComparison) apply(m *fsm.Machine, c *fsmpb.Command) fsm.Result {
	run.index++
	done := m.Apply(run.index, 1, &fsm.Entry{Level: 1, Term: 1, Now: run.now, Commands: []*fsmpb.Command{proto.CloneOf(c)}})
	if m == run.archiving {
		run.archive.record(done)
	}
	for _, e := range done.Events {
		run.lastTask = max(run.lastTask, e.ID)
	}
	return done.Results[0]
}

func (run *archiveComparison) applyBoth(c *fsmpb.Command) fsm.Result { return run.applyEach(c, c) }

// applyEach applies one command to the state machine that keeps its records, and an equivalent
// command to the one that archives them. It then compares the results.
func (run *archiveComparison) applyEach(keeping, archiving *fsmpb.Command) fsm.Result {
	run.now += millisecond
	want := run.apply(run.keeping, keeping)
	got := run.apply(run.archiving, archiving)
	if keeping.GetCancel() != nil || keeping.GetOpenBlob() != nil { // these results may differ, because a finished task or a blob may exist only in the archive
		return want
	}
	if diff := model.DiffResult(ToModelResult(&got), ToModelResult(&want)); diff != "" {
		failf("with an archive, %v has another answer (S54): %s", keeping, diff)
	}
	return want
}

// randomValue returns an inline value, or uploads a blob and returns its reference. The upload is
// for an attempt, or for a producer if attempt is nil.
func (run *archiveComparison) randomValue(attempt *fsm.Task) (inline []byte, ref string) {
	data := strconv.AppendInt(nil, run.env.rng.Int64N(20), 10)
	if run.env.chance(0.6) {
		return data, ""
	}
	c := uploadCommand("a", data)
	if attempt != nil {
		c.GetOpenBlob().Task, c.GetOpenBlob().Fence = attempt.ID, attempt.Fence
	}
	run.applyBoth(c)
	return []byte{}, blobRef(data)
}

func uploadCommand(queue string, data []byte) *fsmpb.Command {
	open := &fsmpb.OpenBlob{Size: uint32(len(data)), Queue: queue, First: &fsmpb.WriteBlob{Data: data, Blob: blobRef(data)}}
	return &fsmpb.Command{Kind: &fsmpb.Command_OpenBlob{OpenBlob: open}}
}

func (run *archiveComparison) randomSpec(attempt *fsm.Task) *fsmpb.TaskSpec {
	s := &fsmpb.TaskSpec{Queue: "a", MaxAttempts: new(uint32(1))}
	s.Payload, s.PayloadBlob = run.randomValue(attempt)
	return s
}

// submit adds a batch of tasks with random dependencies and callbacks.
func (run *archiveComparison) submit() {
	s := new(fsmpb.Submit)
	callback := []*fsmpb.TaskSpec{{Queue: "a"}}
	for i := range uint32(4) {
		spec := run.randomSpec(nil)
		if i > 0 && run.env.chance(0.5) {
			spec.AfterItems, spec.AfterRun = []uint32{run.env.rng.Uint32N(i)}, run.env.chance(0.3)
		}
		if run.env.chance(0.3) {
			spec.OnSuccess = callback
		}
		s.Tasks = append(s.Tasks, spec)
	}
	s.Batch = new(fsmpb.BatchSpec)
	if run.env.chance(0.5) {
		s.Batch.OnSuccess = callback
	}
	run.applyBoth(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: s}})
}

// runHandlers runs the handlers of the ready tasks, which must be the same in both state machines.
func (run *archiveComparison) runHandlers() {
	rng := run.env.rng
	for _, t := range run.applyBoth(&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: 1, N: 100}}}).Tasks {
		run.compare(t.ID)
		name := fmt.Sprint("s", t.Fence)
		step := &fsmpb.StepDone{Task: t.ID, Fence: t.Fence, Name: name}
		step.Result, step.ResultBlob = run.randomValue(t)
		run.applyBoth(&fsmpb.Command{Kind: &fsmpb.Command_Checkpoint{Checkpoint: &fsmpb.Checkpoint{Worker: "w", Boot: "b", Items: []*fsmpb.StepDone{step}}}})
		f := &fsmpb.Failure{Task: t.ID, Fence: t.Fence}
		switch n := rng.IntN(10); {
		case n < 3:
			done := &fsmpb.Completion{Task: t.ID, Fence: t.Fence}
			done.Result, done.ResultBlob = run.randomValue(t)
			run.applyBoth(&fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: &fsmpb.Complete{Worker: "w", Boot: "b", Items: []*fsmpb.Completion{done}}}})
			continue
		case n < 6 && t.Depth() < 2:
			f.Suspend = new(fsmpb.Suspend)
			for i := range 1 + rng.IntN(2) {
				f.Suspend.Start = append(f.Suspend.Start, &fsmpb.Park{Kind: uint32(fsm.StepCall), Name: fmt.Sprint(name, "-", i), Group: "g", Limit: 1, Call: run.randomSpec(t)})
			}
		case n == 6:
			f.Restart = new(fsmpb.Restart)
			f.Restart.Payload, f.Restart.PayloadBlob = run.randomValue(t)
		default:
			f.Error, f.Permanent = "failed", true
		}
		run.applyBoth(&fsmpb.Command{Kind: &fsmpb.Command_Fail{Fail: &fsmpb.Fail{Worker: "w", Boot: "b", Items: []*fsmpb.Failure{f}}}})
	}
}

func (run *archiveComparison) retry(id uint64) {
	t, archived := run.archive.find(run.archiving, id)
	retry := &fsmpb.Retry{Tasks: []uint64{id}, AtOnce: run.env.chance(0.2)}
	if done := t.Steps().Done; len(done) > 0 && run.env.chance(0.3) {
		retry.FromStep = done[run.env.rng.IntN(len(done))].Name
	}
	if run.env.chance(0.2) {
		retry.Change = new(fsmpb.Change)
		retry.Change.Payload, retry.Change.PayloadBlob = run.randomValue(nil)
	}
	withRecords := proto.CloneOf(retry)
	run.archive.attachRecords(run.archiving, withRecords, t, archived, func(queue string, data []byte) { run.apply(run.archiving, uploadCommand(queue, data)) })
	r := run.applyEach(&fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: retry}}, &fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: withRecords}})
	if archived != nil {
		run.env.cover["twins: archived retry "+r.Outcomes[0].String()]++
	}
}

// compare compares a task in both state machines, and checks the bytes of its values. The task and
// its values may be in the archive.
func (run *archiveComparison) compare(id uint64) {
	want, _ := run.keeping.Task(id)
	got, _ := run.archive.find(run.archiving, id)
	if got == nil {
		failf("with an archive, task %d is lost (S54)", id)
	}
	converted := toModelTask(got)
	converted.Retain = want.Retain // the only setting in which the state machines differ
	if diff := model.DiffTask(converted, toModelTask(want)); diff != "" {
		failf("with an archive, task %d differs (S54): %s", id, diff)
	}
	if slices.ContainsFunc(want.OwnedBlobs(), func(ref string) bool { return run.archive.readBlob(run.archiving, id, ref) == nil }) {
		failf("with an archive, task %d has lost a large value (S54)", id)
	}
}

func (run *archiveComparison) compareAll() {
	for id := range run.lastTask {
		run.compare(id + 1)
	}
	var err error
	run.archiving, err = fsm.Restore(bytes.NewReader(snapshot(run.archiving)))
	if err != nil {
		failf("restore a table with reloaded tasks: %v (C3)", err)
	}
}
