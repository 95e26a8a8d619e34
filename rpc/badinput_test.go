package rpc_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

type spec = taskraftv1.TaskSpec

// badSpecs lists invalid task specs. Each is rejected with an INVALID_ARGUMENT status that names
// the field.
var badSpecs = []struct {
	name, field string
	spec        *spec
}{
	{"long queue", "queue", &spec{Queue: strings.Repeat("a", 256)}},
	{"path", "queue", &spec{Queue: "../etc"}},
	{"control", "queue", &spec{Queue: "a\x07b"}},
	{"right-to-left override", "queue", &spec{Queue: "a\u202eb"}},
	{"homoglyph", "queue", &spec{Queue: "mаil"}},
	{"leading dot", "queue", &spec{Queue: ".mail"}},
	{"payload over the limit", "payload", &spec{Payload: make([]byte, 1<<20+1)}},
	{"negative timeout", "timeout", &spec{Timeout: durationpb.New(-time.Second)}},
	{"zero timeout", "timeout", &spec{Timeout: durationpb.New(0)}},
	{"300 years", "timeout", &spec{Timeout: &durationpb.Duration{Seconds: 300 * 365 * 86400}}},
	{"sign mismatch", "timeout", &spec{Timeout: &durationpb.Duration{Seconds: 1, Nanos: -1}}},
	{"seconds overflow", "expires_in", &spec{ExpiresIn: &durationpb.Duration{Seconds: math.MaxInt64}}},
	{"a delay of 101 years", "delay", &spec{Start: &taskraftv1.TaskSpec_Delay{Delay: days(101 * 365)}}},
	{"invalid nanos", "run_at", &spec{Start: &taskraftv1.TaskSpec_RunAt{RunAt: &timestamppb.Timestamp{Nanos: 2e9}}}},
	{"year 9999", "run_at", &spec{Start: &taskraftv1.TaskSpec_RunAt{RunAt: timestamppb.New(time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC))}}},
	{"priority -101", "priority", &spec{Priority: proto.Int32(-101)}},
	{"priority 256", "priority", &spec{Priority: proto.Int32(256)}},
	{"priority max", "priority", &spec{Priority: proto.Int32(math.MaxInt32)}},
	{"no attempts", "max_attempts", &spec{MaxAttempts: proto.Int32(0)}},
	{"negative attempts", "max_attempts", &spec{MaxAttempts: proto.Int32(-1)}},
	{"too many attempts", "max_attempts", &spec{MaxAttempts: proto.Int32(1e9)}},
	{"zero base", "backoff.base", &spec{Backoff: &taskraftv1.Backoff{Base: durationpb.New(0)}}},
	{"17 required labels", "require", &spec{Require: manyLabels(17)}},
	{"empty required key", "require", &spec{Require: map[string]string{"": "v"}}},
	{"long required value", "require[zone]", &spec{Require: map[string]string{"zone": strings.Repeat("v", 257)}}},
	{"NUL in a required value", "require[zone]", &spec{Require: map[string]string{"zone": "\x00"}}},
	{"needs of 9 names", "needs", &spec{Needs: map[string]uint64{"a": 1, "b": 1, "c": 1, "d": 1, "e": 1, "f": 1, "g": 1, "h": 1, "i": 1}}},
	{"needs without a name", "needs", &spec{Needs: map[string]uint64{"": 1}}},
	{"control character in needs", "needs", &spec{Needs: map[string]uint64{"a\nb": 1}}},
	{"needs of a broadcast", "broadcast", &spec{Needs: map[string]uint64{"gpu": 1}, Broadcast: &taskraftv1.BroadcastSpec{}}},
	{"long unique key", "unique_key", &spec{UniqueKey: strings.Repeat("k", 129)}},
	{"unknown unique_until", "unique_until", &spec{UniqueKey: "k", UniqueUntil: 99}},
	{"unique_until without a key", "unique_until", &spec{UniqueUntil: taskraftv1.UniqueUntil_UNIQUE_UNTIL_START}},
	{"unknown on_existing", "on_existing", &spec{UniqueKey: "k", OnExisting: 99}},
	{"on_existing without a key", "on_existing", &spec{OnExisting: taskraftv1.OnExisting_ON_EXISTING_REPLACE}},
	{"replace with parents", "on_existing", &spec{UniqueKey: "k", OnExisting: taskraftv1.OnExisting_ON_EXISTING_REPLACE, After: []uint64{1}}},
	{"replace by a broadcast", "on_existing", &spec{UniqueKey: "k", OnExisting: taskraftv1.OnExisting_ON_EXISTING_REPLACE, Broadcast: &taskraftv1.BroadcastSpec{}}},
	{"at_latest without replace", "at_latest", &spec{UniqueKey: "k", AtLatest: durationpb.New(time.Second)}},
	{"zero at_latest", "at_latest", &spec{UniqueKey: "k", OnExisting: taskraftv1.OnExisting_ON_EXISTING_REPLACE, AtLatest: durationpb.New(0)}},
	{"at_latest before the delay", "at_latest", &spec{
		UniqueKey: "k", OnExisting: taskraftv1.OnExisting_ON_EXISTING_REPLACE, AtLatest: durationpb.New(time.Second),
		Start: &taskraftv1.TaskSpec_Delay{Delay: durationpb.New(time.Minute)},
	}},
	{"long concurrency key", "concurrency_key", &spec{ConcurrencyKey: strings.Repeat("k", 129)}},
	{"control character in a key", "concurrency_key", &spec{ConcurrencyKey: "a\nb"}},
	{"max below base", "backoff.max", &spec{Backoff: &taskraftv1.Backoff{Base: durationpb.New(time.Minute), Max: durationpb.New(time.Second)}}},
}

