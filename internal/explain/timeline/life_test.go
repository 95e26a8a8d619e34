package timeline_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/internal/explain/timeline"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

type (
	task  = taskraftv1.Task
	event = taskraftv1.Event
	ended = taskraftv1.EndedAttempt
	spec  = taskraftv1.TaskSpec
)

const (
	scheduled = taskraftv1.TaskState_SCHEDULED
	ready     = taskraftv1.TaskState_READY
	running   = taskraftv1.TaskState_RUNNING
	succeeded = taskraftv1.TaskState_SUCCEEDED
	dead      = taskraftv1.TaskState_DEAD
	cancelled = taskraftv1.TaskState_CANCELLED

	day = 24 * time.Hour
	ms  = time.Millisecond
)

var submitTime = time.Date(2026, 11, 23, 9, 0, 0, 0, time.UTC)

func at(d time.Duration) *timestamppb.Timestamp { return timestamppb.New(submitTime.Add(d)) }

// eventAt returns e as an event of the test task, at time d after the submit.
func eventAt(d time.Duration, e *event) *event {
	e.Time, e.Task = at(d), 7
	if e.Generation == 0 {
		e.Generation = 1
	}
	return e
}

// formatPart formats a part as one line, roughly as a user would see it.
func formatPart(p *timeline.Part) string {
	line := []string{"+" + p.From.Sub(submitTime).String(), p.What}
	add := func(format, text string) {
		if text != "" {
			line = append(line, fmt.Sprintf(format, text))
		}
	}
	add("%s", p.Name)
	if p.Task != 0 {
		add("%s", fmt.Sprint(p.Task))
	}
	if p.Kind == timeline.Run {
		add("on %s", p.Worker)
		add("%s", p.Outcome())
	}
	if p.Kind != timeline.Moment {
		add("after %s", p.Took().String())
	}
	add("by %s", p.By)
	add("(%s)", p.Why)
	if p.Kind != timeline.Run {
		add("%s", p.Worker)
	}
	add("“%s”", p.Text)
	if !p.Until.IsZero() {
		add("until +%s", p.Until.Sub(submitTime).String())
	}
	return strings.Join(line, " ")
}

func formatParts(parts []timeline.Part) []string {
	var out []string
	for i := range parts {
		out = append(out, formatPart(&parts[i]))
	}
	return out
}

