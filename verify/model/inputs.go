package model

import "slices"

// From feature level 4 on, retention keeps the records that other tasks can read or resume (S26).

// demand is how much a record is needed.
type demand int

const (
	unneeded demand = iota
	forRetry        // by a dead or cancelled task, or by a batch that has finished without success
	forNow          // by something unfinished
)

// findNeeds works out which records are needed. Whatever removes records calls it first.
func (m *Machine) findNeeds() {
	clear(m.needed)
	clear(m.neededBatches)
	if m.level < 4 {
		return
	}
	raise := func(of map[uint64]demand, id uint64, how demand) {
		if id != 0 {
			of[id] = max(of[id], how)
		}
	}
	for _, t := range m.all {
		if t.handsOn {
			raise(m.needed, t.ID, forNow)
		}
		how := forNow
		switch t.State {
		case Succeeded:
			continue
		case Dead, Cancelled:
			how = forRetry
		}
		if t.reads {
			for _, id := range t.parents {
				raise(m.needed, id, how)
			}
			raise(m.needed, t.Follows, how)
			raise(m.neededBatches, t.FollowsBatch, how)
		}
		for _, w := range t.waits {
			if w.fence != 0 {
				raise(m.needed, w.task, how)
			}
		}
		for _, s := range t.steps {
			if s.wait != nil && (s.error != "" || s.lent) && s.fence == 0 {
				raise(m.needed, s.task, how)
			}
		}
	}
	for _, b := range m.batches {
		raise(m.neededBatches, b.ID, b.need())
		for _, c := range b.named {
			if b.made < c.end {
				for _, id := range c.parents {
					raise(m.needed, id, forNow)
				}
			}
		}
	}
}

// readByCaller reports whether a child has succeeded, and something unfinished needs it. From level 6 on it cannot be deleted.
func (m *Machine) readByCaller(t *Task) bool {
	if m.level < 6 || !t.child || t.State != Succeeded {
		return false
	}
	m.findNeeds()
	return m.needed[t.ID] == forNow
}

// missesResult reports whether a step's result was left with a child that is gone. From level 6 on that prevents a retry.
func (m *Machine) missesResult(steps []step) bool {
	return m.level >= 6 && slices.ContainsFunc(steps, func(s step) bool { return s.lent && m.tasks[s.task] == nil })
}

// named are the parents that the tasks of a chunk name. They are needed until the chunk's last task
// gets its record.
type named struct {
	end     uint64
	parents []uint64
}

// need is how much a batch needs its own tasks: for their results, for its follow-ups, and until those that
// depend on others of it have their records.
func (b *Batch) need() demand {
	followed := len(b.followUp)+len(b.onSuccess) > 0
	switch {
	case !b.keeps || b.Committed == 0:
		return unneeded
	case b.handsOn, b.holdsResults(), followed && b.Finished == 0, b.related && b.entered < b.Total:
		return forNow
	case followed:
		return forRetry
	}
	return unneeded
}