func manyLabels(n int) map[string]string {
	labels := map[string]string{}
	for i := range n {
		labels[strings.Repeat("k", i+1)] = "v"
	}
	return labels
}

func TestBadSpecs(t *testing.T) {
	m := startMaster(t)
	for _, c := range badSpecs {
		t.Run(c.name, func(t *testing.T) {
			_, err := m.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Task: c.spec})
			wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, c.field)
		})
	}
	good := make([]*spec, 20)
	for i := range good {
		good[i] = &spec{}
	}
	good[17] = &spec{Start: &taskraftv1.TaskSpec_RunAt{RunAt: &timestamppb.Timestamp{Nanos: -1}}}
	t.Run("empty, oversized and partly invalid lists", func(t *testing.T) {
		_, err := m.SubmitTasks(t.Context(), &taskraftv1.SubmitTasksRequest{})
		wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "tasks")
		_, err = m.SubmitTasks(t.Context(), &taskraftv1.SubmitTasksRequest{Tasks: make([]*spec, 10_001)})
		wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "tasks")
		_, err = m.SubmitTasks(t.Context(), &taskraftv1.SubmitTasksRequest{Tasks: good})
		wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "tasks[17].run_at")
	})
	t.Run("message over 4 MiB", func(t *testing.T) {
		_, err := m.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Task: &spec{Payload: make([]byte, 4<<20+1)}})
		if status.Code(err) != codes.ResourceExhausted {
			t.Errorf("got %v", err)
		}
	})
	t.Run("no task", func(t *testing.T) {
		_, err := m.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{})
		wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "task")
	})
	list, err := m.ListTasks(t.Context(), &taskraftv1.ListTasksRequest{})
	if err != nil || len(list.GetTasks()) != 0 {
		t.Errorf("after refusals the table holds %d tasks (%v)", len(list.GetTasks()), err)
	}
}

func TestPastStartTimeMeansNow(t *testing.T) {
	m := startMaster(t)
	var held []uint64
	for i, year := range []int{1, 1500, 1970, 2001} { // nanoseconds cannot express the first two
		id := submit(t, m, &spec{Start: &taskraftv1.TaskSpec_RunAt{RunAt: timestamppb.New(time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC))}})
		a := pullTask(t, m, "w1", uint64(i+1), "default", held...)
		if a.GetTask() != id {
			t.Errorf("year %d: got task %d, want %d", year, a.GetTask(), id)
		}
		held = append(held, a.GetFence())
	}
}

