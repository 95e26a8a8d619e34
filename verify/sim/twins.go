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

const twinsEvery = 4 // seeds

// twins play the same commands on a table that keeps all records, and on one that archives them after a minute. Every
// retry must get the same answer from both, and have the same effects (S54).
type twins struct {
	env                *simEnv
	keeping, archiving *fsm.Machine
	archive            *archive
	index              uint64
	now                int64
	last               uint64 // the newest task
}

func (env *simEnv) playTwins() {
	w := &twins{env: env, keeping: fsm.New(), archiving: fsm.New(), archive: newArchive(), now: epoch}
	w.do(&fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{Name: "n1", Level: fsm.Level}}})
	w.do(&fsmpb.Command{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: fsm.Level}}})
	w.do(&fsmpb.Command{Kind: &fsmpb.Command_SetArchive{SetArchive: &fsmpb.SetArchive{Retain: fsm.DefaultArchiveFor}}})
	w.retain(w.keeping, fsm.DefaultArchiveFor)
	w.retain(w.archiving, minute)
	w.do(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{
		Worker: "w", Boot: "b", Slots: 100, Steps: true, Blobs: true, Queues: []*fsmpb.QueueWeight{{Queue: "a", Weight: 1}},
	}}})
	for round := range 12 {
		if round%3 == 0 {
			w.submit()
		}
		for range 1 + env.rng.IntN(10) {
			w.work()
		}
		w.do(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: []uint64{w.some(), w.some(), w.some()}}}})
		w.now += 2 * minute
		for range 5 { // each removal can free other records
			w.do(&fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: new(fsmpb.Tick)}})
		}
		for range 8 {
			w.retry(w.some())
		}
		w.compareAll()
	}
}

func (w *twins) some() uint64 { return 1 + w.env.rng.Uint64N(w.last) }

func (w *twins) retain(m *fsm.Machine, d int64) {
	set := &fsmpb.QueueSettings{Retain: &d, RetainDead: &d, Archive: new(uint32(fsm.ArchiveAll))}
	w.apply(m, &fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "a", Settings: set}}})
}

// apply applies a command to one table.
func (w *twins) apply(m *fsm.Machine, c *fsmpb.Command) fsm.Result {
	w.index++
	done := m.Apply(w.index, 1, &fsm.Entry{Header: fsm.Header{Level: 1, Term: 1, Now: w.now}, Commands: []*fsmpb.Command{proto.CloneOf(c)}})
	if m == w.archiving {
		w.archive.record(done)
	}
	for _, e := range done.Events {
		w.last = max(w.last, e.ID)
	}
	return done.Results[0]
}

func (w *twins) do(c *fsmpb.Command) fsm.Result { return w.doEach(c, c) }

// doEach applies each table's form of a command, and compares the answers.
func (w *twins) doEach(keeping, archiving *fsmpb.Command) fsm.Result {
	w.now += millisecond
	want, got := w.apply(w.keeping, keeping), w.apply(w.archiving, archiving)
	if keeping.GetCancel() != nil || keeping.GetOpenBlob() != nil { // only the archive knows a finished task, or has a blob
		return want
	}
	if diff := model.DiffResult(ToModelResult(&got), ToModelResult(&want)); diff != "" {
		failf("with an archive, %v has another answer (S54): %s", keeping, diff)
	}
	return want
}

// value returns a small value, or uploads one for an attempt or a producer (nil).
func (w *twins) value(attempt *fsm.Task) (inline []byte, ref string) {
	data := strconv.AppendInt(nil, w.env.rng.Int64N(20), 10)
	if w.env.chance(0.6) {
		return data, ""
	}
	c := uploadOf("a", data)
	if attempt != nil {
		c.GetOpenBlob().Task, c.GetOpenBlob().Fence = attempt.ID, attempt.Fence
	}
	w.do(c)
	return []byte{}, refOf(data)
}

func uploadOf(queue string, data []byte) *fsmpb.Command {
	open := &fsmpb.OpenBlob{Size: uint32(len(data)), Queue: queue, First: &fsmpb.WriteBlob{Data: data, Blob: refOf(data)}}
	return &fsmpb.Command{Kind: &fsmpb.Command_OpenBlob{OpenBlob: open}}
}

func (w *twins) spec(attempt *fsm.Task) *fsmpb.TaskSpec {
	s := &fsmpb.TaskSpec{Queue: "a", MaxAttempts: new(uint32(1))}
	s.Payload, s.PayloadBlob = w.value(attempt)
	return s
}

