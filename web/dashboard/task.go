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
	"github.com/taskraft/taskraft/internal/explain/tasklife"
	"github.com/taskraft/taskraft/internal/input/cmdline"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/web/problem"
)

// longHistory is the number of steps from which a page does not ask for liveOutput, whose answer would have them all.
const longHistory = 1000

// taskView is one task with all that became of it.
type taskView struct {
	*taskraftv1.Task
	Own     bool   // the viewer's token has made it
	Removed bool   // its record is, and only events tell of it
	Command string // the line of a program
	Life    *lifeLine
	Related *relations
	Output  outputCards
	Texts   []*text
	Trace   *stackTrace
	Values  []*text // that a workflow has published
	Graph   *pipeline
	Place   string // in its queue
	Labels  []labelLink
}

// Self is the task among its relations.
func (v *taskView) Self() node {
	return node{v.GetId(), visible(nameOf(v.GetSpec().GetKind(), v.GetSpec().GetPayload())), state(v.GetState())}
}

// Waiting reports whether the task's start time and priority can be changed.
func (v *taskView) Waiting() bool { return slices.Contains(waiting, v.GetState().String()) }

// Suspended reports whether the task is a workflow that waits for a step, or for room for its children.
func (v *taskView) Suspended() bool {
	return v.GetParkedFor() != nil || tasklife.DeferralReason(v.Task) != "" && v.GetState() != taskraftv1.TaskState_READY
}

// Delayed reports whether only its start time or its backoff keeps the task from being ready.
func (v *taskView) Delayed() bool {
	return v.GetState() == taskraftv1.TaskState_SCHEDULED && !v.Suspended() && v.GetWaitsFor() == 0 && !v.GetHeld()
}

// Long reports whether there is so much text that people search in it.
func (v *taskView) Long() bool {
	return slices.ContainsFunc(v.Texts, func(x *text) bool { return x.Folded != "" }) ||
		slices.ContainsFunc(v.Output.Cards, func(c *outputCard) bool { return c.Folded != nil || c.GetSize() > headBytes })
}

// Doing is what a workflow is doing now.
func (v *taskView) Doing() []tasklife.Part { return tasklife.Activities(v.Task, 0) }

// Retryable reports whether the task's state allows a manual retry.
func (v *taskView) Retryable() bool {
	return !v.Removed && slices.Contains(failed, v.GetState().String())
}

// allTexts returns the page's values, the most important first. Some are nil.
func (v *taskView) allTexts() []*text {
	texts := slices.Concat(v.Texts, v.Values)
	for _, row := range slices.Backward(v.Life.Rows) {
		texts = append(texts, row.Value)
	}
	return texts
}

// labelLink leads to the tasks with the same label.
type labelLink struct{ Text, To string }

func (h *Handler) task(r *http.Request) (string, any, error) {
	ctx, id := r.Context(), taskID(r)
	index := h.cfg.Node.Position().Index
	t, err := h.taskNow(ctx, id)
	if problem.FromError(err).Reason == reason.Forgotten {
		return h.removedTask(r, id, err)
	}
	if err != nil {
		return "", nil, err
	}
	facts, complete, err := h.trails.read(ctx, h.events, t)
	if err != nil {
		return "", nil, err
	}
	if n := len(facts.Events); n > 0 && facts.Events[n-1].GetIndex() > index { // the record must not be older than the events
		if t, err = h.taskNow(ctx, id); err != nil {
			return "", nil, err
		}
	}
	if t.GetState() == taskraftv1.TaskState_READY && scopeOf(ctx, rights.Watch).Queue(t.GetSpec().GetQueue()) { // its submitter may see only the task
		q, err := h.queues.GetQueue(ctx, &taskraftv1.GetQueueRequest{Name: t.GetSpec().GetQueue(), Consistency: stale})
		if err != nil {
			return "", nil, err
		}
		facts.Queue = q.GetQueue()
	}
	facts.ErrorsHidden = h.hidesErrors(ctx, t)
	facts.Leaders = sooner(facts.Leaders, h.led.leaders())
	v := &taskView{Task: t, Own: h.made(ctx, id), Command: cmdline.FromPayload(t.GetSpec().GetKind(), t.GetSpec().GetPayload())}
	v.Related = h.relations(ctx, t)
	v.Output = h.outputCards(r, t)
	var output []byte
	if len(v.Output.Links) == 0 && v.Output.Fault == "" && len(t.GetSteps()) < longHistory {
		output = h.liveOutput(r, t)
	}
	h.addLive(r, t)
	v.Life = h.lineOf(r, t, facts)
	v.Life.Reading = !complete
	v.Texts, v.Values = textsOf(t, output, v.Output.hasLast(t)), publishedValues(t, v.Life.Flow)
	h.addPreviews(r, id, v.allTexts())
	v.Trace, v.Graph, v.Place = h.traceOfTask(ctx, t), h.pipelineOf(ctx, t, v.Related), h.placeOf(ctx, t)
	for _, x := range v.Texts {
		x.To = fmt.Sprintf("ui/tasks/%d/%s", id, x.Part)
	}
	for key, value := range t.GetSpec().GetLabels() {
		v.Labels = append(v.Labels, labelLink{visible(key + "=" + value), address("ui/tasks", url.Values{"label": {labelText(key, value)}})})
	}
	slices.SortFunc(v.Labels, func(a, b labelLink) int { return strings.Compare(a.Text, b.Text) })
	return "Task " + strconv.FormatUint(id, 10), v, nil
}

// removedTask shows what events still tell of a task whose record is removed; gone is the answer if
// they do not.
func (h *Handler) removedTask(r *http.Request, id uint64, gone error) (string, any, error) {
	ctx := r.Context()
	facts, complete, err := h.trails.read(ctx, h.events, &taskraftv1.Task{Id: id})
	if err != nil {
		return "", nil, err
	}
	t := tasklife.TaskFromEvents(id, facts.Events)
	if t == nil {
		return "", nil, gone
	}
	facts.KnownFrom = time.Time{} // all of its events are kept
	v := &taskView{Task: t, Removed: true, Life: h.lineOf(r, t, facts), Related: new(relations), Trace: traceOf(t.GetError())}
	v.Life.Reading = !complete
	return "Task " + strconv.FormatUint(id, 10), v, nil
}

func (h *Handler) taskNow(ctx context.Context, id uint64) (*taskraftv1.Task, error) {
	resp, err := h.tasks.GetTask(ctx, &taskraftv1.GetTaskRequest{Id: id, Consistency: stale})
	return resp.GetTask(), err
}

// taskID is that of a page's address; 0 if it is none: the API's error explains what an id is.
func taskID(r *http.Request) uint64 {
	id, err := strconv.ParseUint(r.PathValue("id"), 10, 64)
	if err != nil {
		return 0
	}
	return id
}

// hidesErrors reports whether the API leaves out a task's errors and values for the viewer.
func (h *Handler) hidesErrors(ctx context.Context, t *taskraftv1.Task) bool {
	return !scopeOf(ctx, rights.Read).Queue(t.GetSpec().GetQueue()) && !h.made(ctx, t.GetId())
}

// made reports whether a task was made with the token of who looks at it.
func (h *Handler) made(ctx context.Context, id uint64) (own bool) {
	caller := auth.FromContext(ctx)
	if caller == nil || caller.Token == nil {
		return false
	}
	h.table(ctx, func(m stateview.View) {
		t, _ := m.Task(id)
		own = t != nil && caller.IsCreator(t.Maker)
	})
	return own
}