func TestRequestIDs(t *testing.T) {
	m := startMaster(t)
	t.Run("reused request id", func(t *testing.T) {
		first := submit(t, m, &spec{RequestId: "r1", Payload: []byte("a")})
		same, err := m.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Task: &spec{RequestId: "r1", Payload: []byte("a")}})
		if err != nil || same.GetId() != first || !same.GetExisting() {
			t.Errorf("same content: %v %v, want existing task %d", same, err, first)
		}
		_, err = m.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Task: &spec{RequestId: "r1", Payload: []byte("b")}})
		wantStatus(t, err, codes.AlreadyExists, reason.RequestIDConflict, "")
	})
	t.Run("call", func(t *testing.T) {
		call := &taskraftv1.Call{ClientId: bytes.Repeat([]byte{7}, 16), Seq: 1, AckedBelow: 1}
		req := &taskraftv1.SubmitTaskRequest{Task: &spec{}, Call: call}
		first, err := m.SubmitTask(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		call.Repeat = true
		second, err := m.SubmitTask(t.Context(), req)
		if err != nil || second.GetId() != first.GetId() {
			t.Errorf("repeat gave %v %v, want id %d", second, err, first.GetId())
		}
	})
}

func TestConcurrentSubmitsWithOneRequestIDCreateOneTask(t *testing.T) {
	m := startMaster(t)
	responses := make([]*taskraftv1.SubmitTaskResponse, 1000)
	var wg sync.WaitGroup
	for i := range responses {
		wg.Go(func() {
			resp, err := m.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Task: &spec{RequestId: "r"}})
			if err != nil {
				t.Error(err)
			}
			responses[i] = resp
		})
	}
	wg.Wait()
	created := 0
	for _, resp := range responses {
		if resp.GetId() != responses[0].GetId() {
			t.Fatalf("got tasks %d and %d, want one task", responses[0].GetId(), resp.GetId())
		}
		if !resp.GetExisting() {
			created++
		}
	}
	if created != 1 {
		t.Errorf("%d responses report a new task, want 1", created)
	}
}

// A submit creates a deleted queue again, without its earlier settings.
func TestSubmitToDeletedQueueRecreatesIt(t *testing.T) {
	m := startMaster(t)
	settings := &taskraftv1.QueueSettings{MaxTasks: proto.Uint64(1)}
	if _, err := m.UpdateQueue(t.Context(), &taskraftv1.UpdateQueueRequest{Name: "q", Settings: settings}); err != nil {
		t.Fatal(err)
	}
	if _, err := deleteQueue(t, m, "q", false); err != nil {
		t.Fatal(err)
	}
	first := submit(t, m, &spec{Queue: "q"})
	submit(t, m, &spec{Queue: "q"}) // the deleted limit would reject this task
	if got := pullTask(t, m, "w1", 1, "q").GetTask(); got != first {
		t.Errorf("got task %d, want %d", got, first)
	}
}

// A batch that does not fit is rejected as a whole, with a retry delay.
func TestQueueFull(t *testing.T) {
	m := startMaster(t)
	_, err := m.UpdateQueue(t.Context(), &taskraftv1.UpdateQueueRequest{Name: "q", Settings: &taskraftv1.QueueSettings{MaxTasks: proto.Uint64(2)}})
	if err != nil {
		t.Fatal(err)
	}
	submit(t, m, &spec{Queue: "q"})
	_, err = m.SubmitTasks(t.Context(), &taskraftv1.SubmitTasksRequest{Tasks: []*spec{{Queue: "q"}, {Queue: "q"}}})
	wantStatus(t, err, codes.ResourceExhausted, reason.QueueFull, "")
	delay, item := false, ""
	for _, d := range status.Convert(err).Details() {
		switch d := d.(type) {
		case *errdetails.RetryInfo:
			delay = d.GetRetryDelay().AsDuration() > 0
		case *errdetails.ErrorInfo:
			item = d.GetMetadata()["queue"] + " " + d.GetMetadata()["item"]
		}
	}
	if !delay || item != "q 1" {
		t.Errorf("the refusal names %q and a delay: %v", item, delay)
	}
	q, err := m.GetQueue(t.Context(), &taskraftv1.GetQueueRequest{Name: "q"})
	if err != nil || q.GetQueue().GetReady() != 1 || q.GetQueue().GetSubmittedTotal() != 1 {
		t.Errorf("after the refusal: %v, %v", q, err)
	}
}

