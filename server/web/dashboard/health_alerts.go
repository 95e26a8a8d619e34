package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/stateview"
)

// alert is a line of the health banner that concerns the application, not the cluster.
type alert struct {
	// Key identifies the alert, so that the browser can remember that the user has dismissed it. It
	// changes when there is something new to report.
	Key          string
	Bad          bool
	Fact, Detail string
	Since        time.Time
	To, At       string // the URL and label of the alert's link
	Others       int    // how many more alerts of the same category are not shown

	category    string
	role, queue string // the permission that a viewer needs to see the alert
}

// findAlerts returns alerts for new errors, rising failure rates and failing schedules. They are
// sorted by category, and then newest first.
func (h *Handler) findAlerts(ctx context.Context) (out []alert) {
	for _, c := range h.listCauses(ctx, errorScope{}) {
		if !c.New() || (c.Dead == 0 && time.Since(c.Last) > time.Hour) {
			continue
		}
		for _, queue := range c.Queues() {
			out = append(out, alert{
				category: "error", Key: c.Key(), role: "read", queue: queue, Since: c.First,
				Fact: "New error", Detail: c.Title, To: "ui/dead?sort=new", At: "View new errors",
			})
		}
	}
	for queue, t := range h.queueTrends() {
		if t.Failing != nil {
			out = append(out, alert{
				category: "rate", Key: queue, role: "watch", queue: queue, Since: t.Failing.Since, Bad: true,
				Fact: "Queue " + queue + " is failing", Detail: t.Changes()[0].Text, To: "ui/queues/" + queue, At: "View queue",
			})
		}
	}
	h.readState(ctx, func(m stateview.View) {
		for s := range m.Schedules() {
			if text, since := describeScheduleFailure(s); text != "" && !s.Paused && s.DormantSince == 0 {
				out = append(out, alert{
					category: "schedule", Key: s.Name, role: "watch", queue: cmp.Or(s.Task.GetQueue(), fsm.DefaultQueue), Since: since, Bad: true,
					Fact: "Schedule " + s.Name + " is failing", Detail: text, To: scheduleURL(s.Name), At: "View schedule",
				})
			}
		}
	})
	slices.SortFunc(out, func(a, b alert) int {
		return cmp.Or(cmp.Compare(a.category, b.category), b.Since.Compare(a.Since), cmp.Compare(a.Key, b.Key))
	})
	return out
}

// visibleAlerts returns the newest alert of each category that the viewer may see, with a count of
// the others.
func visibleAlerts(s *healthSnapshot, who viewer) (out []alert) {
	if s == nil {
		return nil
	}
	var last alert
	for _, a := range s.alerts {
		switch {
		case !who.May(a.role, a.queue), a.category == last.category && a.Key == last.Key:
			continue
		case a.category == last.category:
			out[len(out)-1].Others++
		default:
			out = append(out, a)
		}
		last = a
	}
	for i := range out {
		a := &out[i]
		a.Key = a.category + " " + a.Key
		// Include the number of failing schedules in the key, so that a dismissed alert returns
		// when that number changes. The time in Since is unsuitable, because it moves as old runs
		// leave a schedule's history.
		if a.category == "schedule" {
			a.Key += " " + strconv.Itoa(a.Others)
		}
	}
	return out
}

// describeScheduleFailure describes a failing schedule, and returns the time of the first run in its
// streak of failures. The text is "" if the schedule is not failing.
func describeScheduleFailure(s *fsm.Schedule) (text string, since time.Time) {
	var outcomes []fsm.State
	for _, run := range slices.Backward(s.History) {
		if run.Task == 0 {
			continue
		}
		outcomes = append(outcomes, run.State)
		if consecutiveFailures(outcomes) == len(outcomes) {
			since = time.Unix(0, run.At)
		}
	}
	return scheduleFailureText(outcomes), since
}

// consecutiveFailures counts the dead runs at the start of a schedule's outcomes, which are newest
// first.
func consecutiveFailures(outcomes []fsm.State) (n int) {
	for n < len(outcomes) && outcomes[n] == fsm.Dead {
		n++
	}
	return n
}

// scheduleFailureText describes a failing schedule. It returns "" unless the last two runs failed,
// or the only run.
func scheduleFailureText(outcomes []fsm.State) string {
	switch n := consecutiveFailures(outcomes); {
	case n > 1:
		return fmt.Sprintf("The last %d runs failed", n)
	case n == 1 && len(outcomes) == 1:
		return "Its only run failed"
	}
	return ""
}
