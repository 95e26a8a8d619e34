package model

import (
	"maps"
	"slices"
)

// Child tasks from feature level 5 on (docs/guides/workflows.md). A cascade takes one entry, unless the
// model is told otherwise (FollowCascades).

// waiterOf returns the call with which an unfinished task waits for a child, or nil.
func (m *Machine) waiterOf(caller, child uint64) *wait {
	if t := m.tasks[caller]; t != nil && !t.Terminal() {
		for _, w := range t.waits {
			if w.task == child {
				return w
			}
		}
	}
	return nil
}

// above returns the tasks that wait for t, directly or through each other.
func (m *Machine) above(t *Task) (callers []*Task) {
	for m.waiterOf(t.Follows, t.ID) != nil {
		t = m.tasks[t.Follows]
		callers = append(callers, t)
	}
	return callers
}

// findTurn decides whether a child runs in the turn of a caller.
func (m *Machine) findTurn(t *Task) {
	if m.level < 5 || !t.child {
		return
	}
	nested := slices.ContainsFunc(m.above(t), func(c *Task) bool { return c.line() == t.line() && c.Attempts > 0 })
	t.displaced = t.displaced || nested != t.nested
	t.nested, t.turnKnown = nested, true
}

// findTurns is findTurn for t now, and for the tasks below it after the command.
func (m *Machine) findTurns(t *Task) {
	m.findTurn(t)
	for _, w := range t.calls() {
		m.toReview(w.task, m.reviews[w.task])
	}
}

// giveUp has a child cancelled that its caller does not wait for any more.
func (m *Machine) giveUp(child uint64) {
	if m.level < 5 {
		m.later = append(m.later, chore{"cancel", child})
	} else {
		m.toReview(child, 0)
	}
}

func (m *Machine) toReview(child, resumedBy uint64) {
	m.reviews[child] = resumedBy
	m.later = append(m.later, chore{"review", child})
}

// review brings a child in line with its caller, if that is still to be done.
func (m *Machine) review(id uint64) bool {
	by, due := m.reviews[id]
	if due {
		m.reviewsLeft--
	}
	delete(m.reviews, id)
	t, w := m.tasks[id], m.waiterOf(by, id)
	switch alive := t != nil && !t.Terminal() && !t.stopsForGood(); {
	case !due:
	case alive && m.waiterOf(t.Follows, id) == nil:
		if !m.bidFarewell(t) {
			m.cancelOne(id, "caller")
		}
	case alive:
		m.findTurns(t)
	case w == nil || m.tasks[by].Attempts == 0:
	case t == nil || t.State == Succeeded || m.missesResult(t.steps):
		before := m.catchUp(m.tasks[by])
		m.answerCall(m.tasks[by], w)
		m.wakeFor(m.tasks[by], before)
	case t.stopsForGood():
		w.resume = true
	case !t.child || m.meetsOrder(m.tasks[by], t.Queue) || m.hasRoom(t.Queue, t.level(), load{1, m.weight(t)}):
		w.resume = false
		m.retryTask(t, false)
	default:
		m.touch(t)
		w.resume, t.deferral = false, &deferral{queue: t.Queue, bytes: m.weight(t)}
	}
	return due
}

// reviewAll is what a tick does, newest task first.
func (m *Machine) reviewAll() {
	for len(m.reviews) > 0 && m.reviewsLeft > 0 {
		m.review(slices.Max(slices.Collect(maps.Keys(m.reviews))))
	}
}

// siblings returns the other unfinished tasks of t's fan-out, by id.
func (m *Machine) siblings(t *Task) (placed, held []*Task) {
	for _, o := range m.live {
		switch {
		case o == t || o.Terminal() || o.atOnce == 0 || o.Follows != t.Follows || o.fanOut != t.fanOut:
		case o.heldBack:
			held = append(held, o)
		default:
			placed = append(placed, o)
		}
	}
	return placed, held
}

// joinsHeld reports whether a new or retried child has to wait for a place in its fan-out.
func (m *Machine) joinsHeld(t *Task) bool {
	if t.atOnce == 0 {
		return false
	}
	placed, held := m.siblings(t)
	return len(placed) >= t.atOnce || len(held) > 0
}

// misplaced returns a held child that should get a place, or a later one that has to give up its place first.
func (m *Machine) misplaced() *Task {
	for _, t := range m.live {
		if !t.heldBack || t.atOnce == 0 {
			continue
		}
		placed, held := m.siblings(t)
		if len(held) > 0 && held[0].ID < t.ID {
			continue
		}
		if len(placed) < t.atOnce {
			return t
		}
		for _, o := range slices.Backward(placed) {
			if o.ID > t.ID && o.idle() && o.Attempts == 0 {
				return o
			}
		}
	}
	return nil
}

// sharePlaces gives the places of each fan-out to its oldest children.
func (m *Machine) sharePlaces() {
	for t := m.misplaced(); t != nil && m.placesLeft > 0; t = m.misplaced() {
		m.placesLeft--
		m.touch(t)
		if t.heldBack = !t.heldBack; t.heldBack {
			t.State = Scheduled
		} else if t.Eligible <= m.now {
			t.Eligible = m.now
			m.ready(t)
		}
	}
}

// handDownLimits gives existing children the limits of their calls, when the table reaches level 5.
func (m *Machine) handDownLimits() {
	for _, caller := range m.all {
		calls := caller.calls()
		for _, s := range caller.steps {
			if s.wait != nil && s.error != "" && s.fence == 0 && caller.State != Succeeded {
				calls = append(calls, s.wait)
			}
		}
		for _, w := range calls {
			if t := m.tasks[w.task]; t != nil {
				t.fanOut, t.atOnce = w.group, w.limit
			}
		}
	}
}