// UpdateQueue changes the settings that the mask names, and leaves the others.
func TestUpdateQueue(t *testing.T) {
	m := startMaster(t)
	update := func(s *taskraftv1.QueueSettings, paths ...string) (*taskraftv1.QueueSettings, error) {
		req := &taskraftv1.UpdateQueueRequest{Name: "q", Settings: s}
		if paths != nil {
			req.UpdateMask = &fieldmaskpb.FieldMask{Paths: paths}
		}
		resp, err := m.UpdateQueue(t.Context(), req)
		return resp.GetQueue().GetSettings(), err
	}
	rate := &taskraftv1.RateLimit{Tokens: 5, Period: durationpb.New(time.Second), Burst: 7}
	backoff := &taskraftv1.Backoff{Base: durationpb.New(time.Second), Max: durationpb.New(time.Minute)}
	for i, c := range []struct {
		set   *taskraftv1.QueueSettings
		paths []string
		want  *taskraftv1.QueueSettings
	}{
		{&taskraftv1.QueueSettings{MaxRunning: proto.Uint32(3), Rate: rate, Backoff: backoff}, nil, &taskraftv1.QueueSettings{MaxRunning: proto.Uint32(3), Rate: rate, Backoff: backoff}},
		{&taskraftv1.QueueSettings{MaxRunning: proto.Uint32(4), Priority: proto.Int32(9)}, []string{"max_running", "backoff"}, &taskraftv1.QueueSettings{MaxRunning: proto.Uint32(4), Rate: rate}},
		{nil, []string{"rate", "max_running"}, &taskraftv1.QueueSettings{}},
	} {
		got, err := update(c.set, c.paths...)
		if err != nil || !proto.Equal(got, c.want) {
			t.Errorf("update %d: %v, %v, want %v", i, got, err, c.want)
		}
	}
	for field, s := range map[string]*taskraftv1.QueueSettings{
		"settings":                     nil,
		"settings.max_running":         {MaxRunning: proto.Uint32(0)},
		"settings.max_running_per_key": {MaxRunningPerKey: proto.Uint32(2e6)},
		"settings.rate.tokens":         {Rate: &taskraftv1.RateLimit{Period: durationpb.New(time.Second)}},
		"settings.rate.period":         {Rate: &taskraftv1.RateLimit{Tokens: 1}},
		"settings.rate":                {Rate: &taskraftv1.RateLimit{Tokens: 1e6, Period: durationpb.New(time.Millisecond)}},
		"settings.ageing":              {Ageing: durationpb.New(-1)},
		"settings.weights":             {Weights: map[string]uint32{"tenant-7": 1001}},
		"settings.rate_per_key.tokens": {RatePerKey: &taskraftv1.RateLimit{Period: durationpb.New(time.Second)}},
	} {
		_, err := update(s)
		wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, field)
	}
	_, err := update(nil, "colour")
	wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "update_mask")
}

