package dashboard

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	pageSize = 50
	// errorPreviewCount is the number of errors that the overview and each queue's page list.
	errorPreviewCount = 3
	stale             = taskraftv1.Consistency_STALE
)

// overviewPage is the dashboard's start page.
type overviewPage struct {
	Status        cluster.Status
	Members       []memberView
	Sum           taskraftv1.Queue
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
	queues, err := h.allQueues(r.Context())
	if err != nil {
		return "", nil, err
	}
	o := &overviewPage{Status: h.cfg.Node.Status(), Members: h.memberViews(r), Oldest: "–", Charts: h.loadCharts(r, "")}
	o.Errors = h.newErrorList(r, "", causeOrders[2], 0, errorPreviewCount)
	for _, q := range queues {
		o.Sum.Scheduled += q.GetScheduled()
		o.Sum.Ready += q.GetReady()
		o.Sum.Running += q.GetRunning() + q.GetStopping()
		o.Sum.Succeeded += q.GetSucceeded()
		o.Sum.Dead += q.GetDead()
		o.Sum.Cancelled += q.GetCancelled()
		o.Sum.SubmittedTotal += q.GetSubmittedTotal()
		if t := q.GetOldestReadyTime(); t != nil && (o.Sum.OldestReadyTime == nil || t.AsTime().Before(o.Sum.OldestReadyTime.AsTime())) {
			o.Sum.OldestReadyTime = t
		}
	}
	if t := o.Sum.GetOldestReadyTime(); t != nil {
		o.Oldest = formatCoarseDuration(time.Since(t.AsTime()))
	}
	taskCount := func(q *taskraftv1.Queue) int64 {
		return int64(q.GetReady() + q.GetRunning() + q.GetScheduled() + q.GetDead())
	}
	slices.SortStableFunc(queues, func(a, b *taskraftv1.Queue) int { return int(taskCount(b) - taskCount(a)) })
	o.Queues = queues[:min(len(queues), 8)]
	o.QueuesExcerpt = listExcerpt{"queues", len(o.Queues), len(queues), "ui/queues"}
	h.readState(r.Context(), func(m stateview.View) {
		for s := range m.Sessions() {
			o.Sessions++
			o.Slots += s.Slots
		}
		o.Stuck = len(m.StuckHandlers(time.Now().UnixNano()))
	})
	return "Overview", o, nil
}
