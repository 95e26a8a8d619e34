package fsm

import (
	"cmp"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// submit adds all tasks of the command or none of them.
func (m *Machine) submit(c *fsmpb.Submit) Result {
	if c.GetUntil() != 0 && m.now > c.GetUntil() {
		return Result{Outcome: TooLate}
	}
	specs := c.GetTasks()
	if c.Signal != nil && len(specs) == 1 {
		return m.signalWithStart(c.Signal, specs[0])
	}
	r := Result{Outcome: Accepted, Outcomes: make([]Outcome, len(specs)), IDs: make([]uint64, len(specs))}
	if c.Batch != nil {
		return m.submitBatch(c, r)
	}
	m.applyBulkCancelsBeforeReplace(specs)
	order := sortSpecsByDependencies(specs, &r)
	if r.Outcome == Accepted {
		r.Outcome = m.rejectIfBlobsCanNeverFit(m.checkSubmit(specs, order, &r, &admissionCheck{m: m}), specs, nil)
	}
	if r.Outcome != Accepted {
		return r
	}
	from := &taskOrigin{idsInSubmit: r.IDs, creatorToken: firstSet(c.Maker, nil, m.callerToken()), clientReleasesRequestIDs: c.GetUntil() != 0}
	// This submit creates copies of archived child tasks of a workflow. The copies are subject to
	// the concurrency limit of the originals' group, like children that are retried after their
	// workflow has continued without them.
	if f := c.FanOut; f != nil && m.wasIssued(f.Caller) {
		from.predecessorID = f.Caller
		from.isChildTask = true
		from.depth = 1
		from.fanOut = record.NewFanOut(f.Group, f.Limit)
	}
	m.createSubmittedTasks(specs, order, &r, from)
	return r
}

// createSubmittedTasks creates the tasks of specs, and stores their ids in r. order lists the
// indexes of specs in the order of creation, and may be nil.
//
// If several specs have the same unique key, only the first creates a task, because checkSubmit has
// counted only one. That holds even if the key is free again at once, as with a broadcast that
// finishes immediately. The later specs may replace the first one's task.
func (m *Machine) createSubmittedTasks(specs []*fsmpb.TaskSpec, order []int, r *Result, from *taskOrigin) {
	var created map[KeyQuery]uint64 // unique key → task
	for n := range specs {
		i := n
		if order != nil {
			i = order[n]
		}
		spec := specs[i]
		if req := m.requestOfSpec(spec); req != nil {
			r.Outcomes[i], r.IDs[i] = Existing, req.task
			continue
		}
		var key KeyQuery
		if spec.GetUniqueKey() != "" {
			if o, id := m.debounce(spec, from); o != OutcomeNone {
				r.Outcomes[i], r.IDs[i] = o, id
				continue
			}
			key = m.uniqueKeyOfSpec(spec)
			holder := m.TaskOfUniqueKey(key)
			if m.isOwnKey(spec, holder) {
				spec = m.passKeyOn(holder, spec)
			} else if id := cmp.Or(holder, created[key]); id != 0 {
				m.registerAlias(id, spec, from)
				r.Outcomes[i], r.IDs[i] = Existing, id
				continue
			}
		}
		from.waitsForGroupLimit = m.childTasks.isFanOutFull(from.predecessorID, from.fanOut)
		r.Outcomes[i], r.IDs[i] = Accepted, m.createTask(spec, from)
		if key.Key != "" && len(specs) > 1 {
			if created == nil {
				created = make(map[KeyQuery]uint64)
			}
			created[key] = r.IDs[i]
		}
	}
}

// submitBatch adds all tasks of the command as one batch. The batch's request id makes the command
// idempotent, and its tasks have no request ids of their own.
func (m *Machine) submitBatch(c *fsmpb.Submit, r Result) Result {
	specs := c.GetTasks()
	if b := m.batchByRequestID(c.Batch.GetRequestId()); b != nil {
		if b.rec.committedAt == 0 || b.rec.digest != c.Batch.GetContentDigest() || b.rec.taskCount != uint64(len(specs)) {
			return Result{Outcome: RequestIDConflict, Batch: b.rec.id}
		}
		for i := range r.IDs {
			r.Outcomes[i], r.IDs[i] = Existing, b.rec.firstTaskID+uint64(i)
		}
		r.Outcome = Existing
		r.Batch = b.rec.id
		r.Count = b.rec.taskCount
		return r
	}
	for _, spec := range specs {
		spec.RequestId = ""
	}
	if sortSpecsByDependencies(specs, &r) != nil || r.Outcome == DependencyCycle {
		if cycle := m.findCycleWithKeyOrder(len(specs), func(i int) *fsmpb.TaskSpec { return specs[i] }); cycle != nil {
			r.Outcome, r.IDs = DependencyCycle, cycle
		}
	}
	if r.Outcome == Accepted {
		r.Outcome = m.checkSubmit(specs, nil, &r, &admissionCheck{m: m, rejectTakenKeys: true})
	}
	switch r.Outcome {
	case Accepted:
		r.Outcome = m.admitBatch(c.Batch)
	// The submit will be rejected for a missing blob. Skip the batch's admission (admitBatch),
	// because that may evict another batch to make space.
	case NoBlob:
		r.Outcome = m.rejectIfBlobsCanNeverFit(NoBlob, specs, nil)
		if o := m.checkCallbackQueues(c.Batch.GetFollowUp(), c.Batch.GetOnSuccess()); o != Accepted {
			r.Outcome = o
		}
	}
	if len(specs) == 0 {
		if !m.atLevel(feature.EmptyBatches) {
			return r
		}
		if !m.canAddFollowUpQueues(c.Batch.GetFollowUp(), c.Batch.GetOnSuccess()) {
			r.Outcome = QueuesFull
		}
	}
	if r.Outcome != Accepted {
		return r
	}
	b := m.addBatch(c.Batch)
	if len(specs) > 0 {
		m.addChunk(b, 0, specs)
	}
	m.commitStagedTasks(b, c.Batch.GetContentDigest())
	for i := range r.IDs {
		r.Outcomes[i], r.IDs[i] = Accepted, b.rec.firstTaskID+uint64(i)
	}
	r.Batch, r.Count = b.rec.id, b.rec.taskCount
	return r
}

// checkSubmit decides whether all the tasks can be added, in the given order, or in the order of
// specs if order is nil. If not, it marks the offending items in r, each with the id of the task
// that has its request id or unique key. If admission is nil, unique keys and queue lengths are not
// checked, and must be checked later.
func (m *Machine) checkSubmit(specs []*fsmpb.TaskSpec, order []int, r *Result, admission *admissionCheck) Outcome {
	outcome := Accepted
	noBlob := false
	var newQueues map[string]bool
	var newIDs map[scopedRequestID]uint64 // request id → content digest, within this command
	for n := range specs {
		i := n
		if order != nil {
			i = order[n]
		}
		spec := specs[i]
		if name := queueName(spec.GetQueue()); m.cachedQueue(name) == nil && !newQueues[name] {
			if newQueues == nil {
				newQueues = make(map[string]bool)
			}
			newQueues[name] = true
			if !m.makeRoomForQueues(len(newQueues), nil, specs) {
				r.Outcomes[i], outcome = QueuesFull, QueuesFull
			}
		}
		if b := record.BlobsFromSpec(spec); b != nil && !m.hasUnexpiredRequest(spec) && !m.callerMayUseBlobs(b) {
			noBlob = true
		}
		if len(spec.GetAfter()) > 0 {
			if parent, missing := m.findMissingParent(spec); missing {
				r.Outcomes[i] = NoParent
				r.IDs[i] = parent
				outcome = NoParent
				continue
			}
		}
		if spec.GetRequestId() != "" {
			id := m.requestIDOfSpec(spec)
			digest, seen := newIDs[id]
			if req := m.requests.get(id); req != nil {
				if !m.callerMaySee(req.task, req.creatorToken) {
					r.Outcomes[i], outcome = KeyTaken, KeyTaken
					continue
				}
				digest = req.digest
				seen = true
				r.IDs[i] = req.task
			}
			if seen {
				if digest != spec.GetContentDigest() && !base.Mutated("S3") {
					r.Outcomes[i], outcome = RequestIDConflict, RequestIDConflict
				}
				continue
			}
			if newIDs == nil {
				newIDs = make(map[scopedRequestID]uint64, len(specs)-n)
			}
			newIDs[id] = spec.GetContentDigest()
			if !m.canAddRequests(len(newIDs)) {
				r.Outcomes[i], outcome = RequestIDsFull, RequestIDsFull
				continue
			}
		}
		if o, holder := admission.checkTask(spec); o != Accepted {
			r.Outcomes[i] = o
			r.IDs[i] = holder
			outcome = o
		}
	}
	if noBlob && outcome == Accepted { // checked last, so that a client uploads nothing for a call that fails anyway
		return NoBlob
	}
	return outcome
}

// hasUnexpiredRequest reports whether a spec's request id is stored and has not expired. Only such an
// id is sure to stay stored until the end of the command. An expired id is dropped at once if another
// spec of the same submit replaces the id's task.
func (m *Machine) hasUnexpiredRequest(spec *fsmpb.TaskSpec) bool {
	r := m.requestOfSpec(spec)
	return r != nil && !m.isRequestExpired(r)
}

// createTask creates the task of a spec with the next id, and returns that id.
func (m *Machine) createTask(spec *fsmpb.TaskSpec, from *taskOrigin) uint64 {
	m.lastTaskID++
	id := m.lastTaskID
	m.createTaskWithID(id, spec, from)
	return id
}

// createTaskWithID creates the task of a spec with an id that was already allocated.
func (m *Machine) createTaskWithID(id uint64, spec *fsmpb.TaskSpec, from *taskOrigin) {
	q := m.cachedQueue(queueName(spec.GetQueue()))
	switch {
	case q != nil:
	case from.fallbackQueue != nil && !m.makeRoomForQueues(1, from.fallbackQueue, nil):
		q = from.fallbackQueue
	default:
		q = m.ensureQueue(queueName(spec.GetQueue()))
	}
	m.markPredecessor(spec)
	t := m.buildTask(id, spec, q, from)
	t.Options = q.internOptions(m.resolveOptions(spec, q.rec, from.creatorToken))
	m.sharedExtrasByConcurrencyKey.Add(t.Extras)
	m.editQueue(q).submittedCount++
	m.addToUnnamedQueueTotals(q, 1, 0)
	if q.rec.idleSince != 0 {
		m.setIdleSince(q, 0)
	}
	m.registerRequestID(t.ID, t.Queue, spec, t.Maker, from)
	m.admitTask(q, t)
}

// buildTask returns the task of a spec, without its options. It does not change the state.
func (m *Machine) buildTask(id uint64, spec *fsmpb.TaskSpec, q *queueState, from *taskOrigin) *Task {
	at := m.now
	if from.submittedAt != 0 {
		at = from.submittedAt
	}
	t := &Task{
		ID: id, Generation: 1,
		Attempt: &record.NoAttempt, ResultFields: &record.NoResultFields,
		Payload: spec.GetPayload(), RequestID: spec.GetRequestId(),
		SubmittedAt: at, EligibleAt: at,
		Extras: m.newExtras(spec, q, from),
	}
	switch {
	case spec.GetRunAt() > at:
		t.EligibleAt = spec.GetRunAt()
	case spec.GetRunAt() == 0 && spec.GetDelay() > 0:
		t.EligibleAt = base.AddTime(at, spec.GetDelay())
	}
	t.EligibleAt = capStartTime(t.EligibleAt, at, spec)
	if spec.GetExpiresIn() > 0 {
		t.ExpiresAt = base.AddTime(at, spec.GetExpiresIn())
	}
	if !t.Extras.IsPlain() && len(t.Extras.After) > 0 {
		t.Extras.Waiting = m.countPendingEdges(t) > 0
	}
	return t
}

// firstSet returns *own if it is set, or else *queue if it is set, or else fallback.
func firstSet[T any](own, queue *T, fallback T) T {
	if own != nil {
		return *own
	}
	if queue != nil {
		return *queue
	}
	return fallback
}

// resolveOptions returns the options of a new task. Each comes from the spec, or else from the
// queue's settings, or else from the defaults.
func (m *Machine) resolveOptions(spec *fsmpb.TaskSpec, q *queueRecord, creator uint64) Options {
	d := q.settings
	return Options{
		Queue: q.name, Kind: spec.GetKind(), ContentType: spec.GetContentType(),
		Priority:    firstSet(spec.Priority, d.Priority, 0),
		Timeout:     max(firstSet(spec.Timeout, d.Timeout, m.defaultTimeout(spec)), 1),
		MaxAttempts: max(firstSet(spec.MaxAttempts, d.MaxAttempts, DefaultMaxAttempts), 1),
		BackoffBase: firstSet(spec.BackoffBase, d.BackoffBase, DefaultBackoffBase),
		BackoffMax:  m.backoffMax(spec, d),
		Retain:      max(firstSet(spec.Retain, d.Retain, DefaultRetain), 0),
		QueueRetain: spec.Retain == nil && m.atLevel(feature.DeadRetention),
		Defaults:    m.unsetOptions(spec, d),
		Program:     spec.GetProgram(),
		Maker:       creator,
		HasBlobs:    record.InputBlobBytes(record.BlobsFromSpec(spec)) > 0,

		CompleteOutput: spec.GetCompleteOutput(),
	}
}