func TestBadCalls(t *testing.T) {
	m := startMaster(t)
	queues := []*taskraftv1.QueueWeight{{Queue: "default"}}
	submit(t, m, &spec{})
	cases := []struct {
		name   string
		call   func(ctx context.Context) error
		code   codes.Code
		reason string
		field  string
	}{
		{"unknown enum", func(ctx context.Context) error {
			_, err := m.GetTask(ctx, &taskraftv1.GetTaskRequest{Id: 1, Consistency: 99})
			return err
		}, codes.InvalidArgument, reason.InvalidField, "consistency"},
		{"unknown id", func(ctx context.Context) error {
			_, err := m.GetTask(ctx, &taskraftv1.GetTaskRequest{Id: 999})
			return err
		}, codes.NotFound, reason.TaskNotFound, ""},
		{"no id", func(ctx context.Context) error {
			_, err := m.CancelTask(ctx, &taskraftv1.CancelTaskRequest{})
			return err
		}, codes.InvalidArgument, reason.InvalidField, "id"},
		{"cancel unknown id", func(ctx context.Context) error {
			_, err := m.CancelTask(ctx, &taskraftv1.CancelTaskRequest{Id: 999})
			return err
		}, codes.NotFound, reason.TaskNotFound, ""},
		{"result over the limit", func(ctx context.Context) error {
			_, err := m.CompleteTask(ctx, &taskraftv1.CompleteTaskRequest{WorkerId: "w", BootId: "b", Completion: &taskraftv1.Completion{Task: 1, Fence: 1, Result: make([]byte, 1<<20+1)}})
			return err
		}, codes.ResourceExhausted, reason.InvalidField, ""},
		{"follow task 0", func(ctx context.Context) error {
			stream, err := m.FollowTask(ctx, &taskraftv1.FollowTaskRequest{})
			if err == nil {
				_, err = stream.Recv()
			}
			return err
		}, codes.InvalidArgument, reason.InvalidField, "id"},
		{"follow a task that never was", func(ctx context.Context) error {
			stream, err := m.FollowTask(ctx, &taskraftv1.FollowTaskRequest{Id: 1 << 60})
			if err == nil {
				_, err = stream.Recv()
			}
			return err
		}, codes.NotFound, reason.TaskNotFound, ""},
		{"transfer to nobody", func(ctx context.Context) error {
			_, err := m.TransferLeadership(ctx, &taskraftv1.TransferLeadershipRequest{To: "n9"})
			return err
		}, codes.NotFound, reason.MemberNotFound, ""},
		{"transfer without another voter", func(ctx context.Context) error {
			_, err := m.TransferLeadership(ctx, &taskraftv1.TransferLeadershipRequest{})
			return err
		}, codes.FailedPrecondition, reason.NoSuccessor, ""},
		{"finalize with no level", func(ctx context.Context) error {
			_, err := m.Finalize(ctx, &taskraftv1.FinalizeRequest{})
			return err
		}, codes.InvalidArgument, reason.InvalidField, "level"},
		{"finalize to a level beyond 16 bits", func(ctx context.Context) error {
			_, err := m.Finalize(ctx, &taskraftv1.FinalizeRequest{Level: 1 << 16})
			return err
		}, codes.InvalidArgument, reason.InvalidField, "level"},
		{"finalize to an unknown level", func(ctx context.Context) error {
			_, err := m.Finalize(ctx, &taskraftv1.FinalizeRequest{Level: 99, ValidateOnly: true})
			return err
		}, codes.FailedPrecondition, reason.LevelRefused, ""},
		{"max 0", func(ctx context.Context) error {
			_, err := m.RequestTask(ctx, &taskraftv1.RequestTaskRequest{WorkerId: "w", BootId: "b", Queues: queues, PollSeq: 1})
			return err
		}, codes.InvalidArgument, reason.InvalidField, "max"},
		{"no queues", func(ctx context.Context) error {
			_, err := m.RequestTask(ctx, &taskraftv1.RequestTaskRequest{WorkerId: "w", BootId: "b", Max: 1, PollSeq: 1})
			return err
		}, codes.InvalidArgument, reason.InvalidField, "queues"},
		{"too many labels", func(ctx context.Context) error {
			_, err := m.RequestTask(ctx, &taskraftv1.RequestTaskRequest{WorkerId: "w", BootId: "b", Queues: queues, Max: 1, PollSeq: 1, Labels: manyLabels(65)})
			return err
		}, codes.InvalidArgument, reason.InvalidField, "labels"},
		{"long value", func(ctx context.Context) error {
			_, err := m.RequestTask(ctx, &taskraftv1.RequestTaskRequest{WorkerId: "w", BootId: "b", Queues: queues, Max: 1, PollSeq: 1, Labels: map[string]string{"zone": strings.Repeat("v", 64<<10)}})
			return err
		}, codes.InvalidArgument, reason.InvalidField, "labels[zone]"},
		{"negative page", func(ctx context.Context) error {
			_, err := m.ListTasks(ctx, &taskraftv1.ListTasksRequest{PageSize: -1})
			return err
		}, codes.InvalidArgument, reason.InvalidField, "page_size"},
		{"foreign token", func(ctx context.Context) error {
			_, err := m.ListTasks(ctx, &taskraftv1.ListTasksRequest{PageToken: "AAAA"})
			return err
		}, codes.InvalidArgument, reason.InvalidField, "page_token"},
		{"filter of brackets", func(ctx context.Context) error {
			_, err := m.ListTasks(ctx, &taskraftv1.ListTasksRequest{Filter: strings.Repeat("(", 10_000)})
			return err
		}, codes.InvalidArgument, reason.InvalidField, "filter"},
		{"filter with an unknown state", func(ctx context.Context) error {
			_, err := m.ListTasks(ctx, &taskraftv1.ListTasksRequest{Filter: "state=SLEEPING"})
			return err
		}, codes.InvalidArgument, reason.InvalidField, "filter"},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			wantStatus(t, c.call(t.Context()), c.code, c.reason, c.field)
		})
	}
	t.Run("excessive max and wait, and unknown queue", func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		resp, err := m.RequestTask(ctx, &taskraftv1.RequestTaskRequest{WorkerId: "w", BootId: "b", Queues: queues, Slots: 1, Max: 1e6, PollSeq: 1, Wait: durationpb.New(time.Hour)})
		if err != nil || len(resp.GetAssignments()) != 1 {
			t.Errorf("got %v %v, want one task", resp, err)
		}
		resp, err = m.RequestTask(ctx, &taskraftv1.RequestTaskRequest{WorkerId: "w2", BootId: "b", Queues: []*taskraftv1.QueueWeight{{Queue: "nothing-here"}}, Max: 1, PollSeq: 1})
		if err != nil || len(resp.GetAssignments()) != 0 {
			t.Errorf("unknown queue: %v %v, want an empty reply", resp, err)
		}
	})
}

