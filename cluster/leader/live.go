package leader

import (
	"container/list"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/taskraft/taskraft/fsm"
)

// Progress and output of running attempts never enter the log: the leader keeps them in
// memory, within these bounds. After a change of leader the workers send again what they
// still have. Output that is to stay also goes to the output store.
const (
	// MaxLiveOutputBytes is how many bytes of one task's output are kept: the newest.
	MaxLiveOutputBytes = 64 << 10
	// maxLiveBytes and maxLiveTasks bound what is kept of all tasks together. The task
	// without news for the longest time is dropped first.
	maxLiveBytes       = 32 << 20
	maxLiveTasks       = 16 << 10
	chunkOverheadBytes = 96 // counted for each chunk in addition to its data
)

// Progress is how far an attempt has come, as reported by its handler.
type Progress struct {
	Task, Fence uint64
	Fraction    float64
	Done, Total uint64
	Message     string
	At          int64 // when the leader got it, Unix nanoseconds of the table's clock
}

// positionAfter returns the position after a chunk, where the following one begins.
func positionAfter(o Output) outputPosition {
	return outputPosition{o.Fence, o.Offset + uint64(len(o.Data))}
}

// outputPosition is a position in the output of all attempts of a task.
type outputPosition struct{ fence, offset uint64 }

func (p outputPosition) before(q outputPosition) bool {
	return p.fence < q.fence || p.fence == q.fence && p.offset < q.offset
}

// liveStore is the leader's memory of progress, output and running steps.
type liveStore struct {
	followCount atomic.Int64 // open Follows; with none, applied has nothing to do
	taskCount   atomic.Int64 // tasks in memory; with none, a read has nothing to do
	stepCount   atomic.Int64 // running steps in memory; changed under mu

	mu    sync.Mutex // locked after State.mu and leadership.mu
	tasks map[uint64]*liveTask
	lru   *list.List // of *liveTask, the one with the latest news in front
	bytes int
	steps map[string]workerSteps // by worker
}

type liveTask struct {
	id            uint64
	element       *list.Element
	progress      *Progress // frozen
	chunks        []Output  // in order of their positions; their data is frozen
	bytes         int
	end           outputPosition // after the last chunk
	completeFence uint64         // the attempt whose output is complete
	follows       []*Follow
}

func newLiveStore() *liveStore {
	return &liveStore{tasks: make(map[uint64]*liveTask), lru: list.New(), steps: make(map[string]workerSteps)}
}

// add stores progress and output of attempts that were found to be the worker's own.
func (v *liveStore) add(progress []*Progress, output []Output) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, p := range progress {
		if t := v.touch(p.Task); t.progress == nil || t.progress.Fence <= p.Fence {
			t.progress = p
			t.wakeFollows()
		}
	}
	for i := range output {
		v.appendOutput(v.touch(output[i].Task), output[i])
	}
	for v.bytes > maxLiveBytes || len(v.tasks) > maxLiveTasks {
		if !v.evictOldest() {
			break
		}
	}
	v.taskCount.Store(int64(len(v.tasks)))
}

// touch returns the task and makes it the one with the latest news.
func (v *liveStore) touch(id uint64) *liveTask {
	t := v.tasks[id]
	if t == nil {
		t = &liveTask{id: id}
		t.element = v.lru.PushFront(t)
		v.tasks[id] = t
	} else {
		v.lru.MoveToFront(t.element)
	}
	return t
}

// appendOutput appends the new part of a chunk and drops the oldest output beyond the bounds.
func (v *liveStore) appendOutput(t *liveTask, o Output) {
	if o.Fence < t.end.fence {
		return // of an attempt before the present one
	}
	if o.Fence == t.end.fence && o.Offset < t.end.offset { // sent again
		o.Data = o.Data[min(t.end.offset-o.Offset, uint64(len(o.Data))):]
		o.Offset = t.end.offset
	}
	if o.End {
		t.completeFence = o.Fence
		if n := len(t.chunks); n > 0 && t.end == positionAfter(o) { // the mark must outlast the next attempt
			t.chunks[n-1].End = true
		}
	}
	if len(o.Data) > 0 || t.end.before(positionAfter(o)) { // an empty chunk is kept if it marks an end after lost output
		t.chunks = append(t.chunks, o)
		t.end = positionAfter(o)
		v.addBytes(t, len(o.Data)+chunkOverheadBytes)
		n := 0
		for ; t.bytes > MaxLiveOutputBytes && n < len(t.chunks)-1; n++ {
			v.addBytes(t, -len(t.chunks[n].Data)-chunkOverheadBytes)
		}
		t.chunks = slices.Delete(t.chunks, 0, n)
	}
	t.wakeFollows()
}

func (v *liveStore) addBytes(t *liveTask, n int) {
	t.bytes += n
	v.bytes += n
}

// evictOldest drops the task without news for the longest time. A task that is followed loses
// only its output.
func (v *liveStore) evictOldest() bool {
	for elem := v.lru.Back(); elem != nil; elem = elem.Prev() {
		t := elem.Value.(*liveTask)
		if len(t.follows) == 0 {
			v.remove(t)
			return true
		}
		if t.bytes > 0 && v.bytes > maxLiveBytes {
			v.addBytes(t, -t.bytes)
			t.chunks = nil
			return true
		}
	}
	return false
}

func (v *liveStore) remove(t *liveTask) {
	v.addBytes(t, -t.bytes)
	v.lru.Remove(t.element)
	delete(v.tasks, t.id)
}

func (t *liveTask) wakeFollows() {
	for _, f := range t.follows {
		f.wake.Notify()
	}
}

// notifyChanged wakes the Follows of a task whose record changed.
func (v *liveStore) notifyChanged(id uint64) {
	if v.followCount.Load() == 0 {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if t := v.tasks[id]; t != nil {
		t.wakeFollows()
	}
}

// read returns the output after p, the fence whose output is complete, and the progress.
func (v *liveStore) read(id uint64, p outputPosition) (out []Output, completeFence uint64, progress *Progress) {
	v.mu.Lock()
	defer v.mu.Unlock()
	t := v.tasks[id]
	if t == nil {
		return nil, 0, nil
	}
	for _, o := range t.chunks {
		if !p.before(positionAfter(o)) {
			continue
		}
		if o.Fence == p.fence && o.Offset < p.offset {
			o.Data, o.Offset = o.Data[p.offset-o.Offset:], p.offset
		}
		out = append(out, o)
	}
	return out, t.completeFence, t.progress
}

// allOutput returns the output of a task, with a last chunk if its attempt writes no more.
func (v *liveStore) allOutput(id uint64) []Output {
	v.mu.Lock()
	defer v.mu.Unlock()
	t := v.tasks[id]
	if t == nil {
		return nil
	}
	out := slices.Clone(t.chunks)
	if n := len(out); n > 0 && out[n-1].Fence == t.completeFence {
		out[n-1].End = true
	}
	return out
}

// Progress returns the last progress of a task's present attempt; nil if there is none or
// this master does not lead.
func (e *Engine) Progress(t *fsm.Task) *Progress {
	l := e.leadership.Load()
	if l == nil || l.live.taskCount.Load() == 0 || !l.open.Load() || (t.State != fsm.Running && t.State != fsm.Stopping) {
		return nil
	}
	l.live.mu.Lock()
	defer l.live.mu.Unlock()
	if v := l.live.tasks[t.ID]; v != nil && v.progress != nil && v.progress.Fence == t.Fence {
		return v.progress
	}
	return nil
}
