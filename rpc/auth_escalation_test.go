package rpc_test

import (
	"strconv"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A token cannot exceed its roles indirectly, through a follow-up, a schedule, a batch or a
// worker's report.
func TestNoPrivilegeEscalation(t *testing.T) {
	k := startKeyedMaster(t)
	token := k.createToken("mail", "submit:mail", "work:mail", "operate:mail")
	m := k.dialWithTokenCert(token)
	foreign := strconv.FormatUint(submit(t, k.testMaster, &taskraftv1.TaskSpec{Queue: "pay"}), 10)
	if _, err := k.CreateSchedule(t.Context(), &taskraftv1.CreateScheduleRequest{Name: "payday", Spec: &taskraftv1.ScheduleSpec{
		Cron: "0 3 1 * *", Task: &taskraftv1.TaskSpec{Queue: "pay"},
	}}); err != nil {
		t.Fatal(err)
	}
	for _, c := range [][2]string{
		{"TaskService.SubmitTask", `{"task": {"queue": "mail", "cmd": "id"}}`},
		{"TaskService.SubmitTask", `{"task": {"queue": "mail", "kind": "command", "payload": "e30="}}`},
		{"TaskService.SubmitTask", `{"task": {}}`}, // the default queue
		{"TaskService.SubmitTask", `{"task": {"queue": "mail", "on_success": [{"queue": "pay"}]}}`},
		{"TaskService.SubmitTask", `{"task": {"queue": "mail", "on_dead": [{"queue": "mail", "cmd": "id"}]}}`},
		{"TaskService.SubmitTask", `{"task": {"queue": "mail", "after": ["` + foreign + `"]}}`},
		{"TaskService.SubmitTask", `{"task": {"queue": "pay", "broadcast": {}}}`},
		{"TaskService.SubmitTasks", `{"tasks": [{"queue": "mail"}, {"queue": "mail"}, {"queue": "pay"}]}`},
		{"BatchService.SubmitBatch", `{"batch": {"on_success": [{"queue": "pay"}]}, "tasks": [{"queue": "mail"}]}`},
		{"BatchService.SubmitBatch", `{"batch": {"follow_up": [{"queue": "pay"}]}, "tasks": [{"queue": "mail"}]}`},
		{"BatchService.SubmitBatch", `{"tasks": [{"queue": "mail", "cmd": "id"}]}`},
		{"ScheduleService.CreateSchedule", `{"name": "x", "spec": {"cron": "* * * * *", "task": {"queue": "mail", "on_success": [{"queue": "pay"}]}}}`},
		{"ScheduleService.CreateSchedule", `{"name": "x", "spec": {"cron": "* * * * *", "task": {"queue": "mail", "cmd": "id"}}}`},
		{"ScheduleService.CreateSchedule", `{"name": "payday", "replace": true, "spec": {"cron": "* * * * *", "task": {"queue": "mail"}}}`},
		{"ScheduleService.TriggerSchedule", `{"name": "payday"}`},
		{"TaskService.CancelTask", `{"id": "` + foreign + `"}`},
		{"WorkerService.RequestTask", `{"worker_id": "w", "boot_id": "b", "max": 1, "poll_seq": 1, "queues": [{"queue": "mail"}, {"queue": "pay"}]}`},
		{"WorkerService.Work", `{"attach": {"worker_id": "w", "boot_id": "b", "slots": 1, "queues": [{"queue": "mail"}, {"queue": "pay"}]}}`},
		{"WorkerService.CompleteTask", `{"worker_id": "w", "boot_id": "b", "completion": {"task": 1, "fence": 1, "follow_up": [{"queue": "pay"}]}}`},
	} {
		if err := callJSON(t, m.conn, c[0], c[1]); status.Code(err) != codes.PermissionDenied {
			t.Errorf("%s %s: %v, want it refused", c[0], c[1], err)
		}
	}
	if err := callJSON(t, m.conn, "TaskService.SubmitTask", `{"task": {"queue": "mail", "on_success": [{"queue": "mail"}]}}`); err != nil {
		t.Errorf("its own queue alone: %v", err)
	}
}

// A worker can register and remove its own address, but no other.
func TestPushWorkerRegistersOnlyItself(t *testing.T) {
	k := startKeyedMaster(t)
	a := k.dialWithTokenCert(k.createToken("a", "work:mail"))
	b := k.dialWithTokenCert(k.createToken("b", "work:mail"))
	port := k.fillPlaceholders("{closed}")
	for _, c := range []struct {
		host string
		self bool
		want codes.Code
	}{
		{"127.0.0.1", true, codes.OK},
		// an operator's registration, for which the state would not record the token
		{"127.0.0.1", false, codes.PermissionDenied},
		{"127.0.0.2", true, codes.PermissionDenied},
	} {
		_, err := a.AddWorker(t.Context(), &taskraftv1.AddWorkerRequest{Push: c.host + ":" + port, Self: c.self})
		if status.Code(err) != c.want {
			t.Errorf("%s, itself %v: %v, want %s", c.host, c.self, err, c.want)
		}
	}
	own := &taskraftv1.RemoveWorkerRequest{WorkerId: "127.0.0.1:" + port}
	if _, err := b.RemoveWorker(t.Context(), own); status.Code(err) != codes.PermissionDenied {
		t.Errorf("another's address: %v", err)
	}
	if _, err := a.RemoveWorker(t.Context(), own); err != nil {
		t.Errorf("its own address: %v", err)
	}
}

// A follow-up that a worker may not submit fails the attempt, but does not disconnect the worker.
func TestForbiddenFollowUpFailsOnlyItsAttempt(t *testing.T) {
	k := startKeyedMaster(t)
	m := k.dialWithTokenCert(k.createToken("worker", "work:mail"))
	id := submit(t, k.testMaster, &taskraftv1.TaskSpec{Queue: "mail"})
	a := pullTask(t, m, "w1", 1, "mail")
	resp, err := m.ReportTasks(t.Context(), &taskraftv1.ReportTasksRequest{WorkerId: "w1", BootId: "w1-boot", Completions: []*taskraftv1.Completion{
		{Task: id, Fence: a.GetFence(), FollowUp: []*taskraftv1.TaskSpec{{Queue: "pay"}}},
	}})
	if err != nil || resp.GetOutcomes()[0].GetOutcome() != taskraftv1.Outcome_ACCEPTED {
		t.Fatalf("%v, %v", resp, err)
	}
	got, err := k.GetTask(t.Context(), &taskraftv1.GetTaskRequest{Id: id})
	if err != nil || got.GetTask().GetState() != taskraftv1.TaskState_DEAD || !strings.Contains(got.GetTask().GetError(), "worker may not submit to pay") {
		t.Errorf("%v, %v", got, err)
	}
}

// A worker id, its attempts, a request id and a task belong to the token that created them.
func TestTokenCannotUseResourcesOfAnotherToken(t *testing.T) {
	k := startKeyedMaster(t)
	a := k.dialWithTokenCert(k.createToken("a", "submit:mail", "work:mail"))
	b := k.dialWithTokenCert(k.createToken("b", "submit:pay", "work:mail"))
	own, err := a.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Task: &taskraftv1.TaskSpec{Queue: "mail", RequestId: "r", Payload: []byte("secret")}})
	if err != nil {
		t.Fatal(err)
	}
	at := pullTask(t, a, "w1", 1, "mail")
	_, err = b.RequestTask(t.Context(), &taskraftv1.RequestTaskRequest{
		WorkerId: "w1", BootId: "w1-boot", Queues: []*taskraftv1.QueueWeight{{Queue: "mail"}}, Max: 1, PollSeq: 1,
	})
	wantStatus(t, err, codes.PermissionDenied, reason.OtherToken, "")
	_, err = b.CompleteTask(t.Context(), &taskraftv1.CompleteTaskRequest{
		WorkerId: "w1", BootId: "w1-boot", Completion: &taskraftv1.Completion{Task: own.GetId(), Fence: at.GetFence()},
	})
	if status.Code(err) != codes.PermissionDenied {
		t.Errorf("another's attempt: %v", err)
	}
	_, err = b.ReportTasks(t.Context(), &taskraftv1.ReportTasksRequest{WorkerId: "w1", BootId: "w1-boot", Goodbye: true})
	wantStatus(t, err, codes.PermissionDenied, reason.OtherToken, "")
	sharesQueue := k.dialWithTokenCert(k.createToken("c", "submit:mail"))
	_, err = sharesQueue.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Task: &taskraftv1.TaskSpec{Queue: "mail", RequestId: "r"}})
	wantStatus(t, err, codes.AlreadyExists, reason.KeyTaken, "")

	// The creator of a task may read it, including its contents, and may wait for it and cancel it.
	got, err := a.GetTask(t.Context(), &taskraftv1.GetTaskRequest{Id: own.GetId()})
	if err != nil || string(got.GetTask().GetSpec().GetPayload()) != "secret" {
		t.Errorf("its own task: %v, %v", got, err)
	}
	if _, err = a.WaitTask(t.Context(), &taskraftv1.WaitTaskRequest{Id: own.GetId(), Timeout: durationpb.New(0)}); err != nil {
		t.Errorf("a wait for its own task: %v", err)
	}
	if _, err = a.CancelTask(t.Context(), &taskraftv1.CancelTaskRequest{Id: own.GetId()}); err != nil {
		t.Errorf("cancel its own task: %v", err)
	}
	for _, method := range []string{"GetTask", "WaitTask", "CancelTask", "FollowTask", "RetryTask"} {
		if err := callJSON(t, b.conn, "TaskService."+method, `{"id": "`+strconv.FormatUint(own.GetId(), 10)+`"}`); status.Code(err) != codes.PermissionDenied {
			t.Errorf("%s of another's task: %v", method, err)
		}
	}
}

