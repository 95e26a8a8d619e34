package dashboard

import (
	"cmp"
	"context"
	"iter"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	pageSize = 50
	// errorPreviewCount is the number of errors that the overview and each queue's page list.
	errorPreviewCount = 3
	// busiestQueueCount is the number of queues that the overview lists.
	busiestQueueCount = 8
	stale             = taskraftv1.Consistency_STALE
)

// overviewPage is the dashboard's start page.
type overviewPage struct {
	Status        cluster.Status
	Members       []memberView
	Sum           *taskraftv1.Queue
	Sessions      int
	Slots         int
	Stuck         int // slots whose handlers were told to stop and have not returned
	Oldest        string
	Queues        []*taskraftv1.Queue // the busiest queues
	QueuesExcerpt listExcerpt
	Charts        *chartPanel
	Errors        *errorList
}

// memberView is a master, with the number of entries by which it lags behind the most advanced
// master.
type memberView struct {
	cluster.Member
	Behind uint64
	Page   string // the URL of the master's dashboard
}

func (h *Handler) memberViews(r *http.Request) []memberView {
	var out []memberView
	var newest uint64
	list := h.members.get(r.Context(), h.cfg.Node)
	for _, m := range list {
		if m.Reachable {
			newest = max(newest, m.AppliedIndex)
		}
	}
	for _, m := range list {
		out = append(out, memberView{m, newest - min(m.AppliedIndex, newest), urlScheme(r) + m.HTTP + "/ui/"})
	}
	return out
}

func (h *Handler) allQueues(ctx context.Context) ([]*taskraftv1.Queue, error) {
	return readAllPages(func(token string) ([]*taskraftv1.Queue, string, error) {
		resp, err := h.queues.ListQueues(ctx, &taskraftv1.ListQueuesRequest{PageSize: 1000, PageToken: token, Consistency: stale})
		return resp.GetQueues(), resp.GetNextPageToken(), err
	})
}

func (h *Handler) loadOverview(r *http.Request) (string, any, error) {
	// Make a trivial API call, so that a viewer who may not list queues gets the API's error.
	if _, err := h.queues.ListQueues(r.Context(), &taskraftv1.ListQueuesRequest{PageSize: 1, Consistency: stale}); err != nil {
		return "", nil, err
	}
	o := &overviewPage{Status: h.cfg.Node.Status(), Members: h.memberViews(r), Oldest: "–", Charts: h.loadCharts(r, "")}
	o.Errors = h.newErrorList(r, "", causeOrders[2], 0, errorPreviewCount)
	h.readState(r.Context(), func(m stateview.View) {
		o.addQueues(m.QueueLoads())
		for s := range m.Sessions() {
			o.Sessions++
			o.Slots += s.Slots
		}
		o.Stuck = len(m.StuckHandlers(time.Now().UnixNano()))
	})
	return "Overview", o, nil
}

// addQueues sums up all queues, and lists the busiest.
func (o *overviewPage) addQueues(loads iter.Seq[fsm.QueueLoad]) {
	var sum fsm.QueueLoad
	var busiest []fsm.QueueLoad
	total := 0
	for q := range loads {
		total++
		for state, n := range q.Counts {
			sum.Counts[state] += n
		}
		sum.SubmittedTotal += q.SubmittedTotal
		if q.OldestReadyAt != 0 && (sum.OldestReadyAt == 0 || q.OldestReadyAt < sum.OldestReadyAt) {
			sum.OldestReadyAt = q.OldestReadyAt
		}
		if len(busiest) < busiestQueueCount || compareByLoad(q, busiest[len(busiest)-1]) < 0 {
			at, _ := slices.BinarySearchFunc(busiest, q, compareByLoad)
			busiest = slices.Insert(busiest, at, q)
			busiest = busiest[:min(len(busiest), busiestQueueCount)]
		}
	}
	sum.Counts[fsm.Running] += sum.Counts[fsm.Stopping]
	o.Sum = toQueueRow(sum)
	if sum.OldestReadyAt != 0 {
		o.Oldest = formatCoarseDuration(time.Since(time.Unix(0, sum.OldestReadyAt)))
	}
	for _, q := range busiest {
		o.Queues = append(o.Queues, toQueueRow(q))
	}
	o.QueuesExcerpt = listExcerpt{"queues", len(o.Queues), total, "ui/queues"}
}

// compareByLoad orders queues by their unfinished and dead tasks, the most first, and then by name.
func compareByLoad(a, b fsm.QueueLoad) int {
	tasks := func(q *fsm.QueueLoad) int64 {
		return q.Counts[fsm.Ready] + q.Counts[fsm.Running] + q.Counts[fsm.Scheduled] + q.Counts[fsm.Dead]
	}
	if order := cmp.Compare(tasks(&b), tasks(&a)); order != 0 {
		return order
	}
	return strings.Compare(a.Name, b.Name)
}

// toQueueRow returns the fields of a queue that the overview shows.
func toQueueRow(q fsm.QueueLoad) *taskraftv1.Queue {
	n := func(s fsm.State) uint64 { return uint64(q.Counts[s]) }
	row := &taskraftv1.Queue{
		Name: q.Name, Paused: q.Paused, SubmittedTotal: q.SubmittedTotal,
		Scheduled: n(fsm.Scheduled), Ready: n(fsm.Ready), Running: n(fsm.Running), Succeeded: n(fsm.Succeeded), Dead: n(fsm.Dead),
	}
	if q.OldestReadyAt != 0 {
		row.OldestReadyTime = timestamppb.New(time.Unix(0, q.OldestReadyAt))
	}
	return row
}