func TestBuild(t *testing.T) {
	simple := &task{Id: 7, Generation: 1, State: succeeded, SubmitTime: at(0), EligibleTime: at(0), FinishTime: at(8 * ms), Attempts: 1, Ended: []*ended{
		{Fence: 1, WorkerId: "w1", Cause: "completed", StartTime: at(3 * ms), EndTime: at(8 * ms)},
	}}
	for _, tt := range []struct {
		name  string
		task  *task
		facts timeline.Facts
		now   time.Duration
		want  []string
	}{
		{"eight milliseconds", simple, timeline.Facts{Events: []*event{
			eventAt(0, &event{Type: "created", State: ready, Principal: "client:ada"}),
			eventAt(3*ms, &event{Type: "assigned", Fence: 1, WorkerId: "w1", Attempt: 1}),
			eventAt(8*ms, &event{Type: "completed", Fence: 1, WorkerId: "w1", Attempt: 1, Cause: "completed"}),
		}}, day, []string{
			"+0s submitted by client:ada",
			"+0s waited for a worker after 3ms",
			"+3ms attempt 1 on w1 completed after 5ms",
			"+8ms succeeded",
		}},
		{"the same without events", simple, timeline.Facts{}, day, []string{
			"+0s submitted",
			"+0s waited for a worker after 3ms",
			"+3ms attempt 1 on w1 completed after 5ms",
			"+8ms succeeded",
		}},
		{"a paused queue", &task{Id: 7, Generation: 1, State: running, SubmitTime: at(0), Attempts: 1, Spec: &spec{Queue: "mail"}, Attempt: &taskraftv1.Attempt{
			Number: 1, Fence: 1, WorkerId: "w1", StartTime: at(3 * day), Deadline: at(3*day + time.Hour),
		}}, timeline.Facts{Events: []*event{
			eventAt(0, &event{Type: "created", State: ready, Principal: "client:ada"}),
			eventAt(day, &event{Type: "queue_paused", Queue: "other"}),
			eventAt(3*day, &event{Type: "queue_resumed", Queue: "mail", Principal: "client:bo"}),
			eventAt(3*day, &event{Type: "assigned", Fence: 1, WorkerId: "w1", Attempt: 1}),
		}}, 3*day + time.Minute, []string{
			"+0s submitted by client:ada",
			"+0s waited for a worker after 72h0m0s (the queue was paused)",
			"+72h0m0s queue resumed by client:bo",
			"+72h0m0s attempt 1 on w1 running after 1m0s until +73h0m0s",
		}},
		{"no worker until one came", &task{Id: 7, Generation: 1, State: running, SubmitTime: at(0), Attempts: 1, Attempt: &taskraftv1.Attempt{Number: 1, Fence: 1, WorkerId: "w1", StartTime: at(time.Hour)}}, timeline.Facts{Events: []*event{
			eventAt(0, &event{Type: "created", State: ready}),
			eventAt(time.Minute, &event{Type: "session_opened", WorkerId: "unable"}),
			eventAt(time.Hour-ms, &event{Type: "session_opened", WorkerId: "w1"}),
			eventAt(time.Hour, &event{Type: "assigned", Fence: 1, WorkerId: "w1", Attempt: 1}),
		}}, 2 * time.Hour, []string{
			"+0s submitted",
			"+0s waited for a worker after 1h0m0s (until this worker connected:) w1",
			"+1h0m0s attempt 1 on w1 running after 1h0m0s",
		}},
		{"failures, a pause between them, and dead", &task{Id: 7, Generation: 1, State: dead, SubmitTime: at(0), FinishTime: at(9 * time.Second), Attempts: 2, Failures: 2, Reason: "max_attempts", Error: "no route", Ended: []*ended{
			{Fence: 1, WorkerId: "w1", Cause: "failed", StartTime: at(0), EndTime: at(time.Second), Error: "no route to host, and the rest that events cut off"},
			{Fence: 2, WorkerId: "w2", Cause: "failed", StartTime: at(4 * time.Second), EndTime: at(9 * time.Second), Error: "no route"},
		}}, timeline.Facts{Events: []*event{
			eventAt(0, &event{Type: "created", State: ready}),
			eventAt(0, &event{Type: "assigned", Fence: 1, WorkerId: "w1", Attempt: 1}),
			eventAt(time.Second, &event{Type: "failed", State: scheduled, Fence: 1, Attempt: 1, Cause: "failed", Error: "no route to host, …"}),
			eventAt(3*time.Second, &event{Type: "ready", State: ready}),
			eventAt(4*time.Second, &event{Type: "assigned", Fence: 2, WorkerId: "w2", Attempt: 2}),
			eventAt(9*time.Second, &event{Type: "dead", Fence: 2, Cause: "failed", Error: "no route", Reason: "max_attempts"}),
		}}, day, []string{
			"+0s submitted",
			"+0s attempt 1 on w1 failed after 1s “no route to host, and the rest that events cut off”",
			"+1s waited for the next attempt after 2s (retry backoff)",
			"+3s waited for a worker after 1s",
			"+4s attempt 2 on w2 failed after 5s “no route”",
			"+9s dead (no attempts are left)",
		}},
		{"a lost worker that came back, and a new leader", &task{Id: 7, Generation: 1, State: succeeded, SubmitTime: at(0), FinishTime: at(60 * time.Second), Attempts: 1}, timeline.Facts{Events: []*event{
			eventAt(0, &event{Type: "created", State: ready, Term: 2}),
			eventAt(0, &event{Type: "assigned", Fence: 1, WorkerId: "w1", Attempt: 1}),
			eventAt(20*time.Second, &event{Type: "requeued", State: ready, Fence: 1, Cause: "expired"}),
			eventAt(30*time.Second, &event{Type: "resumed", Fence: 1, WorkerId: "w1", Attempt: 1, Cause: "expired"}),
			eventAt(60*time.Second, &event{Type: "completed", Fence: 1, WorkerId: "w1", Cause: "completed"}),
		}, Leaders: []*event{eventAt(ms, &event{Type: timeline.LeaderChanged, Term: 2, Member: "n1"}), eventAt(5*time.Second, &event{Type: timeline.LeaderChanged, Term: 3, Member: "n2"}), eventAt(day, &event{Type: timeline.LeaderChanged, Term: 4, Member: "n3"})}}, day, []string{
			"+0s submitted",
			"+0s attempt 1 on w1 worker lost after 20s",
			"+5s new leader in term 3: n2",
			"+20s waited for a worker after 10s",
			"+30s attempt 1 on w1 completed after 30s (its worker reconnected and resumed it)",
			"+1m0s succeeded",
		}},
		{"steps and a signal", &task{Id: 7, Generation: 1, State: scheduled, SubmitTime: at(0), EligibleTime: at(0), Attempts: 1, ParkedFor: &taskraftv1.StepWait{
			Kind: taskraftv1.StepKind_STEP_SIGNAL, Name: "approve", Since: at(2 * time.Second), Until: at(3 * day),
		}, Ended: []*ended{{Fence: 1, WorkerId: "w1", Cause: "parked", StartTime: at(0), EndTime: at(2 * time.Second)}}, Steps: []*taskraftv1.Step{
			{Kind: taskraftv1.StepKind_STEP_RUN, Name: "pay", Time: at(time.Second), Fence: 1},
		}}, timeline.Facts{}, day, []string{
			"+0s submitted",
			"+0s attempt 1 on w1 suspended after 2s",
			"+1s step recorded: pay",
			"+2s waits for signal approve after 23h59m58s until +72h0m0s",
		}},
		{"parents, one of which failed", &task{Id: 7, Generation: 1, State: cancelled, SubmitTime: at(0), FinishTime: at(day), Reason: "parent", Error: "task 3 is DEAD", Spec: &spec{After: []uint64{3, 4}}}, timeline.Facts{Events: []*event{
			eventAt(0, &event{Type: "created", State: scheduled}),
			eventAt(day, &event{Type: "cancelled", Reason: "parent", Error: "task 3 is DEAD", Cause: "cancelled"}),
		}}, 2 * day, []string{
			"+0s submitted",
			"+0s waited for 2 tasks after 24h0m0s",
			"+24h0m0s cancelled (a dependency did not succeed) “task 3 is DEAD”",
		}},
		{"cancelled by a person while it ran", &task{Id: 7, Generation: 1, State: cancelled, SubmitTime: at(0), FinishTime: at(3 * time.Second), Attempts: 1, Reason: "wrong file"}, timeline.Facts{Events: []*event{
			eventAt(0, &event{Type: "created", State: ready}),
			eventAt(0, &event{Type: "assigned", Fence: 1, WorkerId: "w1", Attempt: 1}),
			eventAt(2*time.Second, &event{Type: "stopping", Fence: 1, Cause: "cancelled", Reason: "wrong file", Principal: "client:ada"}),
			eventAt(3*time.Second, &event{Type: "cancelled", Fence: 1, Cause: "cancelled", Reason: "wrong file", Principal: "worker:w1"}),
		}}, day, []string{
			"+0s submitted",
			"+0s attempt 1 on w1 cancelled after 3s",
			"+2s told to stop by client:ada (it is cancelled) “wrong file”",
			"+3s cancelled “wrong file”",
		}},
		{"dead, and retried manually", &task{Id: 7, Generation: 2, State: succeeded, SubmitTime: at(0), FinishTime: at(2 * day), Attempts: 1, Ended: []*ended{
			{Fence: 1, WorkerId: "w1", Cause: "failed", StartTime: at(0), EndTime: at(time.Second), Error: "bad"},
			{Fence: 2, WorkerId: "w1", Cause: "completed", StartTime: at(day), EndTime: at(2 * day)},
		}}, timeline.Facts{}, 5 * day, []string{
			"+0s submitted",
			"+0s attempt on w1 failed after 1s “bad”",
			"+1s dead",
			"+1s waited to be retried manually after 23h59m59s",
			"+24h0m0s retried manually (at this time or earlier)",
			"+24h0m0s attempt 1 on w1 completed after 24h0m0s (counted from the manual retry)",
			"+48h0m0s succeeded",
		}},
		{"its queue was paused while it was delayed and while it was dead", &task{Id: 7, Generation: 2, State: ready, SubmitTime: at(0), Spec: &taskraftv1.TaskSpec{Queue: "mail"}}, timeline.Facts{Events: []*event{
			eventAt(0, &event{Type: "created", State: scheduled}),
			eventAt(time.Second, &event{Type: "queue_resumed", Queue: "mail"}),
			eventAt(2*time.Second, &event{Type: "ready", State: ready}),
			eventAt(2*time.Second, &event{Type: "assigned", Fence: 1, WorkerId: "w1", Attempt: 1}),
			eventAt(3*time.Second, &event{Type: "dead", Fence: 1, WorkerId: "w1", Attempt: 1, Cause: "failed"}),
			eventAt(4*time.Second, &event{Type: "queue_paused", Queue: "mail"}),
			eventAt(5*time.Second, &event{Type: "queue_resumed", Queue: "mail"}),
			eventAt(6*time.Second, &event{Type: "retried", State: ready, Generation: 2}),
		}}, 7 * time.Second, []string{
			"+0s submitted",
			"+0s waited for its start time after 2s (submitted with a delay)",
			"+1s queue resumed",
			"+2s attempt 1 on w1 failed after 1s",
			"+3s dead",
			"+3s waited to be retried manually after 3s",
			"+6s retried manually",
			"+6s waits for a worker after 1s (the workers are busy, or other tasks are ahead of it)",
		}},
		{"replaced by later submits", &task{Id: 7, Generation: 1, State: succeeded, SubmitTime: at(0), EligibleTime: at(9 * time.Second), FinishTime: at(10 * time.Second), Attempts: 1, Ended: []*ended{
			{Fence: 1, WorkerId: "w1", Cause: "completed", StartTime: at(9 * time.Second), EndTime: at(10 * time.Second)},
		}}, timeline.Facts{Events: []*event{
			eventAt(0, &event{Type: "created", State: scheduled, Principal: "client:ada"}),
			eventAt(3*time.Second, &event{Type: "replaced", State: scheduled, Principal: "client:ada"}),
			eventAt(4*time.Second, &event{Type: "replaced", State: scheduled, Principal: "client:bo"}),
			eventAt(9*time.Second, &event{Type: "ready", State: ready}),
			eventAt(9*time.Second, &event{Type: "assigned", Fence: 1, WorkerId: "w1", Attempt: 1}),
			eventAt(10*time.Second, &event{Type: "completed", Fence: 1, WorkerId: "w1", Attempt: 1, Cause: "completed"}),
		}}, day, []string{
			"+0s submitted by client:ada",
			"+0s waited for its start time after 9s (submitted with a delay)",
			"+3s replaced by a later submit by client:ada",
			"+4s replaced by a later submit by client:bo",
			"+9s attempt 1 on w1 completed after 1s",
			"+10s succeeded",
		}},
		{"a queue that needs a worker", &task{Id: 7, Generation: 1, State: ready, SubmitTime: at(0), EligibleTime: at(time.Minute), WaitsForWorker: "queue mail, kind send"}, timeline.Facts{}, time.Hour, []string{
			"+0s submitted",
			"+0s waited for its start time after 1m0s (submitted with a delay)",
			"+1m0s waits for a worker after 59m0s (no connected worker can run it; it needs) “queue mail, kind send”",
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l := timeline.Build(tt.task, tt.facts, submitTime.Add(tt.now))
			if diff := cmp.Diff(tt.want, formatParts(l.Parts)); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
			checkContiguous(t, l)
		})
	}
}

