package dashboard

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/internal/calls/httprecord"
	"github.com/taskraft/taskraft/internal/explain/effects"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// taskPreview is what an action would do to tasks, over all its targets.
type taskPreview struct {
	*taskraftv1.PreviewTasksResponse
	// targets has the action's targets, narrowed to the tasks of the preview.
	targets []string
	index   uint64 // the log index that the preview reflects
}

// shownPreview is the summary of a preview that its confirmation form posts back, as JSON in the field
// "shown".
type shownPreview struct {
	Count   uint64 `json:"n"`
	Related uint64 `json:"r,omitzero"`
	// LastFinish is when the last of the tasks to retry finished, in Unix nanoseconds.
	LastFinish int64 `json:"f,omitzero"`
	// Blocked counts the tasks that wait for other tasks.
	Blocked    uint64 `json:"b,omitzero"`
	Reversible bool   `json:"v,omitzero"`
	UndoFilter string `json:"u,omitzero"`
}

func (p *taskPreview) summary() shownPreview {
	s := shownPreview{Count: p.Count, Related: effects.CountRelated(p.PreviewTasksResponse), Blocked: p.GetScheduledFor().GetParents(), Reversible: p.Reversible}
	if p.LastFinishTime != nil {
		s.LastFinish = p.LastFinishTime.AsTime().UnixNano()
	}
	if len(p.UndoFilter) <= maxUndoFilterBytes {
		s.UndoFilter = p.UndoFilter
	}
	return s
}

func (s shownPreview) String() string {
	text, _ := json.Marshal(s) // cannot fail for this type
	return string(text)
}

// shown returns the summary of the preview that the user has confirmed.
func (a *actionForm) shown() (s shownPreview) {
	_ = json.Unmarshal([]byte(a.Get("shown")), &s) // a malformed summary has shown no task, and so allows nothing
	return s
}

// loadPreview returns the preview of an action, as of the log index or later.
func (h *Handler) loadPreview(ctx context.Context, a *actionForm, index uint64) (*taskPreview, error) {
	total := &taskPreview{PreviewTasksResponse: new(taskraftv1.PreviewTasksResponse)}
	for _, req := range a.previewRequests() {
		req.MinIndex = index
		p, err := h.tasks.PreviewTasks(ctx, req)
		if err != nil {
			return nil, err
		}
		effects.Add(total.PreviewTasksResponse, p)
		total.index = max(total.index, p.GetPosition().GetIndex())
		switch {
		case p.GetCount() == 0:
		case a.subject == taskSubject:
			for _, t := range slices.Backward(p.GetTasks()) { // parents come before their dependents
				total.targets = append(total.targets, strconv.FormatUint(t.GetId(), 10))
			}
		case a.filterPrefix != "":
			total.targets = append(total.targets, strings.TrimPrefix(req.Filter, a.filterPrefix))
		default:
			total.targets = append(total.targets, cmp.Or(p.GetFilter(), req.Filter))
		}
	}
	// Undoing the cancellation of a batch would take more than a retry of its tasks.
	total.Reversible = total.Reversible && a.filterPrefix == ""
	return total, nil
}

// previewRequests returns a request for all target tasks, or one for each filter.
func (a *actionForm) previewRequests() (requests []*taskraftv1.PreviewTasksRequest) {
	newRequest := func() *taskraftv1.PreviewTasksRequest {
		req := &taskraftv1.PreviewTasksRequest{Action: a.preview, Dependents: new(true), FromStep: a.Get("from_step"), Consistency: stale}
		if a.preview == actionUpdate {
			req.Changes = a.previewedChanges()
		}
		requests = append(requests, req)
		return req
	}
	if a.subject != taskSubject {
		for _, target := range a.targets {
			newRequest().Filter = a.filterPrefix + target
		}
		return requests
	}
	req := newRequest()
	for _, target := range a.targets {
		id, _ := strconv.ParseUint(target, 10, 64) // an invalid id yields 0, which names no task
		req.Ids = append(req.Ids, id)
	}
	return requests
}

// previewedChanges returns the changes of a bulk update. It returns nil for a priority that is no number,
// which the API then rejects.
func (a *actionForm) previewedChanges() *taskraftv1.TaskChanges {
	if a.verb == "filter.now" {
		return &taskraftv1.TaskChanges{Start: &taskraftv1.TaskChanges_Delay{Delay: durationpb.New(0)}}
	}
	priority, err := strconv.ParseInt(a.trimmed("priority"), 10, 32)
	if err != nil {
		return nil
	}
	return &taskraftv1.TaskChanges{Priority: new(int32(priority))}
}

// checkPreview is the precondition that an action affects no more than its preview has shown. It may affect
// less, because a busy queue changes faster than a user can confirm.
func (h *Handler) checkPreview(ctx context.Context, a *actionForm, index uint64) (uint64, *httprecord.Response) {
	p, err := h.loadPreview(ctx, a, index)
	if err != nil {
		return index, errorResponse(errorStatus(err))
	}
	var change string
	switch shown, current := a.shown(), p.summary(); {
	case current.Count == 0 && !a.isSingleRetry():
		change = "none of the tasks is still as the preview has shown it"
	case current.Count > max(shown.Count, 1), current.Related > shown.Related:
		change = "it would now affect more tasks than the preview has shown"
	case current.LastFinish > shown.LastFinish && a.subject == nil:
		change = "some of the tasks have been retried since the preview"
	case shown.Reversible && !current.Reversible:
		change = "the tasks have changed since the preview, and it could no longer be undone"
	default:
		return p.index, nil
	}
	return p.index, errorResponse(http.StatusConflict, "Nothing was done, because "+change+".")
}

// isSingleRetry reports whether the action retries one task by its id. The API explains why it rejects such a
// retry, and may let the user force it, so the preview does not stop it.
func (a *actionForm) isSingleRetry() bool {
	return a.subject == taskSubject && a.preview == actionRetry && len(a.targets) == 1
}
