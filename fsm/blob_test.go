package fsm

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

func openBlobCmd(c *fsmpb.OpenBlob) *fsmpb.Command {
	return &fsmpb.Command{Principal: "client:c", Kind: &fsmpb.Command_OpenBlob{OpenBlob: c}}
}

func writeBlobCmd(c *fsmpb.WriteBlob) *fsmpb.Command {
	return &fsmpb.Command{Principal: "client:c", Kind: &fsmpb.Command_WriteBlob{WriteBlob: c}}
}

func releaseAttachmentsCmd(ids ...uint64) *fsmpb.Command {
	return &fsmpb.Command{Principal: "client:c", Kind: &fsmpb.Command_ReleaseAttachments{ReleaseAttachments: &fsmpb.ReleaseAttachments{Tasks: ids}}}
}

// checkBlobs recomputes the owners of all blobs, and compares them with the indexes.
func checkBlobs(tb reporter, m *Machine) {
	owners, fences := map[string]int{}, map[uint64]bool{}
	sizes := map[string][Cancelled + 1]int64{}
	m.tasks.Scan(func(_ uint64, t *Task) bool {
		fences[t.Fence] = true
		if t.HasBlobs != t.NeedsBlobs() {
			tb.Fatalf("task %d: HasBlobs is %v", t.ID, t.HasBlobs)
		}
		for _, ref := range t.OwnedBlobs() {
			owners[ref]++
			size := sizes[t.Queue]
			size[t.State] += record.BlobSize(ref)
			sizes[t.Queue] = size
		}
		return true
	})
	checkBlobCharges(tb, m)
	for name, q := range m.queueStates {
		if q.blobBytes != sizes[name] {
			tb.Fatalf("queue %s has blobs of %v bytes, recount %v", name, q.blobBytes, sizes[name])
		}
	}
	for _, b := range m.batches.records.Values() {
		for _, c := range b.chunks {
			for _, spec := range c.tasks {
				for _, ref := range record.BlobRefs(record.BlobsFromSpec(spec)) {
					owners[ref]++
				}
			}
		}
	}
	if !maps.Equal(owners, m.blobs.refCounts) {
		tb.Fatalf("S49: owners %v, recount %v", m.blobs.refCounts, owners)
	}
	for b := range m.Blobs {
		if slices.ContainsFunc(b.Fences, func(f uint64) bool { return !fences[f] }) {
			tb.Fatalf("S49: an attempt that has ended owns %v", b)
		}
	}
}

// blobTest is a state machine that spills to a fake disk, with a worker that supports blobs.
type blobTest struct {
	*testMachine
	disk   fakeDisk
	values map[string][]byte
}

func newBlobTest(t *testing.T) *blobTest { return newBlobTestAt(t, Level) }

func newBlobTestAt(t *testing.T, level uint32) *blobTest {
	w := &blobTest{testMachine: newTestMachine(t), values: map[string][]byte{}}
	w.m.Spill(w.disk.spill(1 << 20))
	w.apply(memberCmd(&fsmpb.SetMember{Name: "n1", ServerId: "n1/1", Level: level}), finalizeCmd(level))
	w.open("w", true)
	return w
}

func (w *blobTest) open(worker string, blobs bool) uint64 {
	return w.do(openCmd(&fsmpb.OpenSession{
		Worker: worker, Boot: "b", Slots: 8, Queues: []*fsmpb.QueueWeight{{Queue: DefaultQueue, Weight: 1}}, Steps: true, Blobs: blobs,
	})).Session.ID
}

func (w *blobTest) want(o Outcome, c *fsmpb.Command) Result {
	w.Helper()
	r := w.do(c)
	if got := r.Outcome; (got != o && !slices.Equal(r.Outcomes, []Outcome{o})) || (o == Accepted && slices.Contains(r.Outcomes, NoBlob)) {
		w.Fatalf("%T: %v %v, want %v", c.Kind, got, r.Outcomes, o)
	}
	return r
}

const testBlobSize = 2*BlobChunk + 1

