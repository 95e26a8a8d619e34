package model

// noteUndelivered handles an attempt whose assignment has not reached its worker, or may not have.
// From feature level 7 on, a running attempt gets its whole timeout again, unless its deadline has
// been moved before. An attempt that has timed out becomes unconfirmed.
func (m *Machine) noteUndelivered(t *Task) {
	switch {
	case m.level < 7:
	case t.State == Running && t.Deadline-t.Started <= t.Timeout:
		m.touch(t)
		deadline := earliest(m.now+t.Timeout, t.deadline())
		if t.Of != 0 {
			deadline = min(deadline, t.Until)
		}
		t.Deadline = max(t.Deadline, deadline)
	case t.Stop == "timed_out":
		m.touch(t)
		t.Unconfirmed = true
	}
}

// takeBack ends an attempt that its worker will never start.
func (m *Machine) takeBack(t *Task) {
	if t.State == Stopping && t.Stop == "cancelled" {
		if t.Saga == SagaExpired || (t.Saga != "" && m.now-t.Started >= t.Timeout) {
			m.noteCutOff(t)
		}
		m.leaveStopping(t)
		return
	}
	if t.State == Stopping {
		m.noteUndelivered(t)
		m.finishStopping(t)
		return
	}
	m.touch(t)
	m.endAttempt(t, "released", "", 0)
	t.clearAttempt()
	t.State = Ready
}

// loseUnconfirmed ends an unconfirmed attempt. It counts as a crash instead of a failure, and the
// task returns to its previous position in the queue.
func (m *Machine) loseUnconfirmed(t *Task) {
	m.endAttempt(t, "expired", "", 0)
	t.Failures--
	t.Error = "the assignment may not have reached the worker"
	t.crash()
	if t.isPoison() {
		m.finish(t, Dead, "poison")
		return
	}
	t.clearAttempt()
	t.State, t.Reason = Ready, ""
}

// crash counts the loss of the current attempt.
func (t *Task) crash() {
	t.Crashes++
	if t.Alone {
		t.Solo++
	}
}

func (t *Task) isPoison() bool {
	return t.Solo >= poisonCrashes || (t.Of != 0 && t.Crashes >= crashesBeforeSolo+poisonCrashes)
}
