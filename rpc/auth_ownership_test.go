package rpc_test

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func scheduleClient(m *testMaster) taskraftv1.ScheduleServiceClient {
	return taskraftv1.NewScheduleServiceClient(m.conn)
}

func newSchedule(name, cron, payload string) *taskraftv1.CreateScheduleRequest {
	return &taskraftv1.CreateScheduleRequest{Name: name, Replace: true, Spec: &taskraftv1.ScheduleSpec{
		Cron: cron, Task: &taskraftv1.TaskSpec{Queue: "mail", Kind: "k", Payload: []byte(payload)},
	}}
}

// A producer sees, replaces and deletes its own schedules, and no others in the same queue.
func TestSchedulesBelongToTheirToken(t *testing.T) {
	k, ctx := startKeyedMaster(t), t.Context()
	mine := scheduleClient(k.dialWithBearer(k.createToken("mine", "submit:mail")))
	theirs := scheduleClient(k.dialWithBearer(k.createToken("theirs", "submit:mail")))
	want := func(code codes.Code) func(any, error) {
		return func(_ any, err error) {
			t.Helper()
			if status.Code(err) != code {
				t.Errorf("got %v, want %v", err, code)
			}
		}
	}
	ok, denied := want(codes.OK), want(codes.PermissionDenied)
	ok(mine.CreateSchedule(ctx, newSchedule("a", "0 3 1 1 *", "first")))
	ok(mine.CreateSchedule(ctx, newSchedule("a", "0 3 1 1 *", "second")))
	ok(theirs.CreateSchedule(ctx, newSchedule("b", "0 3 1 1 *", "secret")))
	list, err := mine.ListSchedules(ctx, &taskraftv1.ListSchedulesRequest{})
	if all := list.GetSchedules(); err != nil || len(all) != 1 || string(all[0].GetSpec().GetTask().GetPayload()) != "second" {
		t.Errorf("it lists %v (%v), want its own with the payload", all, err)
	}
	ok(mine.GetSchedule(ctx, &taskraftv1.GetScheduleRequest{Name: "a"}))
	denied(mine.GetSchedule(ctx, &taskraftv1.GetScheduleRequest{Name: "b"}))
	denied(mine.CreateSchedule(ctx, newSchedule("b", "0 3 1 1 *", "")))
	denied(mine.DeleteSchedule(ctx, &taskraftv1.DeleteScheduleRequest{Name: "b"}))
	// so that it cannot undo an operator's pause
	denied(mine.ResumeSchedule(ctx, &taskraftv1.ResumeScheduleRequest{Name: "a"}))
	ok(mine.DeleteSchedule(ctx, &taskraftv1.DeleteScheduleRequest{Name: "a"}))
	want(codes.NotFound)(mine.DeleteSchedule(ctx, &taskraftv1.DeleteScheduleRequest{Name: "a"}))
}

// The schedules of a token that has exhausted its rate limit wait, even if there are more of them
// than the leader fires at a time. Other schedules keep firing, and the waiting ones resume when
// the limit is raised.
func TestSchedulesCountAgainstTokenRate(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	k, ctx := startKeyedMaster(t), t.Context()
	resp, err := k.CreateToken(ctx, &taskraftv1.CreateTokenRequest{Name: "slow", May: []string{"submit"}, Rate: 1})
	if err != nil {
		t.Fatal(err)
	}
	slow := k.dialWithBearer(resp.GetSecret())
	debt := &taskraftv1.SubmitTasksRequest{}
	for range 1000 {
		debt.Tasks = append(debt.Tasks, &taskraftv1.TaskSpec{Queue: "other", Kind: "k"})
	}
	if _, err := slow.SubmitTasks(ctx, debt); err != nil {
		t.Fatal(err)
	}
	for i := range 300 {
		if _, err := scheduleClient(slow).CreateSchedule(ctx, newSchedule(fmt.Sprint("slow-", i), "@every 1s", "")); err != nil {
			t.Fatal(err)
		}
	}
	free := newSchedule("free", "@every 1s", "")
	free.Spec.Overlap = taskraftv1.OverlapPolicy_OVERLAP_ALLOW // no worker runs its tasks
	if _, err := k.CreateSchedule(ctx, free); err != nil {
		t.Fatal(err)
	}
	fired := func(name string, least uint64) uint64 {
		for end := time.Now().Add(time.Minute); ; <-time.After(50 * time.Millisecond) {
			got, err := k.GetSchedule(ctx, &taskraftv1.GetScheduleRequest{Name: name})
			if err != nil || time.Now().After(end) {
				t.Fatalf("%s has not fired %d times: %v", name, least, err)
			}
			if n := got.GetSchedule().GetFiredTotal(); n >= least {
				return n
			}
		}
	}
	fired("free", 2)
	if n := fired("slow-0", 0); n != 0 {
		t.Errorf("a schedule over its token's rate has fired %d times", n)
	}
	if _, err := k.UpdateToken(ctx, &taskraftv1.UpdateTokenRequest{Name: "slow", Rate: 1_000_000}); err != nil {
		t.Fatal(err)
	}
	fired("slow-0", 1)
}

