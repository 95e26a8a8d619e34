package dashboard

import (
	"crypto/rand"
	"net/http"
	"slices"
	"sync"
	"time"
)

const (
	undoTTL        = 10 * time.Minute
	maxStoredUndos = 1000
)

// undoAction is an action that takes back another one. Only the message after that one offers it.
type undoAction struct {
	Verb, Back string
	Targets    []string
	Said       string // what the action did, with the name of what it was done to; "" for tasks
}

// undoStore are those that pages may still offer. An address has only the number of one, so that no link
// of somebody else can put a button onto a page.
type undoStore struct {
	mu   sync.Mutex
	list []storedUndo // oldest first
}

type storedUndo struct {
	undoAction
	code      string
	createdAt time.Time
}

// put returns the number of an undo, "" for none.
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

// get returns an undo by its number; nil if it is too late, or another master has it.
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

// prepareUndo returns what would take an action back, as things are before it.
func (h *Handler) prepareUndo(r *http.Request, verb string, targets []string) undoAction {
	switch lead, _ := h.cfg.Node.Leader(); {
	case verb == "cluster.transfer" && lead.Name != "":
		return undoAction{Verb: verb, Targets: []string{lead.Name}}
	case verb == "filter.cancel" || verb == "filter.purge":
		// Ended tasks are retried one by one: that is no way back for thousands.
		found, err := h.matchingTasks(r.Context(), verb, targets[0], pageSize+1)
		if err != nil || len(found) > pageSize {
			return undoAction{}
		}
		return undoAction{Verb: "task.retry", Targets: taskIDs(found)}
	}
	return undoAction{Verb: actions[verb].undoVerb, Targets: targets}
}