// submit adds tasks with dependencies and callbacks, at times as a batch.
func (w *twins) submit() {
	s := new(fsmpb.Submit)
	callback := []*fsmpb.TaskSpec{{Queue: "a"}}
	for i := range uint32(4) {
		spec := w.spec(nil)
		if i > 0 && w.env.chance(0.5) {
			spec.AfterItems, spec.AfterRun = []uint32{w.env.rng.Uint32N(i)}, w.env.chance(0.3)
		}
		if w.env.chance(0.3) {
			spec.OnSuccess = callback
		}
		s.Tasks = append(s.Tasks, spec)
	}
	s.Batch = new(fsmpb.BatchSpec)
	if w.env.chance(0.5) {
		s.Batch.OnSuccess = callback
	}
	w.do(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: s}})
}

// work runs the handlers of the ready tasks, which must be the same in both tables.
func (w *twins) work() {
	rng := w.env.rng
	for _, t := range w.do(&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: 1, N: 100}}}).Tasks {
		w.compare(t.ID)
		name := fmt.Sprint("s", t.Fence)
		step := &fsmpb.StepDone{Task: t.ID, Fence: t.Fence, Name: name}
		step.Result, step.ResultBlob = w.value(t)
		w.do(&fsmpb.Command{Kind: &fsmpb.Command_Checkpoint{Checkpoint: &fsmpb.Checkpoint{Worker: "w", Boot: "b", Items: []*fsmpb.StepDone{step}}}})
		f := &fsmpb.Failure{Task: t.ID, Fence: t.Fence}
		switch n := rng.IntN(10); {
		case n < 3:
			done := &fsmpb.Completion{Task: t.ID, Fence: t.Fence}
			done.Result, done.ResultBlob = w.value(t)
			w.do(&fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: &fsmpb.Complete{Worker: "w", Boot: "b", Items: []*fsmpb.Completion{done}}}})
			continue
		case n < 6 && t.Depth() < 2:
			f.Suspend = new(fsmpb.Suspend)
			for i := range 1 + rng.IntN(2) {
				f.Suspend.Start = append(f.Suspend.Start, &fsmpb.Park{Kind: uint32(fsm.StepCall), Name: fmt.Sprint(name, "-", i), Group: "g", Limit: 1, Call: w.spec(t)})
			}
		case n == 6:
			f.Restart = new(fsmpb.Restart)
			f.Restart.Payload, f.Restart.PayloadBlob = w.value(t)
		default:
			f.Error, f.Permanent = "failed", true
		}
		w.do(&fsmpb.Command{Kind: &fsmpb.Command_Fail{Fail: &fsmpb.Fail{Worker: "w", Boot: "b", Items: []*fsmpb.Failure{f}}}})
	}
}

func (w *twins) retry(id uint64) {
	t, own := w.archive.find(w.archiving, id)
	retry := &fsmpb.Retry{Tasks: []uint64{id}, AtOnce: w.env.chance(0.2)}
	if done := t.Steps().Done; len(done) > 0 && w.env.chance(0.3) {
		retry.FromStep = done[w.env.rng.IntN(len(done))].Name
	}
	if w.env.chance(0.2) {
		retry.Change = new(fsmpb.Change)
		retry.Change.Payload, retry.Change.PayloadBlob = w.value(nil)
	}
	brings := proto.CloneOf(retry)
	w.archive.bring(w.archiving, brings, t, own, func(queue string, data []byte) { w.apply(w.archiving, uploadOf(queue, data)) })
	r := w.doEach(&fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: retry}}, &fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: brings}})
	if own != nil {
		w.env.cover["twins: archived retry "+r.Outcomes[0].String()]++
	}
}

// compare compares a task and the bytes of its values, wherever they are.
func (w *twins) compare(id uint64) {
	want, _ := w.keeping.Task(id)
	got, _ := w.archive.find(w.archiving, id)
	if got == nil {
		failf("with an archive, task %d is lost (S54)", id)
	}
	same := taskOf(got)
	same.Retain = want.Retain // the only setting in which the tables differ
	if diff := model.DiffTask(same, taskOf(want)); diff != "" {
		failf("with an archive, task %d differs (S54): %s", id, diff)
	}
	if slices.ContainsFunc(want.OwnedBlobs(), func(ref string) bool { return w.archive.value(w.archiving, id, ref) == nil }) {
		failf("with an archive, task %d has lost a large value (S54)", id)
	}
}

func (w *twins) compareAll() {
	for id := range w.last {
		w.compare(id + 1)
	}
	var err error
	w.archiving, err = fsm.Restore(bytes.NewReader(snapshot(w.archiving)))
	if err != nil {
		failf("restore a table with reloaded tasks: %v (C3)", err)
	}
}
