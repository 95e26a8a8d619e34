package rpc_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestCheckTask(t *testing.T) {
	if err := rpc.CheckTask(&taskraftv1.TaskSpec{Kind: "k", Payload: make([]byte, 1<<20)}); err != nil {
		t.Errorf("a payload that some masters take: %v", err)
	}
	err := rpc.CheckTask(&taskraftv1.TaskSpec{Queue: "Mail", Timeout: durationpb.New(-time.Second)})
	if err == nil || !strings.Contains(err.Error(), "queue: got") || !strings.Contains(err.Error(), "; timeout: ") {
		t.Errorf("error = %v, want both fields", err)
	}
}

// CheckSchedule returns a spec in the same form as the masters do, with every option of its task.
func TestCheckSchedule(t *testing.T) {
	m := startMaster(t)
	in := &taskraftv1.ScheduleSpec{Cron: "@daily", Task: &taskraftv1.TaskSpec{
		Kind: "k", Labels: map[string]string{"a": "b"}, UniqueKey: "u", UniqueUntil: taskraftv1.UniqueUntil_UNIQUE_UNTIL_START,
		Timeout: durationpb.New(time.Minute), Backoff: &taskraftv1.Backoff{Base: durationpb.New(time.Second)},
		Start: &taskraftv1.TaskSpec_Delay{Delay: durationpb.New(time.Second)}, MaxAttempts: new(int32(2)),
	}}
	want, err := rpc.CheckSchedule("s", in)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := taskraftv1.NewScheduleServiceClient(m.conn).CreateSchedule(t.Context(), &taskraftv1.CreateScheduleRequest{Name: "s", Spec: in})
	if err != nil {
		t.Fatal(err)
	}
	want.Overlap = rpc.ResolveOverlap(want, nil)
	if got := resp.GetSchedule().GetSpec(); !proto.Equal(got, want) {
		t.Errorf("masters show\n%v\nwant\n%v", got, want)
	}
	if _, err := rpc.CheckSchedule("S 1", &taskraftv1.ScheduleSpec{Cron: "61 * * * *"}); err == nil || !strings.Contains(err.Error(), "name: ") {
		t.Errorf("error = %v, want the name and the rule", err)
	}
}