func TestReportsWithWrongFences(t *testing.T) {
	m := startMaster(t)
	id := submit(t, m, &spec{})
	other := submit(t, m, &spec{})
	a := pullTask(t, m, "w1", 1, "default")
	b := pullTask(t, m, "w2", 1, "default")
	if a.GetTask() != id || b.GetTask() != other {
		t.Fatalf("assigned %d and %d", a.GetTask(), b.GetTask())
	}
	t.Run("fence of no attempt of the worker", func(t *testing.T) {
		for name, fence := range map[string]uint64{"zero": 0, "newer than issued": math.MaxUint64, "another task's": b.GetFence()} {
			if o := complete(t, m, "w1", id, fence, "x"); o != taskraftv1.Outcome_UNKNOWN_TASK {
				t.Errorf("%s: %v, want UNKNOWN_TASK", name, o)
			}
		}
		if o := complete(t, m, "w2", id, a.GetFence(), "x"); o != taskraftv1.Outcome_UNKNOWN_TASK {
			t.Errorf("another worker's fence: %v, want UNKNOWN_TASK", o)
		}
	})
	t.Run("repeated and late completions", func(t *testing.T) {
		for i, want := range []struct {
			result  string
			outcome taskraftv1.Outcome
		}{{"r", taskraftv1.Outcome_ACCEPTED}, {"r", taskraftv1.Outcome_DUPLICATE}, {"other", taskraftv1.Outcome_CONFLICT}} {
			if o := complete(t, m, "w1", id, a.GetFence(), want.result); o != want.outcome {
				t.Errorf("complete %d: %v, want %v", i, o, want.outcome)
			}
		}
		if _, err := m.CancelTask(t.Context(), &taskraftv1.CancelTaskRequest{Id: other}); err != nil {
			t.Fatal(err)
		}
		if o := complete(t, m, "w2", other, b.GetFence(), "late"); o != taskraftv1.Outcome_TASK_CANCELLED {
			t.Errorf("complete after cancel: %v, want TASK_CANCELLED", o)
		}
	})
}

