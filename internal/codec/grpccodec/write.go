package grpccodec

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/internal/codec/protofast"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// minFastPathTasks is the number of tasks from which a message is worth encoding on the fast path.
const minFastPathTasks = 4

// writer writes the messages that carry many tasks, with the generated methods in codec.gen.go.
type writer struct{ protofast.Writer }

// fastSizeBound returns an upper bound on the encoded size of a message with many tasks. It returns
// 0 if the message should be left to protobuf.
func fastSizeBound(v any) int {
	switch m := v.(type) {
	case *taskraftv1.MasterMessage:
		if len(m.Assignments)+len(m.Outcomes) >= minFastPathTasks {
			return maxSizeMasterMessage(m)
		}
	case *taskraftv1.WorkerMessage:
		if len(m.Completions) >= minFastPathTasks {
			return maxSizeWorkerMessage(m)
		}
	case *taskraftv1.SubmitTasksRequest:
		if len(m.Tasks) >= minFastPathTasks {
			return maxSizeSubmitTasksRequest(m)
		}
	case *taskraftv1.SubmitBatchRequest:
		if len(m.Tasks) >= minFastPathTasks {
			return maxSizeSubmitBatchRequest(m)
		}
	}
	return 0
}

// Fits reports whether the encoded request takes at most maxBytes.
func Fits(m *taskraftv1.SubmitTasksRequest, maxBytes int) bool {
	if n := fastSizeBound(m); n > 0 && n <= maxBytes && isFastSubmitTasksRequest(m) {
		return true
	}
	return proto.Size(m) <= maxBytes
}

// Append appends the encoding of m to b. The bytes equal those of protobuf's deterministic encoder.
func Append(b []byte, m proto.Message) ([]byte, error) {
	if w := (writer{protofast.Writer{Buf: b}}); w.message(m) && w.Err == nil {
		return w.Buf, nil
	}
	return proto.MarshalOptions{Deterministic: true}.MarshalAppend(b, m)
}

// writeFast encodes v into a pooled buffer of the given size. It returns false if the fast path
// cannot encode v.
func writeFast(v any, size int) (b *[]byte, ok bool) {
	b = buffers.Get(size)
	w := writer{protofast.Writer{Buf: (*b)[:0]}}
	if !w.message(v) || w.Err != nil || len(w.Buf) > size {
		buffers.Put(b)
		return nil, false
	}
	*b = w.Buf
	return b, true
}

// message encodes v and returns true if the fast path supports v's type and fields.
func (w *writer) message(v any) bool {
	switch m := v.(type) {
	case *taskraftv1.MasterMessage:
		return w.writeMasterMessage(m)
	case *taskraftv1.WorkerMessage:
		return w.writeWorkerMessage(m)
	case *taskraftv1.SubmitTasksRequest:
		return w.writeSubmitTasksRequest(m)
	case *taskraftv1.SubmitBatchRequest:
		return w.writeSubmitBatchRequest(m)
	}
	return false
}

func (w *writer) duration(num protowire.Number, d *durationpb.Duration) {
	if d != nil {
		w.secondsAndNanos(num, d.Seconds, d.Nanos)
	}
}

func (w *writer) timestamp(num protowire.Number, t *timestamppb.Timestamp) {
	if t != nil {
		w.secondsAndNanos(num, t.Seconds, t.Nanos)
	}
}

// secondsAndNanos writes a Duration or a Timestamp, which have the same wire format.
func (w *writer) secondsAndNanos(num protowire.Number, seconds int64, nanos int32) {
	start := w.Open(num)
	w.Number(1, uint64(seconds))
	w.Number(2, uint64(int64(nanos)))
	w.Close(start)
}
