package dashboard

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/server/web/problem"
)

const (
	previewTaskCount = 8 // tasks that a preview lists individually
	// maxPreviewTasks limits how many tasks a preview reads for each target, to count them by queue
	// and state.
	maxPreviewTasks = 5000
)

// confirmation is the page that asks the user to confirm an action, and previews what it would
// change.
type confirmation struct {
	Verb, Yes, Back string
	Hint            string // further effects of the action
	Priority        string // the new priority of the tasks
	FromStep        string // the step at which a retry starts
	// Risk is the API's reason for rejecting a retry that the user can still force.
	Risk    string
	Targets []string
	Groups  []affectedGroup
	Reasons []string // counts of the SCHEDULED tasks by the reason why they wait, such as "40 delayed"
	// Sorted is the number of tasks that are counted in Groups. It can be less than Count.
	Sorted     int
	Count      int // the number of objects that the action would change
	First      []*taskraftv1.Task
	Spared     int // selected tasks that the action does not apply to
	Dependents bool
	Final      bool // the action cannot be undone
}

// affectedGroup counts the affected tasks of one queue in one state.
type affectedGroup struct {
	Queue string
	State taskraftv1.TaskState
	Count int
}

// showConfirmation responds with the confirmation page of an action.
func (h *Handler) showConfirmation(w http.ResponseWriter, r *http.Request, verb string, targets []string, back string) {
	a := actions[verb]
	c := &confirmation{Verb: verb, Yes: a.confirmButton, Priority: r.PostForm.Get("priority"), Back: back, Targets: targets, Count: len(targets)}
	if kind, _, _ := strings.Cut(verb, "."); kind == "task" || kind == "filter" || kind == "dead" || kind == "batch" {
		if status, message := h.previewAction(r, c); message != "" {
			h.showError(w, r, status, message)
			return
		}
	}
	question, hint, _ := strings.Cut(fmt.Sprintf(a.confirmPrompt, describeTargets(verb, c.Targets, c.Count)), "? ")
	c.Hint = hint
	if verb == "task.retry" && r.PostForm.Get("from_step") != "" {
		c.FromStep = r.PostForm.Get("from_step")
		question = strings.TrimSuffix(question, "?") + " from step " + shortenText(c.FromStep)
	}
	v := h.newPageView(r, "confirm", strings.TrimSuffix(question, "?")+"?")
	v.Data = c
	h.render(w, http.StatusOK, v)
}

// previewAction fills in c with the tasks that its action would change. On failure it returns an
// HTTP status and a message for the user.
func (h *Handler) previewAction(r *http.Request, c *confirmation) (status int, message string) {
	var all []*taskraftv1.Task
	c.Dependents = actions[c.Verb].isRetry()
	if strings.HasPrefix(c.Verb, "task.") {
		all, c.Spared = h.eligibleTasks(r.Context(), c.Verb, c.Targets)
		if len(all) == 0 {
			return http.StatusConflict, "Nothing to do: " + skippedText(c.Verb, c.Spared)
		}
		c.Targets, c.Count = taskIDs(all), len(all)
	} else {
		c.Count = 0
		var scheduledCounts []*taskraftv1.ScheduledCounts
		for i, target := range c.Targets {
			matches, err := h.matchingTasks(r.Context(), c.Verb, target, maxPreviewTasks)
			if err != nil {
				return http.StatusBadRequest, problem.FromError(err).Detail
			}
			if len(matches) == 0 {
				continue
			}
			if c.Verb == "batch.cancel" { // cancelling a batch affects all its tasks, even those added after the preview
				c.Count += max(h.countUnfinishedInBatch(r.Context(), target), len(matches))
				all = append(all, matches...)
				continue
			}
			if actions[c.Verb].targetField == "filter" && !strings.Contains(target, "id<=") { // bound the filter, so that tasks submitted after the preview are not affected
				c.Targets[i] = strings.TrimSpace(fmt.Sprintf("%s id<=%d", target, matches[0].GetId()))
				c.Final = len(matches) > pageSize && (c.Verb == "filter.cancel" || c.Verb == "filter.purge")
			}
			affected, status, message := h.countAffected(r, c.Verb, c.Targets[i])
			if message != "" {
				return status, message
			}
			all = append(all, matches...)
			c.Count += int(affected.GetCount())
			scheduledCounts = append(scheduledCounts, affected.GetScheduledFor())
		}
		c.Reasons = describeByReason(scheduledCounts)
		if len(all) == 0 {
			return http.StatusConflict, "Nothing to do: no task matches any more. This action leaves out archived tasks."
		}
	}
	c.Sorted = len(all)
	c.First = all[:min(len(all), previewTaskCount)]
	c.Groups = groupByQueueAndState(all)
	return 0, ""
}