func TestTransportRejectsMalformedCalls(t *testing.T) {
	m := startMaster(t)
	t.Run("invalid UTF-8", func(t *testing.T) {
		err := m.conn.Invoke(t.Context(), "/taskraft.v1.QueueService/GetQueue", []byte("\x0a\x02\xff\xfe"), &taskraftv1.GetQueueResponse{}, grpc.ForceCodec(rawCodec{}))
		if status.Code(err) != codes.Internal {
			t.Errorf("invalid UTF-8: %v, want INTERNAL from the transport", err)
		}
	})
	t.Run("32 KiB of metadata", func(t *testing.T) {
		ctx := metadata.AppendToOutgoingContext(t.Context(), "x-large", strings.Repeat("x", 32<<10))
		if _, err := m.GetStatus(ctx, &taskraftv1.GetStatusRequest{}); err == nil {
			t.Error("32 KiB of metadata were accepted")
		}
	})
	t.Run("unknown method", func(t *testing.T) {
		for _, method := range []string{"/taskraft.v1.TaskService/Steal", "/nobody/Home", "//", "/taskraft.v1.TaskService//GetTask"} {
			err := m.conn.Invoke(t.Context(), method, &taskraftv1.GetTaskRequest{}, &taskraftv1.GetTaskResponse{})
			if status.Code(err) != codes.Unimplemented {
				t.Errorf("%s: %v, want UNIMPLEMENTED", method, err)
			}
		}
	})
}

// The test uses net/http, because a gRPC client would not send these requests.
func TestMalformedMessagesAreRejected(t *testing.T) {
	m := startMaster(t)
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	conn, err := transport.NewClientConn(t.Context(), "http", m.conn.Target())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	url := "http://" + m.conn.Target() + taskraftv1.QueueService_GetQueue_FullMethodName
	// A message is a compression flag, a length of four bytes, and the encoded request.
	for _, tt := range []struct {
		name, encoding, body string
		want                 codes.Code
	}{
		{"unknown compression", "br", "\x01\x00\x00\x00\x03\x0a\x01q", codes.Unimplemented},
		{"compressed without an encoding", "identity", "\x01\x00\x00\x00\x03\x0a\x01q", codes.Internal},
		{"no protobuf", "identity", "\x00\x00\x00\x00\x03\xff\xff\xff", codes.Internal},
		{"truncated length", "identity", "\x00\x00\x00", codes.Internal},
		{"truncated message", "identity", "\x00\x00\x00\x00\x03\x0a", codes.Internal},
		{"length of 3 GiB", "identity", "\x00\xc0\x00\x00\x00", codes.ResourceExhausted},
		{"valid request for an unknown queue", "identity", "\x00\x00\x00\x00\x03\x0a\x01q", codes.NotFound},
	} {
		t.Run(tt.name, func(t *testing.T) {
			req, err := http.NewRequestWithContext(t.Context(), "POST", url, strings.NewReader(tt.body))
			if err != nil {
				t.Fatal(err)
			}
			req.Header.Set("Content-Type", "application/grpc")
			req.Header.Set("Grpc-Encoding", tt.encoding)
			resp, err := conn.RoundTrip(req)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			if got := resp.Header.Get("Grpc-Status"); got != strconv.Itoa(int(tt.want)) {
				t.Errorf("got status %q (%s), want %d", got, resp.Header.Get("Grpc-Message"), tt.want)
			}
		})
	}
}

func TestConnectionWithAnotherProtocolIsClosed(t *testing.T) {
	m := startMaster(t)
	const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
	junk := strings.Repeat("\xde\xad\xbe\xef", 16)
	for name, sent := range map[string]string{"junk": junk, "junk after the preface": preface + junk} {
		t.Run(name, func(t *testing.T) {
			conn, err := net.Dial("tcp", m.conn.Target())
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if err := conn.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
				t.Fatal(err)
			}
			if _, err := io.WriteString(conn, sent); err != nil {
				t.Fatal(err)
			}
			if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
				t.Error("the master keeps the connection open")
			}
			submit(t, m, &spec{}) // other connections are still served
		})
	}
}

// rawCodec sends bytes unchanged, and decodes responses as protobuf.
type rawCodec struct{}

func (rawCodec) Marshal(v any) ([]byte, error)   { return v.([]byte), nil }
func (rawCodec) Unmarshal(b []byte, v any) error { return proto.Unmarshal(b, v.(proto.Message)) }
func (rawCodec) Name() string                    { return "proto" }
