package top

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/internal/explain/timeline"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// snapshotWithTimeline returns a Snapshot with the timeline of a task that has waited for two days
// and is in its second attempt.
func snapshotWithTimeline() *Snapshot {
	snap := snapshotAt(30)
	since := func(d time.Duration) *timestamppb.Timestamp {
		return timestamppb.New(snap.At.Add(-50 * time.Hour).Add(d))
	}
	x := &taskraftv1.Task{
		Id: 120_331, Generation: 1, State: taskraftv1.TaskState_RUNNING, Attempts: 2, Failures: 1, SubmitTime: since(0),
		Spec:    &taskraftv1.TaskSpec{Queue: "default", Kind: "command", Payload: []byte(`{"argv": ["convert", "a b\u001b[2J.png"]}`)},
		Attempt: &taskraftv1.Attempt{Number: 2, Fence: 9, WorkerId: "w1", StartTime: since(49 * time.Hour), Deadline: since(51 * time.Hour)},
	}
	f := timeline.Facts{Events: []*taskraftv1.Event{
		{Type: "created", State: taskraftv1.TaskState_READY, Time: since(0), Principal: "client:ada/07"},
		{Type: "queue_resumed", Queue: "default", Time: since(48 * time.Hour), Principal: "client:bo/08"},
		{Type: "assigned", Attempt: 1, Fence: 8, WorkerId: "w2", Time: since(48 * time.Hour)},
		{Type: "failed", State: taskraftv1.TaskState_SCHEDULED, Fence: 8, Cause: "failed", Error: "no such file\x1b]0;title\a\u202e", Time: since(48*time.Hour + 80*time.Millisecond)},
		{Type: "assigned", Attempt: 2, Fence: 9, WorkerId: "w1", Time: since(49 * time.Hour)},
	}}
	snap.Life = &TaskTimeline{Life: timeline.Build(x, f, snap.At), Task: x}
	return snap
}

// Enter opens a timeline from the list of running tasks, and Esc returns to that list.
func TestOpenAndCloseTimeline(t *testing.T) {
	m := modelAfter(80, 24, 30)
	press(m, "4", "down", "enter")
	if m.timelineTask != 120_331 {
		t.Fatalf("task %d is opened", m.timelineTask)
	}
	if s := renderScreen(t, m); !strings.Contains(s, "asking for task 120331") {
		t.Errorf("before the first answer:\n%s", s)
	}
	m.feedSnapshot(snapshotWithTimeline())
	checkGolden(t, "life", renderScreen(t, m))
	press(m, "G", "down")
	if s := renderScreen(t, m); !strings.Contains(s, "attempt 2 running") {
		t.Errorf("its end is scrolled away:\n%s", s)
	}
	press(m, "esc")
	if s := renderScreen(t, m); m.timelineTask != 0 || !strings.Contains(s, "PROGRESS") {
		t.Errorf("esc does not lead back:\n%s", s)
	}
	m.ShowTask(7)
	snap := snapshotAt(31)
	snap.Life = &TaskTimeline{Fault: "there is no task 7"}
	m.feedSnapshot(snap)
	if s := renderScreen(t, m); !strings.Contains(s, "task 7: there is no task 7") {
		t.Errorf("a task that is not there:\n%s", s)
	}
}

func TestTimelineFitsEverySize(t *testing.T) {
	for width := 40; width <= 200; width += 16 {
		for _, height := range []int{10, 24, 60} {
			m := modelAfter(width, height, 1)
			m.ShowTask(120_331)
			m.feedSnapshot(snapshotWithTimeline())
			renderScreen(t, m)
		}
	}
}
