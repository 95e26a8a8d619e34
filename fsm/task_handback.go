package fsm

import "slices"

// consecutiveUnhealthy returns how many of the last attempts were released because their workers
// were unhealthy. It skips attempts whose outcome says nothing about the task.
func consecutiveUnhealthy(t *Task) (n int) {
	for _, attempt := range slices.Backward(t.Ended) {
		switch attempt.Cause {
		case CauseUnwell:
			n++
		case CauseReleased, CauseCannot, CauseClosed, CauseRemoved, CauseLeft, CauseRevoked:
		default:
			return n
		}
	}
	return n
}

// setMissingProgram sets the program of a command task whose submit did not specify one, which is
// the case for tasks submitted at feature level 1. From then on, only sessions that run the program
// get the task. t must be a copy of the stored task.
func (m *Machine) setMissingProgram(q *queueState, t *Task, program string) {
	if t.Program != "" || program == "" || t.Kind != KindCommand {
		return
	}
	o := *t.Options
	o.Program = program
	t.Options = q.internOptions(o)
	oldHash := t.Hash()
	t.RehashSubmitted()
	m.recordHashSum += t.Hash() - oldHash
}
