package grpccodec

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// hotMessages returns the messages that make up most of the traffic under load, each with n tasks.
func hotMessages(n int) []proto.Message {
	replies := new(taskraftv1.MasterMessage)
	reports := new(taskraftv1.WorkerMessage)
	for i := range n {
		replies.Outcomes = append(replies.Outcomes, &taskraftv1.OutcomeReply{Task: uint64(i), Fence: 1, Outcome: taskraftv1.Outcome_ACCEPTED})
		reports.Completions = append(reports.Completions, &taskraftv1.Completion{Task: uint64(i), Fence: 1, Result: []byte("ok")})
	}
	batch := &taskraftv1.SubmitBatchRequest{Tasks: submitMessage(n).(*taskraftv1.SubmitTasksRequest).Tasks}
	return []proto.Message{submitMessage(n), assignMessage(n), replies, reports, batch}
}

func TestHotMessagesUseFastPath(t *testing.T) {
	keyed := submitMessage(minFastPathTasks).(*taskraftv1.SubmitTasksRequest)
	for _, task := range keyed.Tasks {
		task.ConcurrencyKey, task.UniqueKey = "customer-7", "order-12"
		task.Labels = map[string]string{"tenant": "7", "order": "12", "urgent": ""}
		task.Traceparent = "00-1"
	}
	for _, m := range append(hotMessages(minFastPathTasks), keyed) {
		b, ok := writeFast(m, fastSizeBound(m))
		if !ok {
			t.Errorf("%T is not written quickly", m)
			continue
		}
		if back := m.ProtoReflect().New().Interface(); !readFast(*b, back) {
			t.Errorf("%T is not read quickly", m)
		}
	}
}

// Decoding repeatedly into one message leaves nothing of the previous content, and does not
// overwrite payloads that are still in use.
func TestReadReusesMessage(t *testing.T) {
	for kind := range hotMessages(1) {
		into := hotMessages(1)[kind].ProtoReflect().New().Interface()
		var payload []byte
		for _, n := range []int{30, 2, 30, 31, 0, 5} {
			want := hotMessages(n)[kind]
			b, err := proto.Marshal(want)
			if err != nil {
				t.Fatal(err)
			}
			if !readFast(b, into) || !proto.Equal(into, want) {
				t.Errorf("%d tasks: read %v, want %v", n, into, want)
			}
			clear(b)
			if m, ok := into.(*taskraftv1.MasterMessage); ok && payload == nil && len(m.Assignments) > 0 {
				payload = m.Assignments[1].Payload
			}
		}
		if len(payload) > 0 && payload[0] != 1 {
			t.Errorf("a payload of the first message was written over: %x", payload)
		}
	}
}

// A later request reuses the tasks of a released one, without their old field values.
func TestReleasedTasksAreClearedOnReuse(t *testing.T) {
	for _, n := range []int{500, 3, 700} {
		want := submitMessage(n)
		b, err := proto.Marshal(want)
		if err != nil {
			t.Fatal(err)
		}
		got := new(taskraftv1.SubmitTasksRequest)
		if !readFast(b, got) || !proto.Equal(got, want) {
			t.Errorf("%d tasks: read %v, want %v", n, got, want)
		}
		for _, task := range got.Tasks {
			task.Kind, task.RequestId = "left", "behind"
		}
		ReleaseRequest(got)
	}
}

func TestFits(t *testing.T) {
	large := submitMessage(3).(*taskraftv1.SubmitTasksRequest)
	large.Tasks[1].Labels = map[string]string{"a": string(make([]byte, 1000))}
	for _, m := range []*taskraftv1.SubmitTasksRequest{submitMessage(0).(*taskraftv1.SubmitTasksRequest), submitMessage(500).(*taskraftv1.SubmitTasksRequest), large, {Tasks: []*taskraftv1.TaskSpec{nil}}} {
		if n := proto.Size(m); !Fits(m, n) || Fits(m, n-1) {
			t.Errorf("%d tasks of %d bytes: fit into %d is %t, into one less %t", len(m.Tasks), n, n, Fits(m, n), Fits(m, n-1))
		}
	}
}