// upload stores a new blob for an attempt, or for a producer if attempt is nil, and returns its
// reference.
func (w *blobTest) upload(attempt *Task) string {
	w.Helper()
	data := bytes.Repeat([]byte{byte(len(w.values)), 1, 2}, testBlobSize)[:testBlobSize]
	ref := fmt.Sprintf("%x-%d", sha256.Sum256(data), len(data))
	open := &fsmpb.OpenBlob{Size: testBlobSize}
	w.values[ref] = data
	if attempt != nil {
		open.Task, open.Fence = attempt.ID, attempt.Fence
	}
	id := w.want(Accepted, openBlobCmd(open)).IDs[0]
	for at := 0; at < len(data); at += BlobChunk {
		w.want(Accepted, writeBlobCmd(&fsmpb.WriteBlob{Upload: id, Offset: uint32(at), Data: data[at:min(at+BlobChunk, len(data))], Blob: ref}))
	}
	return ref
}

func (w *blobTest) start(spec *fsmpb.TaskSpec) *Task {
	w.Helper()
	w.want(Accepted, submitCmd(spec))
	return w.do(assignCmd(1, 1)).Tasks[0]
}

func (w *blobTest) finish(t *Task, result string) {
	w.want(Accepted, completeCmd("w/b", &fsmpb.Completion{Task: t.ID, Fence: t.Fence, ResultBlob: result}))
}

// wantBlobs restores the state machine from a local snapshot, and checks that it has exactly the
// given blobs.
func (w *blobTest) wantBlobs(want ...string) {
	w.Helper()
	checkMachine(w, w.m)
	var full bytes.Buffer
	if err := w.disk.spill(0).Whole(bytes.NewReader(w.disk.writeLocal(w, w.m)), &full); err != nil || !bytes.Equal(full.Bytes(), snapshotBytes(w, w.m)) {
		w.Fatalf("the local snapshot differs from the whole one: %v", err)
	}
	w.m = w.disk.restore(w, w.m, 1<<20)
	var got []string
	for b := range w.m.Blobs {
		got = append(got, b.Blob)
		if data := slices.Concat(w.m.ReadBlob(b.Blob, 0), w.m.ReadBlob(b.Blob, BlobChunk), w.m.ReadBlob(b.Blob, 2*BlobChunk)); !bytes.Equal(data, w.values[b.Blob]) {
			w.Fatalf("S49: blob %s has other bytes", b.Blob)
		}
	}
	if !slices.Equal(got, want) || w.m.BlobUsage().Used != int64(len(want))*testBlobSize {
		w.Fatalf("S49: blobs %q of %d bytes, want %q", got, w.m.BlobUsage().Used, want)
	}
}

func TestBlobIsRemovedWithItsLastOwner(t *testing.T) {
	w := newBlobTest(t)
	shared, unused := w.upload(nil), w.upload(nil)
	if n := w.m.blobs.chunks.Stats().MemoryBytes; n > 0 || w.m.blobs.chunks.Stats().Items != 6 {
		t.Errorf("%d bytes of chunks are in memory", n)
	}
	w.want(Accepted, submitCmd(&fsmpb.TaskSpec{PayloadBlob: shared}))
	w.want(Accepted, submitBatchCmd(&fsmpb.BatchSpec{}, &fsmpb.TaskSpec{Attachments: []string{shared}}))
	w.want(Accepted, openBlobCmd(&fsmpb.OpenBlob{Size: testBlobSize, First: &fsmpb.WriteBlob{Data: make([]byte, BlobChunk)}}))
	w.wantBlobs(shared, unused, "")
	w.advance(KeepUpload)
	w.wantBlobs(shared, unused)
	w.advance(KeepBlob)
	w.want(NoBlob, submitCmd(&fsmpb.TaskSpec{PayloadBlob: unused}))
	w.apply(cancelCmd("", 1, 2), deleteCmd(1))
	w.wantBlobs(shared)
	// the new deadline must not delay the blob's removal
	w.want(Existing, openBlobCmd(&fsmpb.OpenBlob{Size: testBlobSize, Blob: shared}))
	w.do(deleteCmd(2))
	w.wantBlobs()
}

