package fsm

// consecutiveUnhealthy returns how many of the last attempts ended because their workers were unwell.
// Attempts whose ends say nothing about the task do not count.
func consecutiveUnhealthy(t *Task) (n int) {
	for i := len(t.Ended) - 1; i >= 0; i-- {
		switch t.Ended[i].Cause {
		case CauseUnwell:
			n++
		case CauseReleased, CauseCannot, CauseClosed, CauseRemoved, CauseLeft, CauseRevoked:
		default:
			return n
		}
	}
	return n
}

// learnProgram sets the program of t, a copy, if its submit did not say it: then it was submitted
// at feature level 1, and from now on only sessions that run the program get it.
func (m *Machine) learnProgram(q *queueState, t *Task, program string) {
	if t.Program != "" || program == "" || t.Kind != KindCommand {
		return
	}
	o := *t.Options
	o.Program = program
	t.Options = q.internOptions(o)
	oldHash := t.Hash()
	t.RehashSubmitted()
	m.hashSum += t.Hash() - oldHash
}
