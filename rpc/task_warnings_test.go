package rpc_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/rpc"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// wantWarning checks that got is one warning that contains text, or is empty if text is empty.
func wantWarning(t *testing.T, what string, got []string, err error, text string) {
	t.Helper()
	switch {
	case err != nil:
		t.Errorf("%s: %v", what, err)
	case text == "" && len(got) > 0:
		t.Errorf("%s: got the warnings %q, want none", what, got)
	case text != "" && (len(got) != 1 || !strings.Contains(got[0], text)):
		t.Errorf("%s: got the warnings %q, want one with %q", what, got, text)
	}
}

func startAfter(d time.Duration) *taskraftv1.TaskSpec_Delay {
	return &taskraftv1.TaskSpec_Delay{Delay: durationpb.New(d)}
}

func TestSubmitsThatDropATaskWarn(t *testing.T) {
	const replace = taskraftv1.OnExisting_ON_EXISTING_REPLACE
	m := startMaster(t)
	tomorrow := &taskraftv1.TaskSpec_RunAt{RunAt: timestamppb.New(time.Now().Add(24 * time.Hour))}
	for _, tt := range []struct {
		name string
		spec *taskraftv1.TaskSpec
		want string
	}{
		{"the first", &taskraftv1.TaskSpec{Queue: "mail", Kind: "remind", UniqueKey: "17"}, ""},
		{"a duplicate", &taskraftv1.TaskSpec{Queue: "mail", Kind: "remind", UniqueKey: "17"}, ""},
		{"another kind", &taskraftv1.TaskSpec{Queue: "mail", Kind: "sync", UniqueKey: "17"}, `because a task of kind "remind" in queue mail has its unique key`},
		{"another queue", &taskraftv1.TaskSpec{Queue: "crm", Kind: "remind", UniqueKey: "17"}, `in queue crm was not submitted`},
		{"a debounce", &taskraftv1.TaskSpec{Queue: "mail", Kind: "remind", UniqueKey: "17", OnExisting: replace}, ""},
		{"a debounce of another kind", &taskraftv1.TaskSpec{Queue: "mail", Kind: "sync", UniqueKey: "17", OnExisting: replace}, `has replaced a task of kind "remind"`},
		{"a delay of a leap year", &taskraftv1.TaskSpec{Start: startAfter(366 * 24 * time.Hour)}, ""},
		{"a day in milliseconds", &taskraftv1.TaskSpec{Start: startAfter(86_400_000 * time.Second)}, "delay of more than a year"},
		{"expiry after the delay", &taskraftv1.TaskSpec{Start: startAfter(time.Hour), ExpiresIn: days(1)}, ""},
		{"expiry within the delay", &taskraftv1.TaskSpec{Start: startAfter(48 * time.Hour), ExpiresIn: days(1)}, "expires before it is due"},
		{"expiry before the start time", &taskraftv1.TaskSpec{Start: tomorrow, ExpiresIn: durationpb.New(time.Hour)}, "expires before it is due"},
	} {
		resp, err := m.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Task: tt.spec})
		wantWarning(t, tt.name, resp.GetWarnings(), err, tt.want)
	}
	many, err := m.SubmitTasks(t.Context(), &taskraftv1.SubmitTasksRequest{Tasks: []*taskraftv1.TaskSpec{
		{Kind: "a", UniqueKey: "18"}, {Kind: "b", UniqueKey: "18"}, {Kind: "b", UniqueKey: "18"},
	}})
	wantWarning(t, "within one call", many.GetWarnings(), err, `"b" in queue default was not submitted`)
}

func TestDelayBeyondTheRangeOfADurationIsShownAsSent(t *testing.T) {
	spec := &taskraftv1.TaskSpec{Start: &taskraftv1.TaskSpec_Delay{Delay: &durationpb.Duration{Seconds: 31_622_400_000}}}
	if err := rpc.CheckTask(spec); err == nil || !strings.Contains(err.Error(), "got 31622400000s") {
		t.Errorf("got %v, want an error with the delay in seconds", err)
	}
}

func TestPastAndDistantStartTimesAreAccepted(t *testing.T) {
	m := startMaster(t)
	for name, tt := range map[string]struct {
		spec *taskraftv1.TaskSpec
		want taskraftv1.TaskState
	}{
		"overdue":           {&taskraftv1.TaskSpec{Start: startAfter(-18 * time.Hour)}, taskraftv1.TaskState_READY},
		"across a leap day": {&taskraftv1.TaskSpec{Start: startAfter(366 * 24 * time.Hour), ExpiresIn: days(367)}, taskraftv1.TaskState_SCHEDULED},
		"in thirty years":   {&taskraftv1.TaskSpec{Start: &taskraftv1.TaskSpec_RunAt{RunAt: timestamppb.New(time.Now().AddDate(30, 0, 0))}}, taskraftv1.TaskState_SCHEDULED},
	} {
		resp, err := m.GetTask(t.Context(), &taskraftv1.GetTaskRequest{Id: submit(t, m, tt.spec)})
		if got := resp.GetTask().GetState(); err != nil || got != tt.want {
			t.Errorf("%s: %v, %v, want %v", name, got, err, tt.want)
		}
	}
}