// Lists show only the queues that a token may see, and a token with only the watch role gets none
// of a task's contents.
func TestWatchersSeeNoContent(t *testing.T) {
	k := startKeyedMaster(t)
	watch := k.dialWithTokenCert(k.createToken("watch", "watch:mail"))
	read := k.dialWithTokenCert(k.createToken("read", "read:mail"))
	id := submit(t, k.testMaster, &taskraftv1.TaskSpec{Queue: "mail", Payload: []byte("secret"), MaxAttempts: new(int32(1))})
	submit(t, k.testMaster, &taskraftv1.TaskSpec{Queue: "pay"})
	a := pullTask(t, k.testMaster, "w1", 1, "mail")
	if _, err := k.FailTask(t.Context(), &taskraftv1.FailTaskRequest{WorkerId: "w1", BootId: "w1-boot", Failure: &taskraftv1.Failure{
		Task: id, Fence: a.GetFence(), Error: "secret error", Result: []byte("secret result"),
	}}); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		m    *testMaster
		want bool
	}{{watch, false}, {read, true}} {
		got, err := c.m.GetTask(t.Context(), &taskraftv1.GetTaskRequest{Id: id})
		if err != nil || strings.Contains(got.String(), "secret") != c.want || got.GetTask().GetState() != taskraftv1.TaskState_DEAD {
			t.Errorf("a task: %v, %v, want content: %v", got, err, c.want)
		}
		list, err := c.m.ListTasks(t.Context(), &taskraftv1.ListTasksRequest{})
		if err != nil || len(list.GetTasks()) != 1 || strings.Contains(list.String(), "secret") != c.want {
			t.Errorf("the list: %v, %v, want one task, with content: %v", list, err, c.want)
		}
		queues, err := c.m.ListQueues(t.Context(), &taskraftv1.ListQueuesRequest{})
		if err != nil || len(queues.GetQueues()) != 1 || queues.GetQueues()[0].GetName() != "mail" {
			t.Errorf("the queues: %v, %v, want mail alone", queues, err)
		}
		events, err := c.m.ListEvents(t.Context(), &taskraftv1.ListEventsRequest{})
		if err != nil || len(events.GetEvents()) == 0 || strings.Contains(events.String(), "secret") != c.want || strings.Contains(events.String(), "pay") {
			t.Errorf("the events: %v, %v, want content: %v", events, err, c.want)
		}
	}
	dead, err := read.ListDead(t.Context(), &taskraftv1.ListDeadRequest{})
	if err != nil || len(dead.GetTasks()) != 1 {
		t.Errorf("the dead: %v, %v", dead, err)
	}
}
