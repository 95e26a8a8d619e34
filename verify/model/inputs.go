package model

import "slices"

// From feature level 4 on, retention keeps the records that other tasks can read or resume (S26).

// recordNeed is how strongly other tasks or batches need a record.
type recordNeed int

const (
	unneeded recordNeed = iota
	// neededForRetry means that the record is needed only if a dead or cancelled task is retried,
	// or by a batch that has finished without success.
	neededForRetry
	// neededNow means that an unfinished task or batch needs the record.
	neededNow
)

// computeRecordNeeds recomputes m.recordNeeds and m.batchNeeds. Code that removes records must call
// it first.
func (m *Machine) computeRecordNeeds() {
	clear(m.recordNeeds)
	clear(m.batchNeeds)
	if m.level < 4 {
		return
	}
	raise := func(needs map[uint64]recordNeed, id uint64, level recordNeed) {
		if id != 0 {
			needs[id] = max(needs[id], level)
		}
	}
	for _, t := range m.all {
		if t.submittingFollowUps {
			raise(m.recordNeeds, t.ID, neededNow)
		}
		level := neededNow
		switch t.State {
		case Succeeded:
			continue
		case Dead, Cancelled:
			level = neededForRetry
		}
		if t.readsInputs {
			for _, id := range t.parents {
				raise(m.recordNeeds, id, level)
			}
			raise(m.recordNeeds, t.Follows, level)
			raise(m.batchNeeds, t.FollowsBatch, level)
		}
		for _, w := range t.waits {
			if w.fence != 0 {
				raise(m.recordNeeds, w.task, level)
			}
		}
		for _, s := range t.steps {
			if s.wait != nil && (s.error != "" || s.childOwnsBlob) && s.fence == 0 {
				raise(m.recordNeeds, s.task, level)
			}
		}
	}
	for _, b := range m.batches {
		raise(m.batchNeeds, b.ID, b.recordNeed())
		for _, c := range b.parentRefs {
			if b.created < c.end {
				for _, id := range c.parents {
					raise(m.recordNeeds, id, neededNow)
				}
			}
		}
	}
}

// isNeededChild reports whether t is a succeeded child task that an unfinished task or batch needs,
// and that therefore cannot be deleted. It always returns false below feature level 6.
func (m *Machine) isNeededChild(t *Task) bool {
	if m.level < 6 || !t.isChild || t.State != Succeeded {
		return false
	}
	m.computeRecordNeeds()
	return m.recordNeeds[t.ID] == neededNow
}

// hasMissingResult reports whether the result of one of the steps is a blob that belongs to a child
// task whose record has been removed. That prevents a retry. It always returns false below feature
// level 6.
func (m *Machine) hasMissingResult(steps []step) bool {
	return m.level >= 6 && slices.ContainsFunc(steps, func(s step) bool { return s.childOwnsBlob && m.tasks[s.task] == nil })
}

// chunkParents lists the parents on which the tasks of one chunk (one uploaded part of a batch)
// depend. Retention must keep the parents until the records of all the chunk's tasks have been
// created.
type chunkParents struct {
	end     uint64
	parents []uint64
}

// recordNeed returns how strongly a batch needs the records of its own tasks. It needs them while
// it keeps their results, and while it has follow-up tasks to submit. If its tasks depend on each
// other, it also needs them until all the records have been created.
func (b *Batch) recordNeed() recordNeed {
	hasFollowUps := len(b.followUp)+len(b.onSuccess) > 0
	switch {
	case !b.retainsRecords || b.Committed == 0:
		return unneeded
	case b.submittingFollowUps, b.holdsResults(), hasFollowUps && b.Finished == 0, b.hasDependencies && b.initialized < b.Total:
		return neededNow
	case hasFollowUps:
		return neededForRetry
	}
	return unneeded
}
