package dashboard

import (
	"crypto/rand"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	undoTTL        = 10 * time.Minute
	maxStoredUndos = 1000
)

// undoAction is an action that reverses another one. Only the success message of that other action
// offers it.
type undoAction struct {
	Verb, Back string
	Targets    []string
	// Said is the success message of the original action, which names its targets. It is "" for an
	// action on tasks.
	Said string
}

// undoStore holds the undo actions that pages may still offer. A URL carries only a random code for
// an action, so that a crafted link cannot put a button onto a page.
type undoStore struct {
	mu   sync.Mutex
	list []storedUndo // oldest first
}

type storedUndo struct {
	undoAction
	code      string
	createdAt time.Time
}

// put stores an undo action and returns its code. It returns "" if x is empty.
func (u *undoStore) put(x undoAction, back string) string {
	if x.Verb == "" {
		return ""
	}
	x.Back = back
	u.mu.Lock()
	defer u.mu.Unlock()
	u.list = slices.DeleteFunc(u.list, func(k storedUndo) bool { return time.Since(k.createdAt) > undoTTL })
	if len(u.list) == maxStoredUndos {
		u.list = slices.Delete(u.list, 0, 1)
	}
	code := rand.Text()
	u.list = append(u.list, storedUndo{x, code, time.Now()})
	return code
}

// get returns the undo action for a code. It returns nil if the action has expired, or if another
// master stored it.
func (u *undoStore) get(code string) *undoAction {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, k := range u.list {
		if k.code == code && time.Since(k.createdAt) <= undoTTL {
			return &k.undoAction
		}
	}
	return nil
}

// prepareUndo returns the action that would reverse verb, or the zero value. Call it before
// performing verb, because it reads the current state.
func (h *Handler) prepareUndo(r *http.Request, verb string, targets []string) undoAction {
	switch lead, _ := h.cfg.Node.Leader(); {
	case verb == "cluster.transfer" && lead.Name != "":
		return undoAction{Verb: verb, Targets: []string{lead.Name}}
	case verb == "filter.cancel" || verb == "filter.purge":
		// Cancelled tasks are retried one by one, so offer no undo for more than a page of them.
		found, err := h.matchingTasks(r.Context(), verb, targets[0], pageSize+1)
		if err != nil || len(found) > pageSize || slices.ContainsFunc(found, compensatesIfCancelled) {
			return undoAction{}
		}
		return undoAction{Verb: "task.retry", Targets: taskIDs(found)}
	case verb == "task.cancel":
		for _, target := range targets {
			id, _ := strconv.ParseUint(target, 10, 64) // the action itself reports an invalid target
			if t, err := h.getTask(r.Context(), id); err == nil && compensatesIfCancelled(t) {
				return undoAction{}
			}
		}
	}
	return undoAction{Verb: actions[verb].undoVerb, Targets: targets}
}

// compensatesIfCancelled reports whether cancelling t has effects that a retry does not undo.
func compensatesIfCancelled(t *taskraftv1.Task) bool { return t.GetInSaga() || t.GetCompensating() }
