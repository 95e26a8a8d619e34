package submitcmd

import (
	"iter"

	"google.golang.org/grpc/mem"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/internal/codec/grpccodec"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// maxCheckedBytes bounds the memory for caching the tasks that were parsed to validate the
	// files. A file that does not fit is parsed again when it is submitted.
	maxCheckedBytes = 64 << 20
	// checkedGroupSize is the number of tasks that are encoded together.
	checkedGroupSize = 32
)

// checkedTasks caches the tasks of one input file between validating and submitting them, because
// parsing takes most of the CPU time of `submit -f`. The tasks are stored encoded, because a
// client.Task takes hundreds of bytes.
type checkedTasks struct {
	groups   [][]byte // encoded SubmitTasksRequests, a message that has a fast codec
	pending  taskraftv1.SubmitTasksRequest
	lines    []int
	warnings map[int][]string // keyed by the task's index
	bytes    int
}

// add caches a task, and reports whether the cache is still within limit bytes. The tasks of the
// last group are not encoded until that group is full.
func (c *checkedTasks) add(t fileTask, limit int) (kept bool) {
	const overheadPerTask = 16
	if len(t.warnings) > 0 {
		if c.warnings == nil {
			c.warnings = map[int][]string{}
		}
		c.warnings[len(c.lines)] = t.warnings
	}
	for _, warning := range t.warnings {
		c.bytes += len(warning)
	}
	c.lines = append(c.lines, t.location.Line)
	c.bytes += overheadPerTask
	c.pending.Tasks = append(c.pending.Tasks, t.spec)
	if len(c.pending.Tasks) == checkedGroupSize {
		encoded, err := grpccodec.Proto{}.Marshal(&c.pending)
		if err != nil {
			return false
		}
		defer encoded.Free()
		c.groups, c.bytes = append(c.groups, encoded.Materialize()), c.bytes+encoded.Len()
		c.pending.Tasks = c.pending.Tasks[:0]
	}
	return c.bytes <= limit
}

// all iterates over the cached tasks, with the same results as readTasks.
func (c *checkedTasks) all(file string, base client.Task) iter.Seq2[fileTask, error] {
	return func(yield func(fileTask, error) bool) {
		n := 0
		yieldGroup := func(group *taskraftv1.SubmitTasksRequest) bool {
			for _, spec := range group.GetTasks() {
				if !yield(fileTask{taskarg.OverlayTask(base, spec), spec, Location{file, c.lines[n]}, c.warnings[n]}, nil) {
					return false
				}
				n++
			}
			return true
		}
		for _, encoded := range c.groups {
			group := new(taskraftv1.SubmitTasksRequest)
			if err := (grpccodec.Proto{}).Unmarshal(mem.BufferSlice{mem.SliceBuffer(encoded)}, group); err != nil {
				yield(fileTask{}, err)
				return
			}
			if !yieldGroup(group) {
				return
			}
		}
		yieldGroup(&c.pending)
	}
}
