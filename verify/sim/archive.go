package sim

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// archive stores the tasks that a state machine has archived with their payloads. It erases
// nothing, like a master that lags far behind.
type archive struct {
	reader       fsm.RemovedReader
	failed       []archivedTask // the unsuccessful tasks, in all generations, oldest first
	latestByTask map[uint64]archivedTask
	values       map[ownedValue][]byte
	counts       [fsm.SeriesCount]uint64
}

type archivedTask struct {
	*fsm.Task
	number uint64
}

type ownedValue struct {
	task uint64
	ref  string
}

func newArchive() *archive {
	return &archive{latestByTask: make(map[uint64]archivedTask), values: make(map[ownedValue][]byte)}
}

// record stores the tasks and values that an entry has archived.
func (a *archive) record(done *fsm.Applied) {
	for _, e := range done.Events {
		if !e.Archived {
			continue
		}
		a.counts[fsm.SeriesOf(e.Task)]++
		if e.WithoutPayload {
			continue
		}
		task, _, err := a.reader.Read(e.Removed())
		if err != nil {
			failf("read an archived task: %v", err)
		}
		r := archivedTask{task.Detach(), a.counts[fsm.SeriesOf(e.Task)]}
		a.latestByTask[r.ID] = r
		if r.State != fsm.Succeeded {
			a.failed = append(a.failed, r)
		}
	}
	for _, part := range done.Values {
		data, err := part.Read()
		if err != nil {
			failf("read an archived value: %v", err)
		}
		for _, o := range part.Owners {
			key := ownedValue{o.Task, o.Blob}
			a.values[key] = slices.Concat(a.values[key][:part.Offset], data)
		}
	}
}

// readBlob returns a task's blob from the state machine or the archive, or nil.
func (a *archive) readBlob(m *fsm.Machine, task uint64, ref string) (data []byte) {
	for chunk := m.ReadBlob(ref, 0); chunk != nil; chunk = m.ReadBlob(ref, len(data)) {
		data = append(data, chunk...)
	}
	if data == nil {
		data = a.values[ownedValue{task, ref}]
	}
	if data != nil && blobRef(data) != ref {
		failf("task %d has other bytes for its blob %s (S49)", task, ref)
	}
	return data
}

// attachRecords adds the archived records that a leader would add to the retry of t, and calls
// upload for their values. archived is t's own record, or nil if t is not archived.
func (a *archive) attachRecords(m *fsm.Machine, retry *fsmpb.Retry, t *fsm.Task, archived *archivedTask, upload func(queue string, data []byte)) {
	carried := &fsmpb.ArchivedTasks{Erased: m.Archive().Erased}
	add := func(to *[]*fsmpb.ArchivedTask, r archivedTask, refs []string) {
		record, err := fsm.ArchivedTaskToProto(r.Task, r.number)
		if err != nil {
			failf("encode task %d: %v", r.ID, err)
		}
		*to = append(*to, record)
		for _, ref := range refs {
			if data := a.readBlob(m, r.ID, ref); data != nil {
				upload(r.Queue, data)
			}
		}
	}
	if archived != nil {
		add(&carried.Tasks, *archived, fsm.WithoutDiscarded(t, fsm.RedoOf(retry), retry.Change).OwnedBlobs())
		added := make(map[uint64]*fsm.Task)
		for id := range fsm.RecordsForRetry(t, fsm.RedoOf(retry), retry.AtOnce, added) {
			if _, r := a.find(m, id); r != nil && added[id] == nil && len(added) < 100 {
				added[id] = r.Task
				add(&carried.Tasks, *r, r.OwnedBlobs())
			}
		}
	}
	for t != nil && t.IsChild() {
		var caller *archivedTask
		t, caller = a.find(m, t.Extras.Follows)
		if caller != nil {
			add(&carried.Callers, *caller, nil)
		}
	}
	var err error
	retry.Archived, err = proto.Marshal(carried)
	if err != nil {
		failf("encode archived tasks: %v", err)
	}
}

// find returns a task from the state machine or the archive, or nil. r is set only if the task
// comes from the archive.
func (a *archive) find(m *fsm.Machine, id uint64) (t *fsm.Task, r *archivedTask) {
	t, _ = m.Task(id)
	if latest, ok := a.latestByTask[id]; t == nil && ok {
		return latest.Task, &latest
	}
	return t, nil
}

func (env *simEnv) canRetryArchived() bool {
	return env.hasFeature(feature.Reloads) && len(env.archive.failed) > 0
}

// retryArchived returns a retry of one of the latest archived records, which may already be
// outdated or deleted.
func (c *client) retryArchived() *fsmpb.Command {
	env := c.env
	failed := env.archive.failed
	r := failed[len(failed)-1-env.rng.IntN(min(len(failed), 8))]
	command := c.retryCommand()
	retry := command.GetRetry()
	retry.Tasks = []uint64{r.ID}
	if done := r.Steps().Done; len(done) > 0 && env.chance(0.3) {
		retry.FromStep = done[env.rng.IntN(len(done))].Name
	}
	if a := env.table.Archive(); env.hasFeature(feature.ArchivedDependents) && len(a.RetriedParents) > 1 {
		retry.SettledParents = a.SettledParents + uint64(len(a.RetriedParents)/2)
	}
	upload := func(queue string, data []byte) { uploader{simEnv: env, queue: queue}.uploadValue(data) }
	env.archive.attachRecords(env.table, retry, r.Task, &r, upload)
	if env.hasBlobs() && env.chance(0.3) {
		upload(r.Queue, retry.Archived)
		retry.Archived, retry.ArchivedBlobs = nil, []string{blobRef(retry.Archived)}
	}
	return command
}
