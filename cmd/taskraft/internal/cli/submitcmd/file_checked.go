package submitcmd

import (
	"bytes"
	"iter"

	"github.com/klauspost/compress/snappy"
	"google.golang.org/grpc/mem"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/internal/codec/grpccodec"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// maxCheckedBytes bounds the memory for caching the tasks that were parsed to validate the
	// files. The tasks that do not fit are parsed again when they are submitted.
	maxCheckedBytes = 64 << 20
	// checkedGroupSize is the number of tasks that are encoded together.
	checkedGroupSize = 32
)

// checkedTasks caches the first tasks of one input file between validating and submitting them, because
// parsing takes most of the CPU time of `submit -f`. The tasks are stored encoded and compressed,
// because a client.Task takes hundreds of bytes, and the tasks of a file resemble each other.
type checkedTasks struct {
	groups   [][]byte // compressed SubmitTasksRequests, a message that has a fast codec
	pending  taskraftv1.SubmitTasksRequest
	lines    []int
	warnings map[int][]string // keyed by the task's index
	bytes    int
	// isComplete means that the cache has all tasks of the file.
	isComplete bool
	compressed []byte // a buffer for compressing a group
}

// add caches a task, unless the cache has reached limit bytes. The tasks of the last group are not
// encoded until that group is full.
func (c *checkedTasks) add(t fileTask, limit int) {
	const overheadPerTask = 8
	c.isComplete = c.isComplete && c.bytes < limit
	if !c.isComplete {
		return
	}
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
			c.isComplete = false
			return
		}
		defer encoded.Free()
		c.compressed = snappy.Encode(c.compressed[:cap(c.compressed)], encoded.Materialize())
		c.groups = append(c.groups, bytes.Clone(c.compressed))
		c.bytes += len(c.compressed)
		c.pending.Tasks = c.pending.Tasks[:0]
	}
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
		for _, compressed := range c.groups {
			group := new(taskraftv1.SubmitTasksRequest)
			encoded, err := snappy.Decode(nil, compressed)
			if err == nil {
				err = grpccodec.Proto{}.Unmarshal(mem.BufferSlice{mem.SliceBuffer(encoded)}, group)
			}
			if err != nil {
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
