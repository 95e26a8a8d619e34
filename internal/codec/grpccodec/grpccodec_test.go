package grpccodec

import (
	"bytes"
	"runtime/debug"
	"testing"
	"time"

	"google.golang.org/grpc/encoding"
	standard "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// submitMessage and assignMessage return the messages that carry n tasks to a master and to a
// worker.
func submitMessage(n int) proto.Message {
	m := &taskraftv1.SubmitTasksRequest{Call: &taskraftv1.Call{ClientId: make([]byte, 16), Seq: 1234, AckedBelow: 1230}}
	for i := range n {
		m.Tasks = append(m.Tasks, &taskraftv1.TaskSpec{Queue: "bench", Kind: "noop", Payload: bytes.Repeat([]byte{byte(i)}, 256)})
	}
	return m
}

func assignMessage(n int) proto.Message {
	m := &taskraftv1.MasterMessage{}
	for i := range n {
		m.Assignments = append(m.Assignments, &taskraftv1.Assignment{
			Task: 1_000_000 + uint64(i), Fence: 2_000_000 + uint64(i), Queue: "bench", Kind: "noop", Payload: bytes.Repeat([]byte{byte(i)}, 256),
			Attempt: 1, Timeout: durationpb.New(time.Minute), SubmitTime: timestamppb.New(time.Unix(1_800_000_000, 123_456_789)),
		})
	}
	return m
}

// The codec produces the same bytes as gRPC's own codec, even with dirty buffers from the pool.
func TestMatchesStandardCodec(t *testing.T) {
	theirs := encoding.GetCodecV2(standard.Name)
	if got := (Proto{}).Name(); got != theirs.Name() {
		t.Errorf("name %q, want %q", got, theirs.Name())
	}
	for _, n := range []int{500, 0, 1, 3, 4, 100, 499, 5000} {
		for _, m := range []proto.Message{submitMessage(n), assignMessage(n)} {
			got, err := Proto{}.Marshal(m)
			if err != nil {
				t.Fatal(err)
			}
			want, err := theirs.Marshal(m)
			if err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(got.Materialize(), want.Materialize()) {
				t.Fatalf("%d tasks: other bytes than gRPC's", n)
			}
			// Split the message into frames, as it arrives from the network.
			var frames mem.BufferSlice
			for rest := got.Materialize(); len(rest) > 0; {
				size := min(len(rest), 16<<10)
				frames, rest = append(frames, mem.SliceBuffer(rest[:size])), rest[size:]
			}
			got.Free()
			back := m.ProtoReflect().New().Interface()
			if err := (Proto{}).Unmarshal(frames, back); err != nil {
				t.Fatal(err)
			}
			scribble(frames.Len())
			if !proto.Equal(m, back) {
				t.Fatalf("%d tasks: %T is not what it was", n, m)
			}
		}
	}
}

// scribble overwrites a pooled buffer of the size class for n bytes.
func scribble(n int) {
	b := buffers.Get(n)
	defer buffers.Put(b)
	for i := range *b {
		(*b)[i] = 0xff
	}
}

func TestInvalidInputIsRejected(t *testing.T) {
	bad := &taskraftv1.GetQueueRequest{Name: "\xff\xfe"}
	for name, m := range map[string]any{"no message": 7, "invalid UTF-8": bad, "invalid UTF-8 in a large one": &taskraftv1.SubmitTasksRequest{
		Tasks: []*taskraftv1.TaskSpec{{Payload: make([]byte, 10_000)}, {Queue: "\xff"}},
	}} {
		if _, err := (Proto{}).Marshal(m); err == nil {
			t.Errorf("marshal: %s was accepted", name)
		}
	}
	for name, m := range map[string]any{"no message": 7, "invalid UTF-8": new(taskraftv1.GetQueueRequest)} {
		if err := (Proto{}).Unmarshal(mem.BufferSlice{mem.SliceBuffer("\x0a\x02\xff\xfe")}, m); err == nil {
			t.Errorf("unmarshal: %s was accepted", name)
		}
	}
}

func TestPool(t *testing.T) {
	var p bufferPool
	for _, tt := range []struct{ n, capacity int }{{0, 1}, {1, 1}, {2, 2}, {3, 4}, {4096, 4096}, {4097, 8192}, {140_000, 1 << 18}, {1<<24 + 1, 1 << 25}} {
		b := p.Get(tt.n)
		if len(*b) != tt.n || cap(*b) != tt.capacity {
			t.Errorf("Get(%d) has %d of %d bytes, want %d of %d", tt.n, len(*b), cap(*b), tt.n, tt.capacity)
		}
		*b = (*b)[:0]
		p.Put(b)
		if b := p.Get(tt.n); len(*b) != tt.n {
			t.Errorf("the second Get(%d) has %d bytes", tt.n, len(*b))
		}
	}
	p.Put(new([]byte))
	p.Put(new(make([]byte, 3))) // not from the pool
	if b := p.Get(4); cap(*b) != 4 {
		t.Errorf("Get(4) has %d bytes", cap(*b))
	}
}

func BenchmarkProto(b *testing.B) {
	// With an almost empty heap, garbage collection would dominate the measurement.
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	for name, m := range map[string]proto.Message{"submit": submitMessage(500), "assign": assignMessage(500)} {
		for codecName, codec := range map[string]encoding.CodecV2{"ours": Proto{}, "gRPC": encoding.GetCodecV2(standard.Name)} {
			data, err := codec.Marshal(m)
			if err != nil {
				b.Fatal(err)
			}
			frames := mem.BufferSlice{mem.SliceBuffer(data.Materialize()[:1000]), mem.SliceBuffer(data.Materialize()[1000:])}
			b.Run(name+"/marshal/"+codecName, func(b *testing.B) {
				for b.Loop() {
					data, err := codec.Marshal(m)
					if err != nil {
						b.Fatal(err)
					}
					data.Free()
				}
			})
			b.Run(name+"/unmarshal/"+codecName, func(b *testing.B) {
				for b.Loop() {
					if err := codec.Unmarshal(frames, m.ProtoReflect().New().Interface()); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
