package fsm

import (
	"slices"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// workerFarm models workers that finish each task after the number of seconds in its payload, and
// request more tasks every second.
type workerFarm struct {
	*testMachine
	sessions []uint64
}

func newWorkerFarm(t *testing.T) *workerFarm {
	f := &workerFarm{testMachine: newTestMachine(t)}
	f.raiseLevel()
	return f
}

// addWorker opens a session that serves "training", and also "rendering" if that weight is above 0.
func (f *workerFarm) addWorker(worker string, cards uint64, rendering uint32) uint64 {
	queues := []*fsmpb.QueueWeight{{Queue: "training", Weight: 1}}
	if rendering > 0 {
		queues = append(queues, &fsmpb.QueueWeight{Queue: "rendering", Weight: rendering})
	}
	s := f.do(openCmd(&fsmpb.OpenSession{Worker: worker, Boot: "a", Slots: 8, Queues: queues, Has: gpuAmounts(cards)})).Session.ID
	f.sessions = append(f.sessions, s)
	return s
}

func (f *workerFarm) submit(n int, queue, key string, cards uint64, seconds byte) (first uint64) {
	for i := range n {
		spec := &fsmpb.TaskSpec{Queue: queue, ConcurrencyKey: key, Needs: gpuAmounts(cards), Payload: []byte{seconds}, Timeout: new(int64(Hour))}
		if seconds > 0 {
			spec.Payload[0] += byte(i % 3) // so that the tasks do not finish together
		}
		if id := f.do(submitCmd(spec)).IDs[0]; i == 0 {
			first = id
		}
	}
	return first
}

// runUntilStarted runs the workers until a task starts or the time limit passes, and reports
// whether the task started. A task with a duration of 0 never finishes.
func (f *workerFarm) runUntilStarted(id uint64, limit int64) bool {
	for end := f.now + limit; f.now < end; f.advance(Second) {
		for _, s := range f.sessions {
			for _, t := range slices.Collect(f.m.HeldTasks(s)) {
				if d := int64(t.Payload[0]) * Second; d > 0 && t.StartedAt+d <= f.now {
					f.do(completeCmd(t.Worker+"/a", &fsmpb.Completion{Task: t.ID, Fence: t.Fence}))
				}
			}
			if slices.ContainsFunc(f.do(assignCmd(s, 8)).Tasks, func(t *Task) bool { return t.ID == id }) {
				return true
			}
		}
	}
	return false
}

// The oldest task of a queue needs both GPUs. It must start although the other tasks of its queue
// need none, and another queue always has tasks for one GPU (S31).
func TestLargeTaskDoesNotStarve(t *testing.T) {
	rate := &fsmpb.RateLimit{Tokens: 1, Period: 7 * Second, Burst: 1}
	for name, c := range map[string]struct {
		settings *fsmpb.QueueSettings
		key      string
		weight   uint32
		rival    bool // a worker without GPUs requests tasks first
	}{
		"rate":                      {settings: &fsmpb.QueueSettings{Rate: rate}, weight: 1},
		"rate and another worker":   {settings: &fsmpb.QueueSettings{Rate: rate}, weight: 1, rival: true},
		"rate per key":              {settings: &fsmpb.QueueSettings{RatePerKey: rate, MaxRunningPerKey: new(uint32(9))}, key: "k", weight: 1},
		"limit of running tasks":    {settings: &fsmpb.QueueSettings{MaxRunning: new(uint32(1))}, weight: 1},
		"limit of a key":            {settings: &fsmpb.QueueSettings{}, key: "k", weight: 1},
		"a queue of greater weight": {settings: &fsmpb.QueueSettings{MaxRunning: new(uint32(3))}, weight: 9},
	} {
		t.Run(name, func(t *testing.T) {
			f := newWorkerFarm(t)
			f.do(queueCmd(&fsmpb.SetQueue{Queue: "training", Settings: c.settings}))
			if c.rival {
				f.addWorker("cpu", 0, 0)
			}
			s := f.addWorker("gpu", 2, c.weight)
			f.submit(1, "rendering", "", 1, 20)
			f.do(assignCmd(s, 8))
			large := f.submit(1, "training", c.key, 2, 1)
			f.submit(200, "training", c.key, 0, 3)
			f.submit(100, "rendering", "", 1, 11)
			if !f.runUntilStarted(large, ClearAfter+40*Second) {
				t.Errorf("the large task has not started; the session is reserved for %d", f.m.Session(s).RoomFor)
			}
		})
	}
}

// The first worker to request tasks runs a task that never finishes, so a second worker must make
// room too.
func TestSessionThatFreesResourcesSoonerIsReserved(t *testing.T) {
	f := newWorkerFarm(t)
	slow := f.addWorker("slow", 2, 0)
	quick := f.addWorker("quick", 2, 0)
	spare := f.addWorker("spare", 2, 0)
	f.submit(1, "training", "", 1, 0)
	f.do(assignCmd(slow, 1))
	f.advance(10 * Minute)
	for _, s := range []uint64{quick, spare} {
		f.submit(1, "training", "", 1, 100)
		f.do(assignCmd(s, 1))
	}
	large := f.submit(1, "training", "", 2, 1)
	f.advance(ClearAfter)
	f.submit(100, "training", "", 1, 11)
	f.runUntilStarted(large, Second)
	if a, b, c := f.m.Session(slow).RoomFor, f.m.Session(quick).RoomFor, f.m.Session(spare).RoomFor; a != large || b != large || c != 0 {
		t.Errorf("the sessions are reserved for %d, %d and %d, want only the first two for %d", a, b, c, large)
	}
	if !f.runUntilStarted(large, Minute) {
		t.Error("the large task has not started")
	}
}

// The oldest task does not start before its key's turn, although another queue has a task that is
// older than the task whose turn it is (S24).
func TestReservedSessionKeepsKeyRotation(t *testing.T) {
	f := newWorkerFarm(t)
	f.do(queueCmd(&fsmpb.SetQueue{Queue: "rendering", Settings: &fsmpb.QueueSettings{Share: new(true), Weights: map[string]uint32{"heavy": 2}}}))
	s := f.addWorker("gpu", 2, 1)
	f.submit(1, "training", "", 1, 0)
	f.do(assignCmd(s, 1))
	large := f.submit(1, "training", "k", 2, 1)
	f.advance(ClearAfter)
	f.do(assignCmd(s, 1))
	if got := f.m.Session(s).RoomFor; got != large {
		t.Fatalf("the session is reserved for %d, want %d", got, large)
	}
	urgent := func(queue, key string, cards uint64) uint64 {
		f.advance(Second)
		return f.do(submitCmd(&fsmpb.TaskSpec{Queue: queue, ConcurrencyKey: key, Needs: gpuAmounts(cards), Priority: new(int32(1))})).IDs[0]
	}
	light := urgent("rendering", "light", 0)
	other := urgent("training", "", 0)
	heavy := urgent("rendering", "heavy", 1)
	var got []uint64
	for _, started := range f.do(assignCmd(s, 3)).Tasks {
		got = append(got, started.ID)
	}
	if want := []uint64{other, heavy, light}; !slices.Equal(got, want) {
		t.Errorf("tasks %v started, want %v", got, want)
	}
}

// Attempts get the lowest free GPU numbers, and a stuck handler keeps its number (S32).
func TestGPUsAreDistinct(t *testing.T) {
	w := newTestMachine(t)
	w.raiseLevel()
	s := openStuckSession(w, "w", 5)
	start := func(cards uint64, want ...uint32) *Task {
		t.Helper()
		w.do(submitCmd(&fsmpb.TaskSpec{Needs: gpuAmounts(cards)}))
		got := w.do(assignCmd(s, 1)).Tasks[0]
		if numbers := got.Extras.GPUs.Numbers(); !slices.Equal(numbers, want) {
			t.Errorf("task %d has the GPUs %v, want %v", got.ID, numbers, want)
		}
		return got
	}
	first := start(1, 1)
	start(2, 2, 3)
	w.do(completeCmd("w/a", &fsmpb.Completion{Task: first.ID, Fence: first.Fence}))
	start(2, 1, 4)
}
