package record

import (
	"cmp"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// KeyScope is the queue and kind that a unique key or an idempotency key belongs to, from feature
// level 8 on.
type KeyScope struct{ Queue, Kind string }

// Hash returns a hash of the scope, which is never 0. Stored idempotency keys contain it, so it must
// never change.
func (s KeyScope) Hash() uint64 { return max(uint64(base.Hash(0).Text(s.Queue).Text(s.Kind)), 1) }

// KeyScope returns the scope of t's unique key and request id, which stays the same if t moves to
// another queue.
func (t *Task) KeyScope() KeyScope {
	if t.Extras == nil {
		return KeyScope{t.Queue, t.Kind}
	}
	return KeyScope{cmp.Or(t.Extras.KeyQueue, t.Queue), t.Kind}
}

// KeyQuery selects the tasks that were submitted with a unique key. It is comparable.
type KeyQuery struct {
	Key     string
	Queue   string // the queue of the key's scope; "" matches all
	Kind    string
	HasKind bool // false matches all kinds, which may be empty
}

// In returns the query for the same key in one scope.
func (q KeyQuery) In(scope KeyScope) KeyQuery { return KeyQuery{q.Key, scope.Queue, scope.Kind, true} }

// Scope returns the only scope that q can match. ok is false if it can match several.
func (q KeyQuery) Scope() (scope KeyScope, ok bool) {
	return KeyScope{q.Queue, q.Kind}, q.Queue != "" && q.HasKind
}

// Matches reports whether t was submitted with the key, in a scope that q selects.
func (q KeyQuery) Matches(t *Task) bool {
	if t.Extras == nil || t.Extras.UniqueKey != q.Key {
		return false
	}
	return (q.Queue == "" || q.Queue == t.KeyScope().Queue) && (!q.HasKind || q.Kind == t.Kind)
}
