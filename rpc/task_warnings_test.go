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

func TestDelayOfMoreThanAYearWarns(t *testing.T) {
	m := startMaster(t)
	for delay, want := range map[time.Duration]string{366 * 24 * time.Hour: "", 86_400_000 * time.Second: "delay of more than a year"} {
		resp, err := m.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Task: &taskraftv1.TaskSpec{Start: startAfter(delay)}})
		wantWarning(t, delay.String(), resp.GetWarnings(), err, want)
	}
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
