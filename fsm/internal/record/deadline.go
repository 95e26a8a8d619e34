package record

import "github.com/taskraft/taskraft/fsm/internal/base"

// HasExpired reports whether it is too late for t to start.
func (t *Task) HasExpired(now int64) bool {
	at := t.Expiry()
	return at != 0 && at <= now
}

// Expiry returns the time from which t may no longer start, or 0 if there is none. Up to three
// deadlines are involved:
//   - ExpiresAt applies only to the first attempt after a submit or a manual retry.
//   - TimeLimitAt applies to every attempt. If both deadlines apply, the earlier one counts.
//   - A task that a broadcast has created for one worker ignores both. Its deadline for every
//     attempt is Target.Until.
func (t *Task) Expiry() int64 {
	if x := t.Target(); x != nil {
		return x.Until
	}
	if t.Attempts > 0 {
		return t.TimeLimitAt()
	}
	return base.Earliest(t.ExpiresAt, t.TimeLimitAt())
}

// TimeLimitAt returns the deadline of the whole task, over all of its attempts, or 0. Compensations
// have no deadline.
func (t *Task) TimeLimitAt() int64 {
	if t.Extras.IsPlain() || t.MustCompensate() {
		return 0
	}
	return t.Extras.TimeLimitAt
}

// IsPastTimeLimit reports whether the deadline of the whole task has passed.
func (t *Task) IsPastTimeLimit(now int64) bool { return t.TimeLimitAt() != 0 && t.TimeLimitAt() <= now }

// NextDeadline returns when the next timer of t fires, such as its start time, expiry or timeout. 0 means never.
func (t *Task) NextDeadline() int64 {
	switch t.State {
	case Scheduled:
		if s := t.Steps(); s.Parked {
			return base.Earliest(base.Earliest(s.nextDeadline(), t.Extras.Deferral.GetUntil()), t.Expiry())
		}
		if at := t.Expiry(); (at != 0 && at < t.EligibleAt) || t.IsBlocked() {
			return at
		}
		return t.EligibleAt
	case Ready:
		return t.Expiry()
	case Running, Stopping:
		return t.Deadline
	default:
		return 0
	}
}

// nextDeadline returns when a timer wakes the suspended task, or 0.
func (s *Steps) nextDeadline() int64 {
	at := base.Earliest(s.WakeAt, s.Handler.ReplayAt)
	if w := s.NextTimer(); w != nil {
		return base.Earliest(w.Until, at)
	}
	return at
}
