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
	size     int // of the message
	payloads payloadArena
	texts    protofast.Texts

	// The items of an earlier message, which are overwritten.
	assignments []*taskraftv1.Assignment
	outcomes    []*taskraftv1.OutcomeReply
	completions []*taskraftv1.Completion
	tasks       []*taskraftv1.TaskSpec
}

// readFast decodes the messages that carry many tasks, as long as they have only their common fields.
// If it returns false, protobuf must decode b. The tasks of a message are one piece of memory, and
// neighbours share equal strings and times. Tasks that v already has are overwritten, so reading a
// stream into one message creates no garbage.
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
		return r.readSubmitTasksRequest(bytes.Clone(b), m) // see taskSpecPayload
	case *taskraftv1.SubmitBatchRequest:
		m.Reset()
		return new(reader).readSubmitBatchRequest(bytes.Clone(b), m)
	}
	return false
}

// submitRequestPool holds calls that were answered, for the memory of their tasks.
var submitRequestPool sync.Pool

// ReleaseRequest releases a call and its tasks for reuse: the caller must not use them any more.
// What their fields point to stays as it is.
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

// taskSpecPayload points into the one copy of the message, because payloads live as long as the call.
func (*reader) taskSpecPayload(b []byte) []byte { return slices.Clip(b) }

func (r *reader) assignmentPayload(b []byte) []byte { return r.payloads.clone(b, r.size) }

const (
	// arenaChunkBytes is how much memory payloads share, those of at most maxArenaPayloadBytes. It is
	// what one of them holds on to when its task outlives the others.
	arenaChunkBytes      = 4 << 10
	maxArenaPayloadBytes = arenaChunkBytes / 8
)

// payloadArena is where the payloads of a message go.
type payloadArena struct{ free []byte }

// clone returns a copy of b, from a message of that size.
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

// times remembers the last Duration, or Timestamp, of a field.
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