func TestAnAttemptOwnsItsUploads(t *testing.T) {
	w := newBlobTest(t)
	foreign := w.upload(nil)
	task := w.start(&fsmpb.TaskSpec{Timeout: new(int64(Hour)), Retain: new(int64(0))})
	step := w.upload(task)
	unused := w.upload(task)
	result := w.upload(task)
	w.want(NoBlob, stepCmd("w/b", &fsmpb.StepDone{Task: 1, Fence: 1, Name: "s", ResultBlob: foreign}))
	w.advance(2 * KeepBlob)
	w.want(Accepted, stepCmd("w/b", &fsmpb.StepDone{Task: 1, Fence: 1, Name: "s", ResultBlob: step}))
	w.want(Conflict, stepCmd("w/b", &fsmpb.StepDone{Task: 1, Fence: 1, Name: "s", ResultBlob: unused}))
	w.wantBlobs(step, unused, result)
	w.finish(task, result)
	w.want(StaleTimedOut, openBlobCmd(&fsmpb.OpenBlob{Size: 1, Task: 1, Fence: 1}))
	w.advance(KeepResultBlob - 1)
	w.wantBlobs(result) // the blob outlives the task's record
	w.advance(1)
	w.wantBlobs()
}

func TestOlderWorkersGetNoBlobs(t *testing.T) {
	w := newBlobTest(t)
	older := w.open("older", false)
	onlyNewer := func() *Task {
		t.Helper()
		w.m = mustRestore(t, snapshotBytes(t, w.m))
		if got := w.do(assignCmd(older, 1)).Tasks; len(got) > 0 {
			t.Fatalf("the older worker gets task %d", got[0].ID)
		}
		return w.do(assignCmd(1, 1)).Tasks[0]
	}
	parent := w.start(&fsmpb.TaskSpec{})
	w.do(parkCmd("w/b", 1, 1, &fsmpb.Park{Kind: uint32(StepCall), Name: "c", Call: &fsmpb.TaskSpec{PayloadBlob: w.upload(parent)}}))
	child := onlyNewer()
	w.finish(child, w.upload(child))
	if step := onlyNewer().Steps().Done[0]; step.Blob == "" {
		t.Errorf("the parent has the step %+v", step)
	}
}

func TestBlobLimitAtLevel5(t *testing.T) {
	w := newBlobTestAt(t, 5)
	w.do(&fsmpb.Command{Kind: &fsmpb.Command_SetRetention{SetRetention: &fsmpb.SetRetention{BlobBytes: new(uint64(4 * testBlobSize))}}})
	dead := w.upload(nil)
	done := w.upload(nil)
	running := w.upload(nil)
	waiting := w.upload(nil)
	w.apply(submitCmd(&fsmpb.TaskSpec{PayloadBlob: dead}), killCmd("", 1))
	w.finish(w.start(&fsmpb.TaskSpec{PayloadBlob: done}), "")
	task := w.start(&fsmpb.TaskSpec{PayloadBlob: running})
	w.wantBlobs(dead, done, running, waiting)
	next := w.upload(nil)
	w.want(BlobsFull, openBlobCmd(&fsmpb.OpenBlob{Size: 1}))
	result := w.upload(task)
	w.want(BlobsFull, openBlobCmd(&fsmpb.OpenBlob{Size: 1, Task: task.ID, Fence: task.Fence}))
	w.finish(task, result)
	w.want(BlobsFull, openBlobCmd(&fsmpb.OpenBlob{Size: 1}))
	w.wantBlobs(dead, running, waiting, next, result)
	w.advance(KeepResultBlob)
	w.wantBlobs(dead, waiting, next, w.upload(nil))
}

