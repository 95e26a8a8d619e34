package fsm

import (
	"fmt"
	"maps"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// checkBlobCharges recomputes the bytes that are charged to each queue, and compares them with the
// accounts (S52).
func checkBlobCharges(tb reporter, m *Machine) {
	want, counted := map[string]int64{}, map[[2]string]bool{}
	charge := func(queue string, refs []string) {
		for _, ref := range refs {
			if !counted[[2]string{queue, ref}] {
				counted[[2]string{queue, ref}] = true
				want[queue] += max(record.BlobSize(ref), minBlobChargeBytes)
			}
		}
	}
	m.tasks.Scan(func(_ uint64, t *Task) bool {
		charge(t.Queue, t.OwnedBlobs())
		return true
	})
	for _, b := range m.batches.records.Values() {
		for _, c := range b.chunks {
			for _, spec := range c.tasks {
				charge(queueName(spec.GetQueue()), record.BlobRefs(record.BlobsFromSpec(spec)))
			}
		}
	}
	for b := range m.Blobs {
		if b.Queue != "" && m.blobs.refCounts[b.Blob] == 0 {
			want[b.Queue] += max(int64(b.Size), minBlobChargeBytes)
		}
	}
	got := map[string]int64{}
	for c := range m.blobs.accounts.bySize.Scan {
		got[c.queue] = c.bytes
	}
	if !maps.Equal(got, want) || len(m.blobs.accounts.byQueue) != len(want) {
		tb.Fatalf("S52: queues are charged %v, recount %v", got, want)
	}
}

// blobUnitBytes is the unit in which a blobShareTest measures sizes.
const blobUnitBytes = 20_000

// blobShareTest is a state machine with a blob limit of a given number of units, and with a worker
// for the queues a and b.
type blobShareTest struct {
	*blobTest
	session uint64
	uploads int
}

func newBlobShareTest(t *testing.T, level uint32, units uint64) *blobShareTest {
	w := &blobShareTest{blobTest: newBlobTestAt(t, level)}
	w.do(&fsmpb.Command{Kind: &fsmpb.Command_SetRetention{SetRetention: &fsmpb.SetRetention{BlobBytes: new(units * blobUnitBytes)}}})
	queues := []*fsmpb.QueueWeight{{Queue: "a", Weight: 1}, {Queue: "b", Weight: 1}}
	w.session = w.do(openCmd(&fsmpb.OpenSession{Worker: "x", Boot: "b", Slots: 100, Queues: queues, Steps: true, Blobs: true})).Session.ID
	return w
}

// uploadUnits uploads a blob of the given size. It returns the blob's reference, or "" if the
// upload is rejected.
func (w *blobShareTest) uploadUnits(open *fsmpb.OpenBlob, units int) string {
	w.uploads++
	ref := fmt.Sprintf("v%d-%d", w.uploads, units*blobUnitBytes)
	open.Size = uint32(units * blobUnitBytes)
	open.First = &fsmpb.WriteBlob{Data: make([]byte, units*blobUnitBytes), Blob: ref}
	if w.do(openBlobCmd(open)).Outcome != Accepted {
		return ""
	}
	return ref
}

// uploadFromAttempt uploads a blob for t's running attempt, and fails the test if it is rejected.
func (w *blobShareTest) uploadFromAttempt(t *Task, units int) string {
	w.Helper()
	ref := w.uploadUnits(&fsmpb.OpenBlob{Task: t.ID, Fence: t.Fence}, units)
	if ref == "" {
		w.Fatalf("S51: the upload of task %d was rejected", t.ID)
	}
	return ref
}

// submitDocument submits a task with a large payload. It returns the task's ID, or 0 if the upload
// is rejected.
func (w *blobShareTest) submitDocument(queue string, units int) uint64 {
	ref := w.uploadUnits(&fsmpb.OpenBlob{Queue: queue}, units)
	if ref == "" {
		return 0
	}
	return w.want(Accepted, submitCmd(&fsmpb.TaskSpec{Queue: queue, PayloadBlob: ref})).IDs[0]
}

// fill submits documents until one is rejected, up to 1,000, and returns how many were accepted. If
// finish is not nil, its command is applied to each task.
func (w *blobShareTest) fill(queue string, finish func(string, ...uint64) *fsmpb.Command) (n int) {
	for ; n < 1000; n++ {
		id := w.submitDocument(queue, 1)
		if id == 0 {
			break
		}
		if finish != nil {
			w.do(finish("", id))
		}
	}
	return n
}

func (w *blobShareTest) submit(queue string, n int) {
	for range n {
		w.want(Accepted, submitCmd(&fsmpb.TaskSpec{Queue: queue}))
	}
}

// assign restores the state machine from a snapshot, and fills the worker's slots.
func (w *blobShareTest) assign() []*Task {
	w.Helper()
	checkMachine(w, w.m)
	w.m = mustRestore(w, snapshotBytes(w, w.m))
	expected := w.m.Assignable(w.session, 100)
	got := w.do(assignCmd(w.session, 100)).Tasks
	if (expected > 0) != (len(got) > 0) {
		w.Fatalf("%d tasks were expected, and %d have started", expected, len(got))
	}
	return got
}

func (w *blobShareTest) wantStarts(n int) []*Task {
	w.Helper()
	got := w.assign()
	if len(got) != n {
		w.Fatalf("%d tasks have started, want %d", len(got), n)
	}
	return got
}

func (w *blobShareTest) succeed(t *Task, result string) {
	w.want(Accepted, completeCmd("x/b", &fsmpb.Completion{Task: t.ID, Fence: t.Fence, ResultBlob: result}))
	w.advance(1)
}

func (w *blobShareTest) exists(id uint64) bool {
	t, _ := w.m.Task(id)
	return t != nil
}

func TestAFullQueueLeavesRoomForOthers(t *testing.T) {
	w := newBlobShareTest(t, Level, 100)
	got := [...]int{w.fill("a", killCmd), w.fill("b", nil), w.fill("c", nil), w.fill("a", nil)}
	if want := [...]int{100, 20, 4, 0}; got != want {
		t.Errorf("the queues have taken %v documents, want %v", got, want)
	}
	if dead := w.m.Queue("a").Counts[Dead]; dead != 100 {
		t.Errorf("%d dead letters are left", dead)
	}
}

func TestResultsDoNotTakeAnotherQueuesShare(t *testing.T) {
	w := newBlobShareTest(t, Level, 10)
	w.submit("a", 1)
	task := w.wantStarts(1)[0]
	for range 10 {
		w.uploadFromAttempt(task, 5)
	}
	if n := w.fill("b", nil); n != 2 {
		t.Errorf("the other queue has taken %d documents, want 2", n)
	}
}

func TestLargestQueueIsEvictedFirst(t *testing.T) {
	for name, tt := range map[string]struct {
		level     uint32
		archive   int64
		settings  *fsmpb.QueueSettings
		keepsLast bool
	}{
		"no archive":                  {Level, 0, nil, true},
		"archived whole":              {Level, Hour, nil, true},
		"its own period at level 6":   {6, Hour, &fsmpb.QueueSettings{Retain: new(int64(Hour))}, true},
		"without payloads at level 6": {6, Hour, &fsmpb.QueueSettings{ArchivePayloads: new(false)}, true},
		"archived whole at level 6":   {6, Hour, nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newBlobShareTest(t, tt.level, 20)
			w.apply(archiveCmd(tt.archive), queueCmd(&fsmpb.SetQueue{Queue: "small", Settings: tt.settings}))
			oldest := w.submitDocument("small", 1)
			w.do(cancelCmd("", oldest))
			for range 50 {
				w.do(cancelCmd("", w.submitDocument("a", 1)))
			}
			if !w.exists(oldest) {
				t.Error("the small queue has given way to finished tasks of a larger one")
			}
			w.fill("b", nil)
			if n := w.m.Queue("a").Counts[Cancelled]; (n > 0 && !tt.keepsLast) || w.exists(oldest) != tt.keepsLast {
				t.Errorf("beside a backlog, the small queue keeps its task: %v; the larger one keeps %d", w.exists(oldest), n)
			}
		})
	}
}

