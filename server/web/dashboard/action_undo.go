package dashboard

import (
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/calls/httprecord"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// An undo is an ordinary action, whose form the dashboard fills in and confirms. It is therefore bound to the
// state that the first action has left, and takes effect once. It is offered only if it restores the earlier
// state.

// prepareUndo returns the fields of the form that reverses an action, or nil. resp is the API's response for
// the first target, and index the log index of the action.
func (h *Handler) prepareUndo(r *http.Request, a *actionForm, resp *httprecord.Response, index uint64) url.Values {
	var fields url.Values
	if a.undo != nil {
		if after := a.subject.newRecord(); decodeResponse(resp, after) {
			fields = a.undo(parseRevision(a.Get("seen")), after)
		}
	} else if a.shown().Reversible {
		fields = h.undoCancellation(r, a, index)
	}
	if fields == nil {
		return nil
	}
	if !fields.Has("target") {
		fields["target"] = a.targets
	}
	fields.Set("back", a.back)
	fields.Set("yes", "1")
	fields.Set("intent", newIntent())
	return fields
}

// undoWith returns the undo of an action whose opposite is the action verb.
func undoWith(verb string) func(revision, proto.Message) url.Values {
	return func(_ revision, after proto.Message) url.Values {
		return url.Values{"verb": {verb}, "seen": {formatRevision(after)}}
	}
}

// undoQueuePause has no undo for a queue with a hold, which resuming it would end too.
func undoQueuePause(before revision, after proto.Message) url.Values {
	if before.Has(aspectHold) || before.Has(aspectPause) || newRevision(after).Has(aspectHold) {
		return nil
	}
	return undoWith("queue.resume")(before, after)
}

// undoQueueResume restores a pause with its end. It has no undo for a hold, which only a handler can set.
func undoQueueResume(before revision, after proto.Message) url.Values {
	if before.Has(aspectHold) || !before.Has(aspectPause) {
		return nil
	}
	fields := undoWith("queue.pause")(before, after)
	if end := before.Get(aspectPause); end != pausedIndefinitely {
		fields.Set("until", end)
	}
	return fields
}

func undoTransfer(before revision, after proto.Message) url.Values {
	oldLeader, _, _ := strings.Cut(before.Get(aspectLeader), " ")
	if oldLeader == "" {
		return nil
	}
	fields := undoWith("cluster.transfer")(before, after)
	fields.Set("target", oldLeader)
	return fields
}

// undoCancellation returns the retry of the tasks that an action has just cancelled. It returns nil unless the
// viewer may retry them, and the retry would now bring back all of them with their dependents.
func (h *Handler) undoCancellation(r *http.Request, cancellation *actionForm, index uint64) url.Values {
	shown := cancellation.shown()
	verb, targets := "filter.retry", []string{shown.UndoFilter}
	if cancellation.subject == taskSubject {
		verb, targets = "task.retry", cancellation.targets
	}
	undo := &actionForm{form: new(form), action: actions[verb], verb: verb, targets: targets}
	p, err := h.loadPreview(r.Context(), undo, index)
	if err != nil || p.Count != shown.Count || p.summary().Related < shown.Related {
		return nil
	}
	isForbidden := func(g *taskraftv1.AffectedTasks) bool {
		return g.GetRelation() == taskraftv1.TaskRelation_RELATION_SELECTED && !requestViewer(r).May("operate", g.GetQueue())
	}
	if slices.ContainsFunc(p.Affected, isForbidden) {
		return nil
	}
	fields := url.Values{"verb": {verb}, "target": p.targets, "shown": {p.summary().String()}, "restores": {"1"}}
	if undo.subject == taskSubject {
		for _, t := range slices.Backward(p.Tasks) {
			fields.Add("seen", aspectGeneration+"="+strconv.FormatUint(uint64(t.GetGeneration()), 10))
		}
	}
	return fields
}
