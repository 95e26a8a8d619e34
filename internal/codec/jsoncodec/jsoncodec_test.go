package jsoncodec

import (
	"bytes"
	"encoding/json"
	"math"
	"math/rand/v2"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

var (
	writableTypes = []proto.Message{
		&taskraftv1.MasterMessage{}, &taskraftv1.RequestTaskResponse{}, &taskraftv1.ReportTasksResponse{}, &taskraftv1.SubmitTaskResponse{},
		&taskraftv1.SubmitTasksResponse{}, &taskraftv1.Task{}, &taskraftv1.WatchTasksResponse{}, &taskraftv1.ListTasksResponse{},
		&taskraftv1.WaitTaskResponse{},
	}
	readableTypes = []proto.Message{
		&taskraftv1.ReportTasksRequest{}, &taskraftv1.RequestTaskRequest{}, &taskraftv1.SubmitTasksRequest{}, &taskraftv1.TaskSpec{},
		&taskraftv1.WatchTasksRequest{}, &taskraftv1.WorkerMessage{},
	}
	snakeCase = protojson.MarshalOptions{UseProtoNames: true}
)

func pick[T any](rng *rand.Rand, from ...T) T { return from[rng.IntN(len(from))] }

// randomMessage returns a message of prototype's type, in which about a third of the fields are
// set.
func randomMessage(rng *rand.Rand, prototype protoreflect.Message, depth int) proto.Message {
	nanos := pick[int32](rng, 0, 1, 1000, 5e8, 1e6, 999_999_999, rng.Int32N(1e9))
	switch prototype.Interface().(type) {
	case *durationpb.Duration:
		return &durationpb.Duration{Seconds: pick[int64](rng, 0, 1000, maxDurationSeconds, rng.Int64N(1e6)), Nanos: nanos}
	case *timestamppb.Timestamp:
		return &timestamppb.Timestamp{Seconds: pick[int64](rng, 0, -62135596800, 253402300799, rng.Int64N(2e9)), Nanos: nanos}
	}
	m := prototype.New()
	for i := range m.Descriptor().Fields().Len() {
		f := m.Descriptor().Fields().Get(i)
		switch {
		case rng.IntN(3) > 0 || (f.Message() != nil && depth == 0):
		case f.IsMap():
			for range rng.IntN(4) {
				m.Mutable(f).Map().Set(randomValue(rng, f.MapKey(), nil, 0).MapKey(), randomValue(rng, f.MapValue(), nil, 0))
			}
		case f.IsList():
			for list := m.Mutable(f).List(); rng.IntN(3) > 0; {
				list.Append(randomValue(rng, f, list.NewElement, depth))
			}
		default:
			m.Set(f, randomValue(rng, f, func() protoreflect.Value { return m.NewField(f) }, depth))
		}
	}
	return m.Interface()
}

func randomValue(rng *rand.Rand, f protoreflect.FieldDescriptor, empty func() protoreflect.Value, depth int) protoreflect.Value {
	text := pick(rng, "", "a", "mail", "{", "[", `"quoted" \`, "\x00\x1f\b\f\n\r\t\x7f", "größe <&> 🙂\u2028")
	switch f.Kind() {
	case protoreflect.MessageKind:
		return protoreflect.ValueOf(randomMessage(rng, empty().Message(), depth-1).ProtoReflect())
	case protoreflect.StringKind:
		return protoreflect.ValueOf(text)
	case protoreflect.BytesKind:
		return protoreflect.ValueOf([]byte(text))
	case protoreflect.BoolKind:
		return protoreflect.ValueOf(rng.IntN(2) == 0)
	case protoreflect.EnumKind:
		n := f.Enum().Values().Len()
		if rng.IntN(10) > 0 { // otherwise an unnamed number, which makes the reader decline the message
			n = rng.IntN(n)
		}
		return protoreflect.ValueOf(protoreflect.EnumNumber(n))
	case protoreflect.Int32Kind:
		return protoreflect.ValueOf(pick[int32](rng, 0, 7, -100, math.MinInt32, math.MaxInt32))
	case protoreflect.Uint32Kind:
		return protoreflect.ValueOf(pick[uint32](rng, 0, 7, math.MaxUint32))
	case protoreflect.DoubleKind:
		return protoreflect.ValueOf(pick(rng, 0, 0.5, 1e-7, 1e21, rng.Float64(), pick(rng, -1, 1, math.NaN(), math.Inf(-1))))
	}
	return protoreflect.ValueOf(pick[uint64](rng, 0, 7, math.MaxUint64))
}

const rounds = 1000

func TestAppendEqualsProtojson(t *testing.T) { testAppend(t, Append, snakeCase) }

func TestAppendWithDefaultsEqualsProtojson(t *testing.T) {
	testAppend(t, AppendWithDefaults, protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true})
}

func testAppend(t *testing.T, appendJSON func([]byte, any) ([]byte, bool), reference protojson.MarshalOptions) {
	rng := rand.New(rand.NewPCG(1, 2))
	for _, prototype := range writableTypes {
		handled := 0
		for range rounds {
			m := randomMessage(rng, prototype.ProtoReflect(), 3)
			got, ok := appendJSON(nil, m)
			if !ok {
				continue
			}
			handled++
			var want bytes.Buffer
			if data, err := reference.Marshal(m); err != nil || json.Compact(&want, data) != nil || !bytes.Equal(got, want.Bytes()) {
				t.Fatalf("got  %s\nwant %s, %v", got, &want, err)
			}
		}
		if handled < rounds/2 {
			t.Errorf("%T: the codec wrote only %d of %d", prototype, handled, rounds)
		}
	}
}

func TestAppendDeclinesInvalidMessages(t *testing.T) {
	for _, m := range []any{
		(*taskraftv1.Task)(nil), &taskraftv1.Queue{}, &taskraftv1.Task{Error: "\xff"},
		&taskraftv1.Task{SubmitTime: &timestamppb.Timestamp{Nanos: -1}},
		&taskraftv1.RequestTaskResponse{Ttl: &durationpb.Duration{Seconds: maxDurationSeconds + 1}},
	} {
		if got, ok := Append([]byte("before"), m); ok || string(got) != "before" {
			t.Errorf("%T: got %s, %v", m, got, ok)
		}
	}
}

// readLikeProtojson reports whether the codec accepts data. It fails the test if protojson decodes
// data differently.
func readLikeProtojson(t *testing.T, data []byte, prototype proto.Message) bool {
	got := prototype.ProtoReflect().New().Interface()
	want := prototype.ProtoReflect().New().Interface()
	scratch := bytes.Clone(data)
	if !Read(scratch, got) {
		return false
	}
	clear(scratch)
	if err := protojson.Unmarshal(data, want); err != nil || !proto.Equal(got, want) {
		t.Fatalf("%T of %q:\ngot  %v\nwant %v, %v", prototype, data, got, want, err)
	}
	return true
}

func TestReadEqualsProtojson(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	for _, prototype := range readableTypes {
		handled := 0
		for range rounds {
			format := protojson.MarshalOptions{UseProtoNames: rng.IntN(2) == 0, Multiline: rng.IntN(2) == 0}
			data, err := format.Marshal(randomMessage(rng, prototype.ProtoReflect(), 2))
			if err != nil {
				t.Fatal(err)
			}
			if readLikeProtojson(t, data, prototype) {
				handled++
			}
			for range 5 {
				damaged := bytes.Clone(data)
				damaged[rng.IntN(len(data))] = pick(rng, []byte("\"\\,:{}[]0-.e \n=u\xff")...)
				readLikeProtojson(t, damaged, prototype)
			}
		}
		if handled < rounds/4 {
			t.Errorf("%T: the codec read only %d of %d", prototype, handled, rounds)
		}
	}
}

func FuzzRead(f *testing.F) {
	for _, seed := range []string{
		`{"kind": "k", "payload": "aGk=", "priority": -3, "timeout": "1.5s", "labels": {"a": "\u00e4"}}`,
		`{"delay": "1s", "delay": "2s"}`, `{"delay": "1s", "run_at": "2030-01-01T00:00:00Z"}`, `{"max_attempts": 1, "maxAttempts": 1}`,
		`{"labels": {"a": "1", "a": "2"}}`, `{"kind": "\ud800"}`, "{\"payload\": \"aG\nk=\"}", `{"payload": "aGk"}`, `{"kind": null}`,
		`{"timeout": "1.s"}`, `{"timeout": ".5s"}`, `{"timeout": "01s"}`, `{"timeout": "315576000001s"}`, `{"timeout": "1.0000000001s"}`,
		`{"priority": - 1}`, `{"priority": -"1"}`, `{"priority": 2147483648}`, `{"priority": -0}`, `{"priority": 1e2}`,
		`{"ids": [18446744073709551616]}`, `{"ids": [01]}`, `{"ids": [1,]}`, `{"ids": ["1", 2],}`, `{"goodbye": truefalse}`, `{} {}`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, prototype := range readableTypes {
			readLikeProtojson(t, data, prototype)
		}
	})
}

// BenchmarkLifecycle measures all the JSON of one task that is submitted, assigned, completed and
// awaited.
func BenchmarkLifecycle(b *testing.B) {
	now, minutes := timestamppb.Now(), durationpb.New(300e9)
	spec := &taskraftv1.TaskSpec{Queue: "default", Kind: "send", ContentType: "application/json"}
	out := []proto.Message{
		&taskraftv1.MasterMessage{
			Assignments: []*taskraftv1.Assignment{{
				Task: 1042, Fence: 2077, Queue: "default", Kind: "send", Payload: []byte(`{"to":"ann@example.org"}`),
				ContentType: "application/json", Attempt: 1, Timeout: minutes, SubmitTime: now,
			}},
			Outcomes: []*taskraftv1.OutcomeReply{{Task: 1041, Fence: 2076, Outcome: taskraftv1.Outcome_ACCEPTED}},
		},
		&taskraftv1.Task{Id: 1042, State: taskraftv1.TaskState_SUCCEEDED, Spec: spec, SubmitTime: now, EligibleTime: now, FinishTime: now, Attempts: 1},
	}
	in := map[proto.Message][]byte{
		new(taskraftv1.TaskSpec):      []byte(`{"queue":"default","kind":"send","payload":"eyJ0byI6ImFubkBleGFtcGxlLm9yZyJ9","content_type":"application/json"}`),
		new(taskraftv1.WorkerMessage): []byte(`{"completions":[{"task":"1042","fence":"2077","result":"bnVsbA==","content_type":"application/json"}]}`),
	}
	b.Run("codec", func(b *testing.B) {
		var buf []byte
		for b.Loop() {
			for _, m := range out {
				buf, _ = Append(buf[:0], m)
			}
			for m, data := range in {
				Read(data, m)
			}
		}
	})
	b.Run("protojson", func(b *testing.B) {
		for b.Loop() {
			for _, m := range out {
				_, _ = snakeCase.Marshal(m)
			}
			for m, data := range in {
				_ = protojson.Unmarshal(data, m)
			}
		}
	})
}