func TestACancelledBatchMakesRoom(t *testing.T) {
	w := newBlobShareTest(t, Level, 2)
	spec := func() *fsmpb.TaskSpec {
		return &fsmpb.TaskSpec{Queue: "a", PayloadBlob: w.uploadUnits(&fsmpb.OpenBlob{Queue: "a"}, 1)}
	}
	batch := w.want(Accepted, submitBatchCmd(&fsmpb.BatchSpec{OnSuccess: []*fsmpb.TaskSpec{{}}}, spec(), spec())).Batch
	w.do(cancelBatchCmd(batch, ""))
	if n := w.fill("a", nil); n != 2 {
		t.Errorf("the queue has taken %d documents, want 2", n)
	}
}

func TestOversizedBlobsEvictNothing(t *testing.T) {
	w := newBlobShareTest(t, Level, 4)
	kept := w.submitDocument("a", 1)
	w.do(cancelCmd("", kept))
	missing := func(name string) *fsmpb.TaskSpec {
		return &fsmpb.TaskSpec{Queue: "a", PayloadBlob: fmt.Sprint(name, "-", 3*blobUnitBytes)}
	}
	w.want(NoBlob, submitCmd(missing("x"), missing("x")))
	w.want(BlobsFull, submitCmd(missing("x"), missing("y")))
	w.want(BlobsFull, submitBatchCmd(&fsmpb.BatchSpec{}, missing("x"), missing("y")))
	if w.submitDocument("a", 5) != 0 {
		t.Error("a value above the limit was accepted")
	}
	batch := w.do(openBatchCmd(&fsmpb.BatchSpec{})).Batch
	first := &fsmpb.TaskSpec{Queue: "a", PayloadBlob: w.uploadUnits(&fsmpb.OpenBlob{Queue: "a"}, 2)}
	w.want(Accepted, stageCmd(&fsmpb.StageBatch{Batch: batch, Tasks: []*fsmpb.TaskSpec{first}}))
	w.want(BlobsFull, stageCmd(&fsmpb.StageBatch{Batch: batch, Offset: 1, Tasks: []*fsmpb.TaskSpec{missing("x")}}))
	if !w.exists(kept) {
		t.Error("a rejected call has removed a task")
	}
}