// checkContiguous checks that the parts with a duration cover the timeline without holes.
func checkContiguous(t *testing.T, l *timeline.Life) {
	t.Helper()
	last := l.From
	for i := range l.Parts {
		if p := &l.Parts[i]; p.Kind != timeline.Moment {
			if !p.From.Equal(last) {
				t.Errorf("a hole before %s", formatPart(p))
			}
			last = p.To
		}
	}
	if !last.Equal(l.To) {
		t.Errorf("the parts end at %v, the life at %v", last, l.To)
	}
}

// taskWithHundredAttempts returns a dead task whose 100 attempts all failed alike, except for one
// that timed out.
func taskWithHundredAttempts() (*task, timeline.Facts) {
	x := &task{Id: 7, Generation: 1, State: dead, SubmitTime: at(0), Attempts: 100, Failures: 100, FinishTime: at(200*time.Second - time.Second)}
	f := timeline.Facts{}
	f.Events = append(f.Events, eventAt(0, &event{Type: "created", State: ready}))
	for i := range uint32(100) {
		begin := time.Duration(2*i) * time.Second
		e := &event{Type: "failed", State: scheduled, Fence: uint64(i + 1), Cause: "failed", Error: fmt.Sprintf("port %d is closed", i)}
		switch i {
		case 41:
			e.Type = "timed_out"
			e.Cause = "timed_out"
			e.Error = "attempt timed out"
		case 99:
			e.Type, e.Reason = "dead", "max_attempts"
		}
		x.Ended = append(x.Ended, &ended{Fence: uint64(i + 1), WorkerId: "w1", Cause: e.Cause, StartTime: at(begin), EndTime: at(begin + time.Second), Error: e.Error})
		f.Events = append(f.Events, eventAt(begin, &event{Type: "assigned", Fence: uint64(i + 1), WorkerId: "w1", Attempt: i + 1}), eventAt(begin+time.Second, e))
	}
	x.Ended = x.Ended[84:]
	return x, f
}

