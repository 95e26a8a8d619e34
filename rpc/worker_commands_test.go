package rpc_test

import (
	"testing"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// pollWithKinds polls as a worker that lists the kinds and programs that it runs.
func pollWithKinds(t *testing.T, m *testMaster, w string, seq uint64, kinds, programs []string, held ...uint64) []*taskraftv1.Assignment {
	t.Helper()
	resp, err := m.RequestTask(t.Context(), &taskraftv1.RequestTaskRequest{
		WorkerId: w, BootId: w + "-boot", Queues: []*taskraftv1.QueueWeight{{Queue: "default"}}, Slots: 50, Max: 50, PollSeq: seq,
		Kinds: kinds, Programs: programs, Held: held,
	})
	if err != nil {
		t.Fatal(err)
	}
	return resp.GetAssignments()
}

// However a task of the kind "command" is submitted, only a worker that runs its program gets it.
func TestCommandsGoOnlyToWorkersWithTheirProgram(t *testing.T) {
	m := startMaster(t)
	run := func(program string) *spec { return &spec{Cmd: program + " -x"} }
	submit(t, m, run("ls"))
	submit(t, m, run("rm"))
	if _, err := m.SubmitTasks(t.Context(), &taskraftv1.SubmitTasksRequest{Tasks: []*spec{{Kind: "mail"}, run("rm"), run("ls")}}); err != nil {
		t.Fatal(err)
	}
	stream, err := m.SubmitBatch(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := stream.Send(&taskraftv1.SubmitBatchRequest{Tasks: []*spec{run("ls"), run("rm")}}); err != nil {
		t.Fatal(err)
	}
	if _, err := stream.CloseAndRecv(); err != nil {
		t.Fatal(err)
	}
	schedules := taskraftv1.NewScheduleServiceClient(m.conn)
	_, err = schedules.CreateSchedule(t.Context(), &taskraftv1.CreateScheduleRequest{Name: "s", Paused: true, Spec: &taskraftv1.ScheduleSpec{Cron: "@daily", Task: run("rm")}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := schedules.TriggerSchedule(t.Context(), &taskraftv1.TriggerScheduleRequest{Name: "s"}); err != nil {
		t.Fatal(err)
	}
	got := pollWithKinds(t, m, "w1", 1, []string{"command"}, []string{"ls"})
	if len(got) != 3 {
		t.Errorf("a worker that runs ls got %v", got)
	}
	first := got[0]
	done := &taskraftv1.Completion{Task: first.GetTask(), Fence: first.GetFence(), FollowUp: []*spec{run("rm"), run("ls")}}
	if _, err := m.CompleteTask(t.Context(), &taskraftv1.CompleteTaskRequest{WorkerId: "w1", BootId: "w1-boot", Completion: done}); err != nil {
		t.Fatal(err)
	}
	if got := pollWithKinds(t, m, "w1", 2, []string{"command"}, []string{"ls"}, got[1].GetFence(), got[2].GetFence()); len(got) != 1 {
		t.Errorf("then it got %v", got)
	}
	q, err := m.GetQueue(t.Context(), &taskraftv1.GetQueueRequest{Name: "default"})
	if err != nil {
		t.Fatal(err)
	}
	if u := q.GetQueue().GetUnserved(); len(u) != 2 || u[0].GetProgram() != "rm" || u[0].GetTasks() != 5 || u[1].GetKind() != "mail" {
		t.Errorf("waiting for a worker: %v", u)
	}
	if got := pollWithKinds(t, m, "w2", 1, nil, nil); len(got) != 6 {
		t.Errorf("a worker that runs everything got %v", got)
	}
}

// An unhealthy worker releases a task over a stream, and reports stuck slots.
func TestUnwellReleaseAndStuckSlotsAreRecorded(t *testing.T) {
	m := startMaster(t)
	id := submit(t, m, &spec{})
	work, err := m.Work(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	say := func(msg *taskraftv1.WorkerMessage) {
		t.Helper()
		if err := work.Send(msg); err != nil {
			t.Fatal(err)
		}
	}
	say(&taskraftv1.WorkerMessage{Attach: &taskraftv1.Attach{
		WorkerId: "w1", BootId: "b", Slots: 2, Queues: []*taskraftv1.QueueWeight{{Queue: "default"}}, Kinds: []string{"", "mail"},
	}})
	var a *taskraftv1.Assignment
	for a == nil {
		msg, err := work.Recv()
		if err != nil {
			t.Fatal(err)
		}
		for _, a = range msg.GetAssignments() {
		}
	}
	say(&taskraftv1.WorkerMessage{Stuck: &taskraftv1.StuckSlots{Fences: []uint64{77, 78}}})
	say(&taskraftv1.WorkerMessage{
		Releases: []*taskraftv1.Handback{{Task: id, Fence: a.GetFence(), Reason: taskraftv1.HandbackReason_UNWELL, Detail: "no memory"}},
	})
	for {
		msg, err := work.Recv()
		if err != nil {
			t.Fatal(err)
		}
		if len(msg.GetOutcomes()) > 0 {
			break
		}
	}
	w, err := m.GetWorker(t.Context(), &taskraftv1.GetWorkerRequest{WorkerId: "w1"})
	if err != nil || w.GetWorker().GetStuck() != 2 || len(w.GetWorker().GetKinds()) != 2 {
		t.Errorf("the worker is %v, %v", w, err)
	}
	x, err := m.GetTask(t.Context(), &taskraftv1.GetTaskRequest{Id: id})
	if err != nil || x.GetTask().GetFailures() != 0 {
		t.Fatalf("the task is %v, %v", x, err)
	}
	if e := x.GetTask().GetEnded(); len(e) == 0 || e[0].GetCause() != "unwell" || e[0].GetError() != "no memory" {
		t.Errorf("its attempts: %v", e)
	}
}