// fullyPopulatedMessages returns each message type that the fast path knows, with all fields set.
// Each maps to a function that wraps such a message in a top-level message that is large enough for
// the fast path.
func fullyPopulatedMessages() map[proto.Message]func(proto.Message) proto.Message {
	spec := &taskraftv1.TaskSpec{Queue: "mail"}
	minute := durationpb.New(90e9)
	now := &timestamppb.Timestamp{Seconds: 1_800_000_000, Nanos: 7}
	return map[proto.Message]func(proto.Message) proto.Message{
		&taskraftv1.TaskSpec{
			PayloadBlob: "a-1", Attachments: []string{"b-2", ""}, SubmittedBy: 9,
			Queue: "mail", Kind: "send", Payload: []byte("hello"), ContentType: "text/plain", Priority: new(int32(-5)),
			Start: &taskraftv1.TaskSpec_Delay{Delay: minute}, Timeout: minute, MaxAttempts: new(int32(3)), Backoff: &taskraftv1.Backoff{},
			ExpiresIn: minute, RequestId: "r", Retain: &durationpb.Duration{}, Require: map[string]string{"a": "b"}, ConcurrencyKey: "c",
			UniqueKey: "u", UniqueUntil: 2, Labels: map[string]string{"c": "d", "b": "", "": "e", "ä": "f"}, After: []uint64{1}, AfterItems: []uint32{0}, AfterPolicy: 1,
			OnSuccess: []*taskraftv1.TaskSpec{spec}, OnDead: []*taskraftv1.TaskSpec{spec}, FollowUp: []*taskraftv1.TaskSpec{spec}, Broadcast: &taskraftv1.BroadcastSpec{}, Cmd: "true",
			Traceparent: "00-1", Tracestate: "v=1", OnExisting: 2, AtLatest: minute, Deadline: minute, CompleteOutput: true, Needs: map[string]uint64{"gpu": 1},
		}: func(m proto.Message) proto.Message {
			r := new(taskraftv1.SubmitTasksRequest)
			for range minFastPathTasks {
				r.Tasks = append(r.Tasks, m.(*taskraftv1.TaskSpec))
			}
			return r
		},
		&taskraftv1.Call{ClientId: []byte("0123456789abcdef"), Seq: 7, AckedBelow: 5, Repeat: true, Nonce: 9}: func(m proto.Message) proto.Message {
			r := submitMessage(minFastPathTasks).(*taskraftv1.SubmitTasksRequest)
			r.Call = m.(*taskraftv1.Call)
			return r
		},
		&taskraftv1.Assignment{
			PayloadBlob: "a-1",
			Task:        1, Fence: 2, Queue: "mail", Kind: "send", Payload: []byte("hello"), ContentType: "text/plain", Attempt: 3, Timeout: minute,
			SubmitTime: now, SelfFence: true, Schedule: "nightly", FireTime: now, Gpus: []uint32{0, 3}, Broadcast: 4, RequestId: "order-17", Traceparent: "00-1", Tracestate: "v=1", Steps: []*taskraftv1.Step{{Kind: taskraftv1.StepKind_STEP_RUN, Name: "pay", Result: []byte("42")}},
			Waits: []*taskraftv1.StepWait{{Name: "approve"}}, Round: 1, CompleteOutput: true, Revision: 2,
			Failures: 1, MaxAttempts: 3, Labels: map[string]string{"tenant": "a"}, Resumes: 1, Keep: &durationpb.Duration{Seconds: 1}, NoKeep: true, TimeoutIsFinal: true, SecondRun: true,
			Published: []*taskraftv1.Published{{Name: "status", Count: 1}}, Retried: true, StopGrace: minute, TimeoutIsDefault: true, RunsAlone: true, CutOff: true, IsChild: true,
		}: func(m proto.Message) proto.Message {
			r := new(taskraftv1.MasterMessage)
			for range minFastPathTasks {
				r.Assignments = append(r.Assignments, m.(*taskraftv1.Assignment))
			}
			return r
		},
		&taskraftv1.OutcomeReply{Task: 1, Fence: 2, Outcome: taskraftv1.Outcome_CONFLICT}: func(m proto.Message) proto.Message {
			r := new(taskraftv1.MasterMessage)
			for range minFastPathTasks {
				r.Outcomes = append(r.Outcomes, m.(*taskraftv1.OutcomeReply))
			}
			return r
		},
		&taskraftv1.MasterMessage{
			Attached: &taskraftv1.Attached{}, Assignments: assignMessage(minFastPathTasks).(*taskraftv1.MasterMessage).Assignments,
			Outcomes: []*taskraftv1.OutcomeReply{{Task: 1}}, Aborts: []*taskraftv1.Abort{{Task: 1}}, Heartbeat: &taskraftv1.HeartbeatAck{},
			Moved: &taskraftv1.LeaderInfo{}, NoMoreTasks: true,
		}: func(m proto.Message) proto.Message { return merged(m, assignMessage(minFastPathTasks)) },
		&taskraftv1.Completion{Task: 1, Fence: 2, Result: []byte("ok"), ResultBlob: "a-1", Attachments: []string{"b-2", ""}, ContentType: "text/plain", FollowUp: []*taskraftv1.TaskSpec{spec}, Signals: []*taskraftv1.ReceivedSignals{{Name: "a"}}}: func(m proto.Message) proto.Message {
			r := new(taskraftv1.WorkerMessage)
			for range minFastPathTasks {
				r.Completions = append(r.Completions, m.(*taskraftv1.Completion))
			}
			return r
		},
		&taskraftv1.WorkerMessage{
			Attach: &taskraftv1.Attach{}, Completions: []*taskraftv1.Completion{{}, {}, {}, {}}, Failures: []*taskraftv1.Failure{{}}, Releases: []*taskraftv1.Handback{{}},
			Heartbeat: &taskraftv1.StreamHeartbeat{}, Draining: true, Goodbye: true, Progress: []*taskraftv1.Progress{{}}, Output: []*taskraftv1.OutputChunk{{}}, Stuck: &taskraftv1.StuckSlots{Fences: []uint64{7}}, Withheld: proto.Uint32(2),
			Running: &taskraftv1.RunningSteps{},
		}: func(m proto.Message) proto.Message { return merged(m, hotMessages(minFastPathTasks)[3]) },
	}
}

