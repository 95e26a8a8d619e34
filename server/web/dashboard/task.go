package dashboard

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/internal/explain/timeline"
	"github.com/taskraft/taskraft/internal/explain/timeouts"
	"github.com/taskraft/taskraft/internal/input/cmdline"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/server/web/problem"
)

// longHistorySteps is the number of workflow steps from which a task's page no longer asks the
// leader for output that is not stored. The leader's response would repeat all the steps.
const longHistorySteps = 1000

// taskView is the page of one task.
type taskView struct {
	*taskraftv1.Task
	Own bool // the viewer's token created the task
	// Removed is set if the task no longer exists, so that the page is built from its events.
	Removed bool
	Command string // the command line of a command task
	Life    *timelineView
	Related *taskRelations
	Output  outputCards
	Texts   []*textBlock
	Trace   *stackTrace
	// Values has the named values that a workflow has published for clients to query.
	Values []*textBlock
	Graph  *pipelineGraph
	Place  string // describes the task's position in its queue
	Labels []labelLink
}

// Self returns the task's own node in the drawing of its relations.
func (v *taskView) Self() taskNode {
	return taskNode{v.GetId(), revealInvisible(displayName(v.GetSpec().GetKind(), v.GetSpec().GetPayload())), stateName(v.GetState())}
}

// LastProgress returns how far the latest attempt had got when it ended without success, or nil.
func (v *taskView) LastProgress() *taskraftv1.Progress { return timeline.LastProgress(v.Task) }

// LongerTimeout returns the timeout to suggest after an attempt has timed out, or "".
func (v *taskView) LongerTimeout() string { return timeouts.LongerTimeout(v.Task) }

// TimeoutAdvice returns how to give the task more time, or nil.
func (v *taskView) TimeoutAdvice() *timeouts.Advice { return timeouts.ForTimeout(v.Task) }

// StuckAdvice returns what to do about the task's stuck handlers, or nil if it has none.
func (v *taskView) StuckAdvice() *timeouts.Advice { return timeouts.ForStuckHandlers(v.Task) }

// StuckWorkers returns the workers in which handlers of the task are stuck.
func (v *taskView) StuckWorkers() []string { return timeouts.StuckWorkers(v.Task) }

// OverlapAdvice returns how to keep the task from running beside itself, or nil.
func (v *taskView) OverlapAdvice() *timeouts.Advice { return timeouts.ForOverlap(v.Task) }

// ManualRetries returns how often the task was retried after it had finished.
func (v *taskView) ManualRetries() uint32 {
	restarts := max(v.GetGeneration(), 1) - 1
	return restarts - min(v.Life.CompensationRestarts(), restarts)
}

// Waiting reports whether the task's start time and priority can be changed.
func (v *taskView) Waiting() bool { return slices.Contains(waitingStates, v.GetState().String()) }

// Suspended reports whether the task is a workflow that waits for a step, or for capacity to start
// its child tasks.
func (v *taskView) Suspended() bool {
	return v.GetParkedFor() != nil || (timeline.DeferralReason(v.Task) != "" && v.GetState() != taskraftv1.TaskState_READY)
}

// Delayed reports whether only its start time or its backoff keeps the task from being ready.
func (v *taskView) Delayed() bool {
	return v.GetState() == taskraftv1.TaskState_SCHEDULED && !v.Suspended() && v.GetWaitsFor() == 0 && !v.GetHeld()
}

// Long reports whether the page has enough text to need a search box.
func (v *taskView) Long() bool {
	return slices.ContainsFunc(v.Texts, func(x *textBlock) bool { return x.Folded != "" }) ||
		slices.ContainsFunc(v.Output.Cards, func(c *outputCard) bool { return c.Folded != nil || c.GetSize() > initiallyVisibleBytes })
}

// Doing returns a workflow's current activities.
func (v *taskView) Doing() []timeline.Part { return timeline.Activities(v.Task, 0) }

// Retryable reports whether the task's state allows a manual retry.
func (v *taskView) Retryable() bool {
	return !v.Removed && slices.Contains(retryableStates, v.GetState().String())
}

// allTextBlocks returns the page's text blocks, the most important first. Some elements are nil.
func (v *taskView) allTextBlocks() []*textBlock {
	texts := slices.Concat(v.Texts, v.Values)
	for _, row := range slices.Backward(v.Life.Rows) {
		texts = append(texts, row.Value)
	}
	return texts
}

// labelLink is a link to the tasks that have the same label.
type labelLink struct{ Text, To string }

