package fsm

import (
	"bytes"
	"io"
	"reflect"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// removedTask reads the record of a TaskTrimmed event, and checks that the event agrees with it.
func removedTask(tb reporter, e *Event) *Task {
	tb.Helper()
	t, head, err := new(RemovedReader).Read(e.Removed())
	if err != nil {
		tb.Fatalf("task %d: %v", e.ID, err)
	}
	if head != nil && !bytes.Equal(head, new(Packer).AppendHead(nil, t)) {
		tb.Fatalf("task %d has another head than its event", e.ID)
	}
	outline := func(t *Task) []any {
		return []any{t.ID, *t.Options, t.State, t.Generation, t.Attempts, t.FinishedAt, t.RecordBytes(), t.LastWorker(), t.Hash()}
	}
	if got, want := outline(e.Task), outline(t); !reflect.DeepEqual(got, want) {
		tb.Fatalf("the event has %v, and the record %v", got, want)
	}
	return t.Detach()
}

type readCounter struct {
	io.ReaderAt
	reads *int
}

func (r readCounter) ReadAt(b []byte, at int64) (int, error) {
	*r.reads++
	return r.ReaderAt.ReadAt(b, at)
}

// finishOnDisk runs tasks on a state whose Spill.Above is above, and returns the finished tasks by
// id.
func finishOnDisk(t *testing.T, tasks int, above int64, reads *int) (*testMachine, map[uint64]*Task) {
	t.Helper()
	w := newTestMachine(t)
	w.m.Spill(&Spill{Above: above, Keep: func(b []byte) io.ReaderAt { return readCounter{bytes.NewReader(bytes.Clone(b)), reads} }})
	records := make(map[uint64]*Task)
	for n := 0; n < tasks; n += 100 {
		ids := w.apply(submitCmd(shapedSpecs("ordinary", n, 100)...)).Results[0].IDs
		w.drain("bench")
		for _, id := range ids {
			records[id] = w.task(id)
		}
		packAll(w.m)
	}
	return w, records
}

func TestRetentionReadsNoOrdinaryTask(t *testing.T) {
	var reads int
	w, records := finishOnDisk(t, 500, 4<<10, &reads)
	if stats := w.m.tasks.Stats(); stats.MemoryBytes > stats.Bytes/2 {
		t.Fatalf("too few tasks are on disk: %+v", stats)
	}
	reads = 0
	index, _, _ := w.m.Position()
	done := w.m.Apply(index+1, 1, &Entry{Level: 1, Term: 1, Now: w.now + 2*DefaultRetain, Commands: []*fsmpb.Command{tickCmd()}})
	if reads != 0 || w.m.tasks.Len() != 0 || w.m.recordHashSum != 0 {
		t.Errorf("after %d reads, %d tasks and the hash %x are left, want none", reads, w.m.tasks.Len(), w.m.recordHashSum)
	}
	if bytes, shared := w.m.tasks.Stats().SummaryBytes, w.m.summarizer.Shared(); bytes != 0 || shared != 0 {
		t.Errorf("%d bytes of summaries and %d shared values are left", bytes, shared)
	}
	for _, e := range done.Events {
		if e.Kind == TaskTrimmed && reflect.DeepEqual(removedTask(t, &e), records[e.ID].Detach()) {
			delete(records, e.ID)
		}
	}
	if len(records) > 0 {
		t.Errorf("the events lack the whole records of %d tasks", len(records))
	}
}

func TestSummariesStayWithinTheMemoryLimit(t *testing.T) {
	const above = 1 << 10
	w, _ := finishOnDisk(t, 500, above, new(int))
	if got := w.m.tasks.Stats().SummaryBytes; got == 0 || got > 3*above+100*16 {
		t.Errorf("the summaries take %d bytes", got)
	}
	w.now += 2 * DefaultRetain
	w.apply(tickCmd())
	if left := w.m.tasks.Len(); left != 0 {
		t.Errorf("%d tasks are left", left)
	}
}

func TestFinishedTasksLeaveMemoryOnceTheyDoNotAllFit(t *testing.T) {
	w, _ := finishOnDisk(t, 100, 32<<10, new(int))
	if stats := w.m.tasks.Stats(); stats.MemoryBytes != stats.Bytes {
		t.Errorf("tasks that fit are on disk: %+v", stats)
	}
	w.do(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "bench", Settings: &fsmpb.QueueSettings{RetainCount: new(uint64(500))}}}})
	for n := 100; n < 1500; n += 100 {
		w.apply(submitCmd(shapedSpecs("ordinary", n, 100)...))
		w.drain("bench")
		packAll(w.m)
	}
	if stats := w.m.tasks.Stats(); stats.Items != 500 || stats.MemoryBytes != 0 {
		t.Errorf("want 500 tasks, all on disk: %+v", stats)
	}
}