func TestUpdateBeyondTheExpiryWarns(t *testing.T) {
	m := startMaster(t)
	id := submit(t, m, &taskraftv1.TaskSpec{ExpiresIn: days(2)})
	for delay, want := range map[int]string{1: "", 3: "will not run"} {
		changes := &taskraftv1.TaskChanges{Start: &taskraftv1.TaskChanges_Delay{Delay: days(delay)}}
		resp, err := m.UpdateTask(t.Context(), &taskraftv1.UpdateTaskRequest{Id: id, Changes: changes})
		wantWarning(t, changes.String(), resp.GetWarnings(), err, want)
	}
}

func TestRetryOfTasksThatAreDueLater(t *testing.T) {
	m := startMaster(t)
	keep := &taskraftv1.TaskChanges{Start: &taskraftv1.TaskChanges_KeepStart{KeepStart: true}}
	cancelled := func(spec *taskraftv1.TaskSpec) *taskraftv1.Task {
		resp, err := m.CancelTask(t.Context(), &taskraftv1.CancelTaskRequest{Id: submit(t, m, spec)})
		if err != nil {
			t.Fatal(err)
		}
		return resp.GetTask()
	}
	reminder := &taskraftv1.TaskSpec{Start: startAfter(7 * 24 * time.Hour)}
	one, err := m.RetryTask(t.Context(), &taskraftv1.RetryTaskRequest{Id: cancelled(reminder).GetId()})
	wantWarning(t, "one task", one.GetWarnings(), err, "--keep-start")
	one, err = m.RetryTask(t.Context(), &taskraftv1.RetryTaskRequest{Id: cancelled(&taskraftv1.TaskSpec{}).GetId()})
	wantWarning(t, "a task that was due", one.GetWarnings(), err, "")

	later, due := cancelled(reminder), cancelled(&taskraftv1.TaskSpec{})
	all, err := m.RetryTasks(t.Context(), &taskraftv1.RetryTasksRequest{Filter: "state=cancelled", ValidateOnly: true})
	wantWarning(t, "a dry run", all.GetWarnings(), err, "starts 1 of these tasks now")
	all, err = m.RetryTasks(t.Context(), &taskraftv1.RetryTasksRequest{Filter: "state=cancelled", Changes: keep})
	wantWarning(t, "with keep_start", all.GetWarnings(), err, "")
	resp, err := m.GetTask(t.Context(), &taskraftv1.GetTaskRequest{Id: later.GetId()})
	if got := resp.GetTask(); err != nil || got.GetState() != taskraftv1.TaskState_SCHEDULED || !got.GetEligibleTime().AsTime().Equal(later.GetEligibleTime().AsTime()) {
		t.Errorf("the reminder is now %v, %v", got, err)
	}
	resp, err = m.GetTask(t.Context(), &taskraftv1.GetTaskRequest{Id: due.GetId()})
	if got := resp.GetTask().GetState(); err != nil || got != taskraftv1.TaskState_READY {
		t.Errorf("the task that was due is %v, %v", got, err)
	}
}

func TestScheduleThatReplacesAnotherTaskWarns(t *testing.T) {
	const name = "renew-sub_1MowQVLkdIwHu7ixeRlqHVzs-01ARZ3NDEKTSV4RRFFQ69G5FAV-yearly"
	m := taskraftv1.NewScheduleServiceClient(startMaster(t).conn)
	for _, tt := range []struct{ queue, cron, want string }{
		{"shop", "@daily", ""},
		{"shop", "@hourly", ""},
		{"blog", "@hourly", name + ` has submitted a task of kind "cleanup" in queue shop`},
	} {
		spec := &taskraftv1.ScheduleSpec{Cron: tt.cron, Task: &taskraftv1.TaskSpec{Queue: tt.queue, Kind: "cleanup"}}
		resp, err := m.CreateSchedule(t.Context(), &taskraftv1.CreateScheduleRequest{Name: name, Spec: spec, Replace: true})
		wantWarning(t, tt.cron+" in "+tt.queue, resp.GetWarnings(), err, tt.want)
		if got := resp.GetWarning(); got != "" { // released clients may treat this field as an error
			t.Errorf("%s in %s has the warning %q", tt.cron, tt.queue, got)
		}
	}
	if _, err := m.DeleteSchedule(t.Context(), &taskraftv1.DeleteScheduleRequest{Name: name}); err != nil {
		t.Error(err)
	}
}