// merged returns a message with the fields of both.
func merged(m, other proto.Message) proto.Message {
	m = proto.Clone(m)
	proto.Merge(m, other)
	return m
}

// The test encodes each field alone, and each full message without that field. This finds a field
// that the fast path drops, whichever other fields are set.
func TestEachField(t *testing.T) {
	for m, wrap := range fullyPopulatedMessages() {
		fields := m.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			f := fields.Get(i)
			if !m.ProtoReflect().Has(f) {
				if f.ContainingOneof() == nil || f.HasOptionalKeyword() {
					t.Errorf("%s is not set", f.FullName())
				}
				continue
			}
			alone := m.ProtoReflect().New()
			alone.Set(f, m.ProtoReflect().Get(f))
			without := proto.Clone(m)
			without.ProtoReflect().Clear(f)
			for _, m := range []proto.Message{alone.Interface(), without, m} {
				checkMatchesProtobuf(t, f.FullName(), wrap(m))
			}
		}
	}
}

// checkMatchesProtobuf checks that the fast path encodes and decodes m as protobuf does.
func checkMatchesProtobuf(t *testing.T, what protoreflect.FullName, m proto.Message) {
	t.Helper()
	want, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	if n := fastSizeBound(m); n > 0 {
		if got, ok := writeFast(m, n); ok && !bytes.Equal(*got, want) {
			t.Errorf("%s: wrote %v as\n%x, protobuf as\n%x", what, m, *got, want)
		}
	}
	if back := m.ProtoReflect().New().Interface(); readFast(want, back) && !proto.Equal(m, back) {
		t.Errorf("%s: read %v, want %v", what, back, m)
	}
}

// FuzzRead checks that readFast and writeFast agree with protobuf on any input that they accept.
func FuzzRead(f *testing.F) {
	add := func(m proto.Message) {
		b, err := proto.Marshal(m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	for _, m := range hotMessages(minFastPathTasks) {
		add(m)
	}
	for m, wrap := range fullyPopulatedMessages() {
		add(wrap(m))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, m := range []proto.Message{new(taskraftv1.MasterMessage), new(taskraftv1.WorkerMessage), new(taskraftv1.SubmitTasksRequest), new(taskraftv1.SubmitBatchRequest)} {
			want := m.ProtoReflect().New().Interface()
			err := proto.Unmarshal(b, want)
			if readFast(bytes.Clone(b), m) && (err != nil || !proto.Equal(m, want)) {
				t.Fatalf("read %v, protobuf %v, %v", m, want, err)
			}
			if err == nil {
				checkMatchesProtobuf(t, "fuzzed", want)
			}
		}
	})
}
