package timeline_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/internal/explain/timeline"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// fakeEventLog serves ListEvents like a master that retains these events, one per log entry.
type fakeEventLog struct {
	events []*event
	oldest uint64
	calls  int
}

func (r *fakeEventLog) add(e *event) {
	e.Index = uint64(len(r.events) + 1)
	e.Cursor = fmt.Sprintf("%d.1", e.Index)
	r.events = append(r.events, e)
}

func (r *fakeEventLog) list(_ context.Context, req *taskraftv1.ListEventsRequest) (*taskraftv1.ListEventsResponse, error) {
	r.calls++
	last := uint64(len(r.events))
	since, sub, _ := strings.Cut(req.GetSince(), ".")
	from, _ := strconv.ParseUint(since, 10, 64)
	switch {
	case since == "now":
		from = last + 1
	case since == "":
		from = r.oldest
	case sub == "1":
		from++
	}
	if from < r.oldest {
		return nil, status.Error(codes.OutOfRange, "compacted")
	}
	out := &taskraftv1.ListEventsResponse{OldestIndex: r.oldest, Position: &taskraftv1.Position{Index: last, Term: r.events[last-1].GetTerm()}}
	for ; from <= last && len(out.Events) < int(req.GetPageSize()); from++ {
		e := r.events[from-1]
		if (req.GetTask() == 0 || e.GetTask() == req.GetTask()) && (len(req.GetTypes()) == 0 || slices.Contains(req.GetTypes(), e.GetType())) {
			out.Events = append(out.Events, e)
		}
	}
	out.Next = fmt.Sprintf("%d.0", from)
	return out, nil
}

// newBusyEventLog returns a log in which one task waits for a long time, among many other events
// and under two leaders.
func newBusyEventLog() *fakeEventLog {
	r := &fakeEventLog{oldest: 1}
	for i := range 2000 {
		e := &event{Task: 1000, Type: "completed", Time: at(time.Duration(i-500) * time.Second), Term: 2, Principal: "worker:w"}
		if i > 1200 {
			e.Term, e.Principal = 3, "master:n2"
		}
		switch i {
		case 500:
			e.Task = 7
			e.Type = "created"
			e.Generation = 1
			e.State = ready
			e.Principal = "client:ada"
		case 600:
			e.Task = 0
			e.Type = "queue_paused"
			e.Queue = "q"
			e.Principal = "client:bo"
		case 1500:
			e.Task = 7
			e.Type = "assigned"
			e.Generation = 1
			e.Attempt = 1
			e.Fence = 1
			e.WorkerId = "w1"
		}
		r.add(e)
	}
	return r
}

func TestEventReaderReadsIncrementally(t *testing.T) {
	r := newBusyEventLog()
	x := &task{Id: 7, Generation: 1, State: running, SubmitTime: at(0), Attempts: 1, Spec: &spec{Queue: "q"}, Attempt: &taskraftv1.Attempt{Number: 1, Fence: 1, WorkerId: "w1", StartTime: at(1000 * time.Second)}}
	var reader timeline.EventReader
	life := func() []string {
		t.Helper()
		if err := reader.Read(t.Context(), r.list, x); err != nil {
			t.Fatal(err)
		}
		if !reader.Complete() {
			t.Error("something is left to read")
		}
		return formatParts(timeline.Build(x, reader.Facts(), submitTime.Add(1600*time.Second)).Parts)
	}
	want := []string{
		"+0s submitted by client:ada",
		"+0s waited for a worker after 16m40s (the queue was paused)",
		"+1m40s queue paused by client:bo",
		"+11m41s new leader in term 3: n2",
		"+16m40s attempt 1 on w1 running after 10m0s",
	}
	if diff := cmp.Diff(want, life()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	first := r.calls
	if first > 60 {
		t.Errorf("%d questions for the life of one task", first)
	}

	// The next Read fetches only the new events.
	r.add(&event{Task: 7, Type: "completed", Generation: 1, Fence: 1, Cause: "completed", Time: at(1700 * time.Second), Term: 3})
	x.State = succeeded
	x.Attempt = nil
	x.FinishTime = at(1700 * time.Second)
	want = append(want[:4], "+16m40s attempt 1 on w1 completed after 11m40s", "+28m20s succeeded")
	if diff := cmp.Diff(want, life()); diff != "" {
		t.Errorf("at its end (-want +got):\n%s", diff)
	}
	if n := r.calls - first; n > 8 {
		t.Errorf("%d questions for one more event", n)
	}
	last := r.calls
	life()
	if r.calls != last {
		t.Error("a task that has ended is asked for again")
	}
}

// The reader gets the retained events and sets KnownFrom, even if older events are dropped between
// two reads.
func TestOlderEventsAreNoLongerRetained(t *testing.T) {
	r := newBusyEventLog()
	x := &task{Id: 7, Generation: 1, State: running, SubmitTime: at(0), EligibleTime: at(0), Attempts: 1, Attempt: &taskraftv1.Attempt{Number: 1, Fence: 1, WorkerId: "w1", StartTime: at(1000 * time.Second)}}
	var reader timeline.EventReader
	if err := reader.Read(t.Context(), r.list, x); err != nil {
		t.Fatal(err)
	}
	for range 10 {
		r.add(&event{Task: 1000, Type: "created", Time: at(1600 * time.Second), Term: 3})
	}
	r.oldest = 2005
	if err := reader.Read(t.Context(), r.list, x); err != nil {
		t.Fatal(err)
	}
	l := timeline.Build(x, reader.Facts(), submitTime.Add(1600*time.Second))
	if !l.KnownFrom.Equal(submitTime.Add(1600 * time.Second)) {
		t.Errorf("it is known from %v on", l.KnownFrom)
	}
	want := []string{"+0s submitted", "+0s waited for a worker after 16m40s", "+16m40s attempt 1 on w1 running after 10m0s"}
	if diff := cmp.Diff(want, formatParts(l.Parts)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// A task whose record has been removed still has a timeline, as long as its events are retained.
func TestRemovedTaskIsRebuiltFromEvents(t *testing.T) {
	r := newBusyEventLog()
	r.add(&event{Task: 7, Type: "dead", State: dead, Generation: 1, Attempt: 1, Fence: 1, Cause: "failed", Queue: "q", Kind: "k", Error: "no", Reason: "max_attempts", Time: at(1700 * time.Second), Term: 3})
	r.add(&event{Task: 7, Type: "trimmed", State: dead, Generation: 1, Attempt: 1, Queue: "q", Kind: "k", Reason: "count", Time: at(1800 * time.Second), Term: 3})
	rebuild := func() *task {
		var reader timeline.EventReader
		if err := reader.Read(t.Context(), r.list, &task{Id: 7}); err != nil {
			t.Fatal(err)
		}
		x := timeline.TaskFromEvents(7, reader.Facts().Events)
		if x != nil {
			want := []string{
				"+0s submitted by client:ada", "+0s waited for a worker after 16m40s (the queue was paused)", "+1m40s queue paused by client:bo",
				"+11m41s new leader in term 3: n2", "+16m40s attempt 1 on w1 failed after 11m40s “no”", "+28m20s dead (no attempts are left)",
			}
			if diff := cmp.Diff(want, formatParts(timeline.Build(x, reader.Facts(), submitTime.Add(day)).Parts)); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		}
		return x
	}
	if x := rebuild(); x == nil || x.GetState() != dead || x.GetSpec().GetQueue() != "q" || x.GetError() != "no" {
		t.Errorf("remembered is %v", x)
	}
	r.oldest = 1000
	if x := rebuild(); x != nil {
		t.Errorf("without its submit the task is %v", x)
	}
}