func TestACancelledWorkflowMakesRoom(t *testing.T) {
	for want, end := range map[Outcome]*fsmpb.Command{Accepted: cancelCmd("", 1), BlobsFull: killCmd("", 1)} {
		w := newBlobTest(t)
		w.do(&fsmpb.Command{Kind: &fsmpb.Command_SetRetention{SetRetention: &fsmpb.SetRetention{BlobBytes: new(uint64(testBlobSize))}}})
		w.start(&fsmpb.TaskSpec{})
		w.do(parkCmd("w/b", 1, 1, &fsmpb.Park{Kind: uint32(StepCall), Name: "child", Call: &fsmpb.TaskSpec{}}))
		ref := w.upload(w.do(assignCmd(1, 1)).Tasks[0])
		w.do(parkCmd("w/b", 2, 2, &fsmpb.Park{Kind: uint32(StepCall), Name: "grandchild", Call: &fsmpb.TaskSpec{PayloadBlob: ref}}))
		w.do(end)
		w.advance(Second)
		w.wantBlobs(ref)
		w.want(want, openBlobCmd(&fsmpb.OpenBlob{Size: 1}))
	}
}

func TestAFullQueueRejectsBeforeTheUpload(t *testing.T) {
	w := newBlobTest(t)
	w.do(queueCmd(&fsmpb.SetQueue{Queue: DefaultQueue, Settings: &fsmpb.QueueSettings{MaxBytes: new(uint64(testBlobSize))}}))
	w.want(QueueFull, openBlobCmd(&fsmpb.OpenBlob{Size: testBlobSize + 1}))
	task := w.start(&fsmpb.TaskSpec{Attachments: []string{w.upload(nil)}})
	w.want(QueueFull, submitCmd(&fsmpb.TaskSpec{PayloadBlob: "a-1"}))
	w.do(releaseAttachmentsCmd(1))
	w.wantBlobs(task.OwnedBlobs()...)
	w.finish(task, "")
	w.want(NoBlob, submitCmd(&fsmpb.TaskSpec{PayloadBlob: "a-1"}))
	w.do(releaseAttachmentsCmd(1))
	w.wantBlobs()
}

func TestCorruptChunkIsRepaired(t *testing.T) {
	s, peer := newCorruptibleState(0), newCorruptibleState(0)
	for _, x := range []*corruptibleState{s, peer} {
		x.apply(openBlobCmd(&fsmpb.OpenBlob{Size: 5, First: &fsmpb.WriteBlob{Data: []byte("bytes"), Blob: "b-5"}}))
	}
	s.pieces[0][len(s.pieces[0])-1] ^= 1
	block := s.corruptBlocks()[0]
	if items, err := peer.Supply(s.Salvage(block)); err != nil || !s.Repair(block, items) || string(s.ReadBlob("b-5", 0)) != "bytes" {
		t.Errorf("not repaired: %v", err)
	}
}

// TestRepeatedRequestIDNeedsItsBlob checks that a spec with a repeated request id still needs its
// blob. Such a spec creates a task if the id refers to no task by the time the spec is processed.
func TestRepeatedRequestIDNeedsItsBlob(t *testing.T) {
	for name, first := range map[string]*fsmpb.TaskSpec{
		"new":     {UniqueKey: "u", RequestId: "new"},
		"expired": {UniqueKey: "u", Replace: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newBlobTest(t)
			w.want(Accepted, submitCmd(&fsmpb.TaskSpec{UniqueKey: "u", RequestId: "expired"}))
			w.advance(25 * Hour)
			w.want(NoBlob, submitCmd(first, &fsmpb.TaskSpec{RequestId: name, PayloadBlob: "a-4"}))
		})
	}
}

func TestFullCallbackQueueComesBeforeNoBlob(t *testing.T) {
	w := newBlobTest(t)
	callback := &fsmpb.TaskSpec{Queue: "full"}
	w.want(Accepted, queueCmd(&fsmpb.SetQueue{Queue: "full", Settings: &fsmpb.QueueSettings{MaxTasks: new(uint64(1))}}))
	w.want(Accepted, submitCmd(callback))
	w.want(CallbackQueueFull, submitBatchCmd(&fsmpb.BatchSpec{FollowUp: []*fsmpb.TaskSpec{callback}}, &fsmpb.TaskSpec{PayloadBlob: "a-4"}))
}
