package rpc_test

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Reading a schedule, a follow-up or a task returns every option that was submitted. A new field of
// TaskSpec fails this test until one of them returns it.
func TestGetReturnsEveryOption(t *testing.T) {
	m := startMaster(t)
	plain := &taskraftv1.TaskSpec{
		Queue: "q", Kind: "k", Payload: []byte("p"), ContentType: "text/plain", Priority: new(int32(3)),
		Start: &taskraftv1.TaskSpec_Delay{Delay: durationpb.New(time.Hour)}, Timeout: durationpb.New(time.Minute), MaxAttempts: new(int32(7)),
		Backoff:   &taskraftv1.Backoff{Base: durationpb.New(time.Second), Max: durationpb.New(time.Minute)},
		ExpiresIn: durationpb.New(2 * time.Hour), Retain: durationpb.New(time.Hour), Deadline: durationpb.New(3 * time.Hour), CompleteOutput: true,
		Require: map[string]string{"gpu": "a100"}, Labels: map[string]string{"tenant": "7"}, ConcurrencyKey: "c",
		Needs:       map[string]uint64{"gpu": 1, "mem": 8 << 30},
		Traceparent: "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", Tracestate: "a=b",
	}
	unique := proto.Clone(plain).(*taskraftv1.TaskSpec)
	unique.UniqueKey = "u"
	unique.UniqueUntil = taskraftv1.UniqueUntil_UNIQUE_UNTIL_START
	broadcast := &taskraftv1.TaskSpec{Queue: "q", Broadcast: &taskraftv1.BroadcastSpec{
		Selector: map[string]string{"role": "web"}, Require: 2, Deadline: durationpb.New(time.Hour), LateJoiners: true,
	}}
	seen := map[string]bool{
		"run_at": true, "expires_in": true, // returned as times of the task
		"after_items": true, "cmd": true, // converted to after, and to kind and payload
		"on_existing": true, "at_latest": true, "submitted_by": true, // these affect only the submit itself
	}
	same := func(want, got *taskraftv1.TaskSpec) {
		t.Helper()
		if diff := cmp.Diff(want, got, protocmp.Transform(), protocmp.IgnoreEmptyMessages()); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
		for i := range got.ProtoReflect().Descriptor().Fields().Len() {
			if field := got.ProtoReflect().Descriptor().Fields().Get(i); got.ProtoReflect().Has(field) {
				seen[string(field.Name())] = true
			}
		}
	}

	schedules := taskraftv1.NewScheduleServiceClient(m.conn)
	for name, spec := range map[string]*taskraftv1.TaskSpec{"unique": unique, "broadcast": broadcast} {
		want := proto.Clone(spec).(*taskraftv1.TaskSpec)
		want.Traceparent, want.Tracestate = "", "" // each run has its own trace
		_, err := schedules.CreateSchedule(t.Context(), &taskraftv1.CreateScheduleRequest{Name: name, Spec: &taskraftv1.ScheduleSpec{Cron: "@yearly", Task: spec}})
		if err != nil {
			t.Fatal(err)
		}
		got, err := schedules.GetSchedule(t.Context(), &taskraftv1.GetScheduleRequest{Name: name})
		if err != nil {
			t.Fatal(err)
		}
		same(want, got.GetSchedule().GetSpec().GetTask())
	}

	parent := submit(t, m, &taskraftv1.TaskSpec{Queue: "q"})
	task := proto.Clone(unique).(*taskraftv1.TaskSpec)
	task.RequestId = "r"
	task.After = []uint64{parent}
	task.AfterPolicy = taskraftv1.AfterPolicy_AFTER_RUN
	traced := proto.Clone(broadcast).(*taskraftv1.TaskSpec) // a follow-up would otherwise inherit the task's trace
	traced.Traceparent = plain.GetTraceparent()
	traced.Tracestate = plain.GetTracestate()
	task.OnSuccess = []*taskraftv1.TaskSpec{plain}
	task.OnDead = []*taskraftv1.TaskSpec{plain, traced}
	task.FollowUp = []*taskraftv1.TaskSpec{plain}
	ref := mustUpload(t, m, &taskraftv1.Upload{}, largeDocument)
	task.Payload = nil
	task.PayloadBlob = ref
	task.Attachments = []string{ref}
	got, err := taskraftv1.NewTaskServiceClient(m.conn).GetTask(blobAwareContext(t), &taskraftv1.GetTaskRequest{Id: submit(t, m, task)})
	if err != nil {
		t.Fatal(err)
	}
	if got.GetTask().GetEligibleTime() == nil || got.GetTask().GetExpireTime() == nil {
		t.Errorf("no start or no end: %v", got)
	}
	task.Start, task.ExpiresIn = nil, nil
	same(task, got.GetTask().GetSpec())

	fields := task.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if name := string(fields.Get(i).Name()); !seen[name] {
			t.Errorf("nothing returns %s: is it set in the spec above?", name)
		}
	}
}
