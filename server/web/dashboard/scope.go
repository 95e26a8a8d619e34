package dashboard

import (
	"context"
	"slices"

	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/server/web/timeseries"
)

// viewerScope returns the part of the state in which a request's viewer has a role.
func viewerScope(ctx context.Context, role rights.Role) stateview.Scope {
	return stateview.For(auth.FromContext(ctx), role)
}

// readState calls f with the part of this master's state that the viewer may watch. It ignores
// errors, because a stale read fails only if the node has stopped. In that case f is not called.
func (h *Handler) readState(ctx context.Context, f func(stateview.View)) {
	_, _ = viewerScope(ctx, rights.Watch).Read(ctx, h.cfg.Node, 0, f)
}

// readSeries reads the chart data of a time range, and omits the queues outside the viewer's scope.
// The cluster-wide totals and the statistics by task kind cannot be split by queue, so only a
// viewer who may watch all queues gets them.
func (h *Handler) readSeries(scope stateview.Scope, span *timeSpan, to int64) *stepSeries {
	from := span.startTime(to, span.Step)
	steps := h.seriesStore.Read(from, to, span.Step)
	if !scope.All() {
		for i, s := range steps {
			queues := slices.DeleteFunc(s.Queues, func(q timeseries.Queue) bool { return !scope.Queue(q.Name) })
			steps[i] = timeseries.Step{At: s.At, Watched: s.Watched, Term: s.Term, Leader: s.Leader, Queues: queues}
		}
	}
	return newSeries(span, from, steps)
}

// scopedTrend returns a queue's trend, or the zero value if the queue is outside the scope.
func (h *Handler) scopedTrend(scope stateview.Scope, queue string) queueTrend {
	if !scope.Queue(queue) {
		return queueTrend{}
	}
	return h.queueTrends()[queue]
}

// countedErrors returns the errors in the time series store that the viewer may read.
func (h *Handler) countedErrors(ctx context.Context) []timeseries.Error {
	scope := viewerScope(ctx, rights.Read)
	h.seriesStore.RemoveErrors(h.cfg.Node.Erased().Has)
	return slices.DeleteFunc(h.seriesStore.Errors(), func(e timeseries.Error) bool { return !scope.Queue(e.Queue) })
}

// deadGroups returns the groups of dead tasks that the viewer may read. If a group's error was
// traced to a child task through a queue that the viewer may not read, that underlying failure is
// omitted.
func (h *Handler) deadGroups(ctx context.Context) []deadGroup {
	scope := viewerScope(ctx, rights.Read)
	hidden := func(queue string) bool { return !scope.Queue(queue) }
	groups := slices.DeleteFunc(slices.Clone(h.allDeadGroups(ctx)), func(g deadGroup) bool { return hidden(g.Queue) })
	for i, g := range groups {
		if g.origin != nil && slices.ContainsFunc(g.origin.queues, hidden) {
			groups[i].origin = nil
		}
	}
	return groups
}

// created reports whether the viewer's token has created a task, batch or schedule, given the
// field Maker of its record.
func (v viewer) created(maker uint64) bool {
	return v.caller != nil && v.caller.Token != nil && v.caller.IsCreator(maker)
}