// Broadcasting a command to a worker requires the command role in one of that worker's queues. The
// submit role is not enough.
func TestBroadcastStaysInItsQueues(t *testing.T) {
	k, ctx := startKeyedMaster(t), t.Context()
	prod := k.dialWithBearer(k.createToken("workers", "work"))
	team := k.dialWithBearer(k.createToken("team", "command:sandbox", "submit:prod"))
	if _, err := prod.RequestTask(ctx, &taskraftv1.RequestTaskRequest{
		WorkerId: "w1", BootId: "b", Max: 1, PollSeq: 1, Queues: []*taskraftv1.QueueWeight{{Queue: "prod"}}, Ttl: durationpb.New(10 * time.Minute), Wait: durationpb.New(0),
	}); err != nil {
		t.Fatal(err)
	}
	for want, spec := range map[taskraftv1.TaskState]*taskraftv1.TaskSpec{
		taskraftv1.TaskState_DEAD: {Cmd: "id"}, taskraftv1.TaskState_RUNNING: {Kind: "reload"},
	} {
		spec.Queue, spec.Broadcast = "sandbox", &taskraftv1.BroadcastSpec{}
		sent, err := team.SubmitTask(ctx, &taskraftv1.SubmitTaskRequest{Task: spec})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := team.GetTask(ctx, &taskraftv1.GetTaskRequest{Id: sent.GetId()}); got.GetTask().GetState() != want {
			t.Errorf("%v is %v (%v), want %v", spec, got.GetTask().GetState(), err, want)
		}
	}
}

func TestWaitForRemovedTaskChecksRoles(t *testing.T) {
	k := startKeyedMaster(t)
	if _, err := k.UpdateQueue(t.Context(), &taskraftv1.UpdateQueueRequest{Name: "q", Settings: &taskraftv1.QueueSettings{RetainCount: new(uint64(0))}}); err != nil {
		t.Fatal(err)
	}
	submitter := k.dialWithTokenCert(k.createToken("submitter", "submit:q"))
	id := submit(t, submitter, &taskraftv1.TaskSpec{Queue: "q"})
	complete(t, k.testMaster, "w", id, pullTask(t, k.testMaster, "w", 1, "q").GetFence(), "done")
	if _, err := submitter.GetTask(t.Context(), &taskraftv1.GetTaskRequest{Id: id}); status.Code(err) != codes.NotFound {
		t.Fatalf("retention has kept the task: %v", err)
	}
	for name, c := range map[string]struct {
		caller *testMaster
		want   string
	}{
		"its submitter":     {submitter, "done"},
		"a reader":          {k.dialWithTokenCert(k.createToken("reader", "read:q")), "done"},
		"a watcher":         {k.dialWithTokenCert(k.createToken("watcher", "watch:q")), ""},
		"another submitter": {k.dialWithTokenCert(k.createToken("other", "submit:q")), ""},
	} {
		got, err := c.caller.WaitTask(t.Context(), &taskraftv1.WaitTaskRequest{Id: id})
		if result := string(got.GetTask().GetResult()); result != c.want {
			t.Errorf("%s gets the result %q, %v; want %q", name, result, err, c.want)
		}
	}
}
