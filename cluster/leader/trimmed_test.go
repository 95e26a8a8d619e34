package leader

import (
	"testing"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// A caller that starts waiting just after a task has finished gets its record, even if the queue
// retains no records. A deleted record is not returned.
func TestWaitFindsRecentlyTrimmedTask(t *testing.T) {
	r := newRig(t, nil)
	defer r.close()
	order := func(c *fsmpb.Command) {
		t.Helper()
		if _, _, err := r.e.Propose(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	none := uint64(0)
	order(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "q", Settings: &fsmpb.QueueSettings{RetainCount: &none}}}})
	ids := r.submit("q", 2)
	order(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: ids}}})
	if r.task(ids[0]) != nil {
		t.Fatal("the record is still there")
	}
	got, _, _, err := r.e.WaitTask(t.Context(), ids[0], time.Minute)
	if err != nil || got == nil || got.State != fsm.Cancelled {
		t.Errorf("WaitTask: %v, %v", got, err)
	}
	f, err := r.e.Follow(t.Context(), ids[0], FollowOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if u, _, _, err := f.Next(t.Context()); err != nil || u == nil || !u.Done || u.Task.State != fsm.Cancelled {
		t.Errorf("Follow: %+v, %v", u, err)
	}
	w, err := r.e.Watch(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	if err := w.Add(t.Context(), ids); err != nil {
		t.Fatal(err)
	}
	if ended, _, err := w.Next(t.Context()); err != nil || len(ended) != 2 || ended[0].Task == nil {
		t.Errorf("Watch: %+v, %v", ended, err)
	}

	kept := r.submit("other", 1)
	order(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: kept}}})
	order(&fsmpb.Command{Kind: &fsmpb.Command_Delete{Delete: &fsmpb.Delete{Tasks: kept}}})
	if got, known, _, err := r.e.WaitTask(t.Context(), kept[0], time.Minute); err != nil || got != nil || !known {
		t.Errorf("WaitTask for a deleted record: %v, %v", got, err)
	}
}

// The cache of trimmed records uses bounded memory, and keeps the newest records.
func TestTrimmedRecordsAreBounded(t *testing.T) {
	var x trimmedCache
	large := &fsm.ResultFields{Result: make([]byte, 1<<20)}
	for id := range uint64(100) {
		x.add(&fsm.Task{ID: id + 1, ResultFields: large})
	}
	if x.bytes > maxTrimmedBytes || x.get(100) == nil || x.get(1) != nil {
		t.Errorf("%d bytes, first %v, last %v", x.bytes, x.get(1), x.get(100))
	}
}

func TestLowMemoryClearsTrimmedCache(t *testing.T) {
	r := newRig(t, nil)
	defer r.close()
	r.state.mu.Lock()
	r.e.trimmed.add(&fsm.Task{ID: 7, Options: new(fsm.Options), ResultFields: new(fsm.ResultFields)})
	r.state.mu.Unlock()
	r.e.SetMemoryLow(true)
	r.apply(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: []uint64{1}}}})
	r.state.mu.RLock()
	defer r.state.mu.RUnlock()
	if r.e.trimmed.get(7) != nil {
		t.Error("it is still kept")
	}
}

// A record is available, from the state or from the cache, until trimmedSlots other records have
// been trimmed since its task finished. Records that the state retains for longer than that are not
// cached.
func TestOnlyRecentRecordsAreKept(t *testing.T) {
	for kept, want := range map[uint64]bool{0: true, trimmedSlots - 1: true, fsm.DefaultRetainCount: false} {
		var x trimmedCache
		const n = 3 * trimmedSlots
		for id := uint64(1); id <= n; id++ {
			task := &fsm.Task{ID: id, FinishedAt: int64(id), ResultFields: new(fsm.ResultFields)}
			x.addTrimmed(&fsm.Applied{Stamp: int64(id + kept), Events: []fsm.Event{{Kind: fsm.TaskTrimmed, Trim: fsm.TrimCount, Task: task, ID: id}}})
			if want && x.get(id) == nil {
				t.Fatalf("record %d of a queue that keeps %d is gone", id, kept)
			}
		}
		if (x.bytes > 0) != want {
			t.Errorf("%d bytes for a queue that keeps %d", x.bytes, kept)
		}
	}
}