// eligibleTasks returns the target tasks whose state the action applies to, and the number of other
// targets.
func (h *Handler) eligibleTasks(ctx context.Context, verb string, targets []string) (out []*taskraftv1.Task, skipped int) {
	for _, t := range targets {
		id, _ := strconv.ParseUint(t, 10, 64) // an invalid id yields 0, which matches no task
		resp, err := h.tasks.GetTask(ctx, &taskraftv1.GetTaskRequest{Id: id, Consistency: stale})
		cancelsDeadSaga := verb == "task.cancel" && resp.GetTask().GetInSaga()
		if err == nil && (cancelsDeadSaga || slices.Contains(actions[verb].states, resp.GetTask().GetState().String())) {
			out = append(out, resp.GetTask())
		} else {
			skipped++
		}
	}
	return out, skipped
}

// skippedText explains why an action skips n tasks.
func skippedText(verb string, n int) string {
	if verb == "task.cancel" {
		return plural(n, "task") + " already finished or removed."
	}
	return plural(n, "task") + " neither dead nor cancelled."
}

// matchingTasks returns up to limit of the newest tasks that match a target, which is a filter, a
// batch or a group of dead tasks.
func (h *Handler) matchingTasks(ctx context.Context, verb, target string, limit int) ([]*taskraftv1.Task, error) {
	var all []*taskraftv1.Task
	token := ""
	for {
		var page interface {
			GetTasks() []*taskraftv1.Task
			GetNextPageToken() string
		}
		var err error
		size := int32(min(limit-len(all), 1000))
		if verb == "batch.cancel" {
			target = "batch=" + target + " state=" + strings.Join(unfinishedStates, ",")
			verb = "filter.cancel"
		}
		if actions[verb].targetField == "filter" { // bulk actions never touch the archive
			page, err = h.tasks.ListTasks(ctx, &taskraftv1.ListTasksRequest{PageSize: size, PageToken: token, Filter: target + " archived=false", Consistency: stale})
		} else {
			page, err = h.dead.ListDead(ctx, &taskraftv1.ListDeadRequest{PageSize: size, PageToken: token, Filter: deadFilter(verb, target), Consistency: stale})
		}
		if err != nil {
			return nil, err
		}
		all = append(all, page.GetTasks()...)
		token = page.GetNextPageToken()
		if token == "" || len(all) >= limit {
			return all, nil
		}
	}
}

// countUnfinishedInBatch returns the number of a batch's unfinished tasks.
func (h *Handler) countUnfinishedInBatch(ctx context.Context, batch string) int {
	id, _ := strconv.ParseUint(batch, 10, 64) // the id is valid, because it has just matched tasks
	resp, err := h.batches.GetBatch(ctx, &taskraftv1.GetBatchRequest{Id: id, Consistency: stale})
	if err != nil {
		return 0 // the batch has just been removed
	}
	b := resp.GetBatch()
	return int(b.GetScheduled() + b.GetReady() + b.GetRunning() + b.GetStopping())
}

func deadFilter(verb, target string) *taskraftv1.DeadFilter {
	f := parseDeadTarget(target)
	if verb == "dead.retry" {
		f = parseGroupTarget(target)
	}
	out := &taskraftv1.DeadFilter{Queue: f["queue"], Group: f["group"]}
	if kind, named := f["kind"]; named {
		out.Kind = &kind
	}
	return out
}

// countAffected asks the leader how many tasks an action would change, with a dry run. On failure
// it returns an HTTP status and a message. The responses of all dry runs name their counts as
// CancelTasksResponse does.
func (h *Handler) countAffected(r *http.Request, verb, target string) (counts *taskraftv1.CancelTasksResponse, status int, message string) {
	body := actionBody(verb, target, r.PostForm)
	body["validate_only"] = true
	status, data := h.callAPIBody(r, http.MethodPost, actions[verb].path, body)
	counts = new(taskraftv1.CancelTasksResponse)
	decoder := protojson.UnmarshalOptions{DiscardUnknown: true}
	if status != http.StatusOK || decoder.Unmarshal(data, counts) != nil {
		return nil, status, apiErrorText(status, data)
	}
	return counts, status, ""
}

// groupByQueueAndState counts tasks by queue and state, the largest group first.
func groupByQueueAndState(tasks []*taskraftv1.Task) []affectedGroup {
	var out []affectedGroup
	for _, t := range tasks {
		i := slices.IndexFunc(out, func(g affectedGroup) bool { return g.Queue == t.GetSpec().GetQueue() && g.State == t.GetState() })
		if i < 0 {
			i = len(out)
			out = append(out, affectedGroup{Queue: t.GetSpec().GetQueue(), State: t.GetState()})
		}
		out[i].Count++
	}
	slices.SortStableFunc(out, func(a, b affectedGroup) int { return b.Count - a.Count })
	return out
}

func taskIDs(tasks []*taskraftv1.Task) []string {
	var out []string
	for _, t := range tasks {
		out = append(out, strconv.FormatUint(t.GetId(), 10))
	}
	return out
}

// describeTargets names the targets of an action for its confirmation prompt. n is the number of
// affected tasks.
func describeTargets(verb string, targets []string, n int) string {
	kind, _, _ := strings.Cut(verb, ".")
	switch {
	case kind == "cluster", kind == "schedule":
		return revealInvisible(targets[0])
	case kind == "batch", kind == "worker", kind == "task" && n == 1:
		return kind + " " + revealInvisible(targets[0])
	}
	return plural(n, "task")
}