func (h *Handler) loadTaskPage(r *http.Request) (string, any, error) {
	ctx, id := r.Context(), pathTaskID(r)
	index := h.cfg.Node.Position().Index
	t, err := h.getTask(ctx, id)
	if problem.FromError(err).Reason == reason.Forgotten {
		return h.loadRemovedTaskPage(r, id, err)
	}
	if err != nil {
		return "", nil, err
	}
	facts, complete, err := h.taskEvents.read(ctx, h.events, t)
	if err != nil {
		return "", nil, err
	}
	// The task may have changed since it was read. Read it again, so that it is not older than its
	// events.
	if n := len(facts.Events); n > 0 && facts.Events[n-1].GetIndex() > index {
		if t, err = h.getTask(ctx, id); err != nil {
			return "", nil, err
		}
	}
	if t.GetState() == taskraftv1.TaskState_READY && viewerScope(ctx, rights.Watch).Queue(t.GetSpec().GetQueue()) { // the task's submitter may be allowed to see the task but not its queue
		q, err := h.queues.GetQueue(ctx, &taskraftv1.GetQueueRequest{Name: t.GetSpec().GetQueue(), Consistency: stale})
		if err != nil {
			return "", nil, err
		}
		facts.Queue = q.GetQueue()
	}
	facts.ErrorsHidden = h.hidesErrors(ctx, t)
	facts.Leaders = mergeLeaderChanges(facts.Leaders, h.leaderLog.leaders())
	v := &taskView{Task: t, Own: h.isOwnTask(ctx, id), Command: cmdline.FromPayload(t.GetSpec().GetKind(), t.GetSpec().GetPayload())}
	v.Related = h.loadRelations(r, t)
	v.Output = h.loadOutputCards(r, t)
	var output []byte
	if len(v.Output.Links) == 0 && v.Output.Fault == "" && len(t.GetSteps()) < longHistorySteps {
		output = h.liveOutput(r, t)
	}
	h.addProgress(r, t)
	v.Life = h.newTimelineView(r, t, facts)
	v.Life.Reading = !complete
	v.Texts, v.Values = taskTextBlocks(t, output, v.Output.hasCompleteLastAttempt(t)), publishedValues(t, v.Life.Flow)
	h.addPreviews(r, id, v.allTextBlocks())
	v.Trace = h.taskStackTrace(ctx, t)
	v.Graph = h.loadPipeline(ctx, t, v.Related)
	v.Place = h.describeQueuePosition(ctx, t)
	for _, x := range v.Texts {
		x.To = fmt.Sprintf("ui/tasks/%d/%s", id, x.Part)
	}
	for key, value := range t.GetSpec().GetLabels() {
		v.Labels = append(v.Labels, labelLink{revealInvisible(key + "=" + value), pageURL("ui/tasks", url.Values{"label": {formatLabel(key, value)}})})
	}
	slices.SortFunc(v.Labels, func(a, b labelLink) int { return strings.Compare(a.Text, b.Text) })
	return "Task " + strconv.FormatUint(id, 10), v, nil
}

// loadRemovedTaskPage builds the page of a removed task from its events. It returns removedErr if
// the events do not describe the task.
func (h *Handler) loadRemovedTaskPage(r *http.Request, id uint64, removedErr error) (string, any, error) {
	ctx := r.Context()
	facts, complete, err := h.taskEvents.read(ctx, h.events, &taskraftv1.Task{Id: id})
	if err != nil {
		return "", nil, err
	}
	t := timeline.TaskFromEvents(id, facts.Events)
	if t == nil {
		return "", nil, removedErr
	}
	facts.KnownFrom = time.Time{} // all of the task's events are retained
	v := &taskView{Task: t, Removed: true, Life: h.newTimelineView(r, t, facts), Related: new(taskRelations), Trace: parseStackTrace(t.GetError())}
	v.Life.Reading = !complete
	return "Task " + strconv.FormatUint(id, 10), v, nil
}

func (h *Handler) getTask(ctx context.Context, id uint64) (*taskraftv1.Task, error) {
	resp, err := h.tasks.GetTask(ctx, &taskraftv1.GetTaskRequest{Id: id, Consistency: stale})
	return resp.GetTask(), err
}

// pathTaskID returns the task id in a request's path. For an invalid id it returns 0, and the API's
// error then explains what an id is.
func pathTaskID(r *http.Request) uint64 {
	id, err := strconv.ParseUint(r.PathValue("id"), 10, 64)
	if err != nil {
		return 0
	}
	return id
}

// hidesErrors reports whether the API leaves out a task's errors and values for the viewer.
func (h *Handler) hidesErrors(ctx context.Context, t *taskraftv1.Task) bool {
	return !viewerScope(ctx, rights.Read).Queue(t.GetSpec().GetQueue()) && !h.isOwnTask(ctx, t.GetId())
}

// isOwnTask reports whether the viewer's token created a task.
func (h *Handler) isOwnTask(ctx context.Context, id uint64) (own bool) {
	caller := auth.FromContext(ctx)
	if caller == nil || caller.Token == nil {
		return false
	}
	h.readState(ctx, func(m stateview.View) {
		t, _ := m.Task(id)
		own = t != nil && caller.IsCreator(t.Maker)
	})
	return own
}