func TestHundredAttemptsAreFolded(t *testing.T) {
	x, f := taskWithHundredAttempts()
	l := timeline.Build(x, f, submitTime.Add(day))
	checkContiguous(t, l)
	if l.Attempts != 100 || len(l.Parts) != 201 {
		t.Errorf("%d attempts in %d parts", l.Attempts, len(l.Parts))
	}
	const pause = "waited for the next attempt after 1s (retry backoff)"
	want := []string{
		"+0s submitted",
		"+0s attempt 1 on w1 failed after 1s “port 0 is closed”", "+1s " + pause,
		"+2s attempts 2 to 40 after 1m18s (39 failed) “port 39 is closed”",
		"+1m20s attempt 41 on w1 failed after 1s “port 40 is closed”", "+1m21s " + pause,
		"+1m22s attempt 42 on w1 timed out after 1s", "+1m23s " + pause,
		"+1m24s attempt 43 on w1 failed after 1s “port 42 is closed”", "+1m25s " + pause,
		"+1m26s attempts 44 to 98 after 1m50s (55 failed) “port 97 is closed”",
		"+3m16s attempt 99 on w1 failed after 1s “port 98 is closed”", "+3m17s " + pause,
		"+3m18s attempt 100 on w1 failed after 1s “port 99 is closed”",
		"+3m19s dead (no attempts are left)",
	}
	if diff := cmp.Diff(want, formatParts(l.Folded(24))); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}

	// Without events, the record reveals the last sixteen attempts, and that there were earlier
	// ones.
	l = timeline.Build(x, timeline.Facts{KnownFrom: submitTime.Add(day)}, submitTime.Add(day))
	checkContiguous(t, l)
	if diff := cmp.Diff([]string{"+0s submitted", "+0s attempts 1 to 84 after 2m48s (no longer recorded)", "+2m48s attempt 85 on w1 failed after 1s “port 84 is closed”"}, formatParts(l.Parts[:3])); diff != "" {
		t.Errorf("without events (-want +got):\n%s", diff)
	}
}

func TestScaleKeepsShortPartsVisible(t *testing.T) {
	x := &task{Id: 7, Generation: 1, State: succeeded, SubmitTime: at(0), EligibleTime: at(0), FinishTime: at(3*day + 8*ms), Attempts: 1, Ended: []*ended{
		{Fence: 1, Cause: "completed", StartTime: at(3 * day), EndTime: at(3*day + 8*ms)},
	}}
	l := timeline.Build(x, timeline.Facts{}, submitTime.Add(5*day))
	s := timeline.NewScale(l.Parts, 0.05)
	for _, tt := range []struct {
		at   time.Duration
		want string
	}{{-day, "0.00"}, {0, "0.00"}, {3 * day, "0.95"}, {3*day + 4*ms, "0.98"}, {3*day + 8*ms, "1.00"}, {5 * day, "1.00"}} {
		if got := fmt.Sprintf("%.2f", s.At(submitTime.Add(tt.at))); got != tt.want {
			t.Errorf("%v is drawn at %s, want %s", tt.at, got, tt.want)
		}
	}
	if got := timeline.NewScale(nil, 0.05).At(submitTime); got != 0 {
		t.Errorf("nothing is drawn at %v", got)
	}
}
