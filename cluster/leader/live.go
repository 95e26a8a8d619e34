package leader

import (
	"container/list"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/notify"
)

// The progress and output of running attempts never enter the log. The leader keeps them in memory,
// within these limits. After a leader change, workers resend the data that they still have. Output
// that must be retained is also written to the output store.
const (
	// MaxLiveOutputBytes is how much of a task's most recent output is kept in memory.
	MaxLiveOutputBytes = 64 << 10
	// maxLiveBytes and maxLiveTasks limit the total over all tasks. The least recently updated task
	// is evicted first.
	maxLiveBytes       = 32 << 20
	maxLiveTasks       = 16 << 10
	chunkOverheadBytes = 96 // counted for each chunk in addition to its data
)

// Progress is the progress of an attempt, as reported by its handler.
type Progress struct {
	Task, Fence uint64
	Fraction    float64
	Done, Total uint64
	Message     string
	At          int64 // cluster time at which the leader received the report, in Unix nanoseconds
}

// positionAfter returns the position just past the end of a chunk.
func positionAfter(o Output) outputPosition {
	return outputPosition{o.Fence, o.Offset + uint64(len(o.Data))}
}

// outputPosition is a position in the output of all attempts of a task.
type outputPosition struct{ fence, offset uint64 }

func (p outputPosition) before(q outputPosition) bool {
	return p.fence < q.fence || (p.fence == q.fence && p.offset < q.offset)
}

// liveStore is the leader's in-memory store of progress, output and running steps.
type liveStore struct {
	followCount atomic.Int64 // number of open Follows; lets notifyChanged skip the lock
	taskCount   atomic.Int64 // number of tasks in the store; lets readers skip the lock
	stepCount   atomic.Int64 // number of running steps in the store; written under mu

	mu    sync.Mutex // acquired after State.mu and leadership.mu
	tasks map[uint64]*liveTask
	lru   *list.List // holds *liveTask, most recently updated first
	bytes int
	steps map[string]workerSteps // keyed by worker id

	// unsavedProgress holds the last progress of ended attempts until it is proposed, by task id.
	unsavedProgress map[uint64]*Progress
	progressQueued  notify.Wakeup
}

type liveTask struct {
	id               uint64
	element          *list.Element
	progress         *Progress // immutable
	queuedProgress   *Progress // the last progress that was added to unsavedProgress
	chunks           []Output  // ordered by position; their data is immutable
	bytes            int
	end              outputPosition // the position after the last chunk
	endedOutputFence uint64         // fence of the attempt whose output is complete
	follows          []*Follow
}

func newLiveStore() *liveStore {
	return &liveStore{
		tasks: make(map[uint64]*liveTask), lru: list.New(), steps: make(map[string]workerSteps),
		unsavedProgress: make(map[uint64]*Progress), progressQueued: notify.NewWakeup(),
	}
}

// add stores progress and output. The caller must have verified that the attempts belong to the
// reporting worker.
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

// touch returns a task's entry, which it creates if needed, and marks it as the most recently
// updated.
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

// appendOutput appends the part of a chunk that is new, and drops the task's oldest output beyond
// MaxLiveOutputBytes.
func (v *liveStore) appendOutput(t *liveTask, o Output) {
	if o.Fence < t.end.fence {
		return // the chunk belongs to an earlier attempt
	}
	if o.Fence == t.end.fence && o.Offset < t.end.offset { // trim the part that was resent
		o.Data = o.Data[min(t.end.offset-o.Offset, uint64(len(o.Data))):]
		o.Offset = t.end.offset
	}
	if o.End {
		t.endedOutputFence = o.Fence
		// Also mark the last stored chunk as the end of the attempt's output, because the next
		// attempt will overwrite endedOutputFence.
		if n := len(t.chunks); n > 0 && t.end == positionAfter(o) {
			t.chunks[n-1].End = true
		}
	}
	if len(o.Data) > 0 || t.end.before(positionAfter(o)) { // an empty chunk is kept if it marks the end after a gap in the output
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

// evictOldest evicts the least recently updated task. A task that has a Follow loses only its
// output. evictOldest returns false if there is nothing to evict.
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

// notifyChanged wakes the Follows of a task whose record has changed.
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

// read returns a task's output after position p, the fence of the attempt whose output is complete,
// and the latest progress.
func (v *liveStore) read(id uint64, p outputPosition) (out []Output, endedOutputFence uint64, progress *Progress) {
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
	return out, t.endedOutputFence, t.progress
}

// allOutput returns all of a task's output in the store. The last chunk has End set if its
// attempt's output is complete.
func (v *liveStore) allOutput(id uint64) []Output {
	v.mu.Lock()
	defer v.mu.Unlock()
	t := v.tasks[id]
	if t == nil {
		return nil
	}
	out := slices.Clone(t.chunks)
	if n := len(out); n > 0 && out[n-1].Fence == t.endedOutputFence {
		out[n-1].End = true
	}
	return out
}

// Progress returns the latest progress that any attempt of a task has reported. It returns nil if
// there is none, or if this master is not the leader.
func (e *Engine) Progress(t *fsm.Task) *Progress {
	l := e.leadership.Load()
	if l == nil || l.live.taskCount.Load() == 0 || !l.open.Load() {
		return nil
	}
	l.live.mu.Lock()
	defer l.live.mu.Unlock()
	if v := l.live.tasks[t.ID]; v != nil {
		return v.progress
	}
	return nil
}
