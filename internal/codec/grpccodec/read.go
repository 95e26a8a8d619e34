package grpccodec

import (
	"bytes"
	"slices"
	"sync"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/internal/codec/protofast"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// reader is the state of the generated code in codec.gen.go while it decodes one message.
type reader struct {
	lastTimes
	size     int // size of the encoded message
	payloads payloadArena
	texts    protofast.Texts

	// The items of an earlier message, whose memory is reused.
	assignments []*taskraftv1.Assignment
	outcomes    []*taskraftv1.OutcomeReply
	completions []*taskraftv1.Completion
	tasks       []*taskraftv1.TaskSpec
}

// readFast decodes b into v, if v is one of the messages that carry many tasks and b has only its
// common fields. If it returns false, the caller must decode b with protobuf.
//
// The tasks of a message share one allocation, and adjacent tasks share equal strings and times.
// Tasks that v already holds are overwritten, so reading a stream into one message creates no
// garbage.
func readFast(b []byte, v any) bool {
	switch m := v.(type) {
	case *taskraftv1.MasterMessage:
		r := reader{size: len(b), assignments: m.Assignments, outcomes: m.Outcomes}
		m.Reset()
		return r.readMasterMessage(b, m)
	case *taskraftv1.WorkerMessage:
		r := reader{completions: m.Completions}
		m.Reset()
		return r.readWorkerMessage(b, m)
	case *taskraftv1.SubmitTasksRequest:
		old, _ := submitRequestPool.Get().(*taskraftv1.SubmitTasksRequest)
		r := reader{tasks: old.GetTasks()}
		m.Reset()
		// Copy the message once, so that the payloads of its tasks can point into the copy (see
		// taskSpecPayload).
		return r.readSubmitTasksRequest(bytes.Clone(b), m)
	case *taskraftv1.SubmitBatchRequest:
		m.Reset()
		return new(reader).readSubmitBatchRequest(bytes.Clone(b), m)
	}
	return false
}

// submitRequestPool holds released requests, so that the memory of their tasks can be reused.
var submitRequestPool sync.Pool

// ReleaseRequest releases a request and its tasks for reuse. The caller must not use them
// afterwards. The values that their fields point to are not overwritten.
func ReleaseRequest(m *taskraftv1.SubmitTasksRequest) { submitRequestPool.Put(m) }

func (r *reader) masterMessageAssignments(n int) protofast.List[taskraftv1.Assignment] {
	return protofast.Reuse(r.assignments, n)
}

func (r *reader) masterMessageOutcomes(n int) protofast.List[taskraftv1.OutcomeReply] {
	return protofast.Reuse(r.outcomes, n)
}

func (r *reader) workerMessageCompletions(n int) protofast.List[taskraftv1.Completion] {
	return protofast.Reuse(r.completions, n)
}

func (r *reader) submitTasksRequestTasks(n int) protofast.List[taskraftv1.TaskSpec] {
	return protofast.Reuse(r.tasks, n)
}

func (r *reader) submitBatchRequestTasks(n int) protofast.List[taskraftv1.TaskSpec] {
	return r.submitTasksRequestTasks(n)
}

// taskSpecPayload returns a task's payload without copying it. b points into the copy of the whole
// message that readFast has made. The payloads can share that copy, because all of them live as
// long as the call.
func (*reader) taskSpecPayload(b []byte) []byte { return slices.Clip(b) }

func (r *reader) assignmentPayload(b []byte) []byte { return r.payloads.clone(b, r.size) }

const (
	// arenaChunkBytes is the size of a chunk that payloads of up to maxArenaPayloadBytes share. A
	// task that outlives its neighbours keeps one such chunk alive.
	arenaChunkBytes      = 4 << 10
	maxArenaPayloadBytes = arenaChunkBytes / 8
)

// payloadArena allocates the small payloads of one message from shared chunks.
type payloadArena struct{ free []byte }

// clone returns a copy of b. messageSize limits the size of a new chunk.
func (a *payloadArena) clone(b []byte, messageSize int) []byte {
	if len(b) > maxArenaPayloadBytes {
		return bytes.Clone(b)
	}
	if len(b) > len(a.free) {
		a.free = make([]byte, min(arenaChunkBytes, messageSize))
	}
	out := a.free[:len(b):len(b)]
	a.free = a.free[copy(out, b):]
	return out
}

// times is a one-entry cache for a Duration or Timestamp field. It holds the value that was decoded
// last, so that equal values in adjacent tasks share memory.
type times[T any] struct {
	body []byte
	last *T
}

func (t *times[T]) read(r *protofast.Reader, newValue func(seconds int64, nanos int32) *T) *T {
	body := r.Body()
	if t.last != nil && bytes.Equal(body, t.body) {
		return t.last
	}
	var seconds int64
	var nanos int32
	f := protofast.Read(body)
	for f.Next() {
		switch f.Num {
		case 1:
			seconds = int64(f.Number())
		case 2:
			nanos = int32(f.Number())
		default:
			f.Fail()
		}
	}
	if !f.OK() {
		r.Fail()
	}
	t.body, t.last = body, newValue(seconds, nanos)
	return t.last
}

func duration(seconds int64, nanos int32) *durationpb.Duration {
	return &durationpb.Duration{Seconds: seconds, Nanos: nanos}
}

func timestamp(seconds int64, nanos int32) *timestamppb.Timestamp {
	return &timestamppb.Timestamp{Seconds: seconds, Nanos: nanos}
}
