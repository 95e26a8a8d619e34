package model

import (
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// requestRecord is the task that an idempotency key stands for.
type requestRecord struct {
	task     uint64
	digest   uint64
	created  int64
	creator  uint64 // who submitted that
	detached bool   // its task does not hold it: another submit has replaced what this one said, or it is a request's
	queue    string // whose window it has; "": 24 hours
}

// newRequestRecord returns the key of a task that is submitted now. From level 6 on it follows the window of the task's queue,
// unless the submit has an until and that window is at most 24 hours.
func (m *Machine) newRequestRecord(t *Task, s *fsmpb.TaskSpec) *requestRecord {
	r := &requestRecord{task: t.ID, digest: s.GetContentDigest(), created: m.now}
	if m.level >= 6 && (m.submitUntil == 0 || m.idempotencyWindow(t.Queue) > defaultIdempotencyWindow) {
		r.queue = t.Queue
	}
	return r
}

// idempotencyWindow returns the idempotency window that a queue has now.
func (m *Machine) idempotencyWindow(queue string) int64 {
	if q := m.queues[queue]; q != nil && q.settings.IdempotencyWindow != nil {
		return q.settings.GetIdempotencyWindow()
	}
	return defaultIdempotencyWindow
}

func (m *Machine) windowEnd(r *requestRecord) int64 { return r.created + m.idempotencyWindow(r.queue) }

// expireRequests drops the keys whose windows and tasks have ended: the earliest first, and those of one instant together,
// until it has dropped a number of them.
func (m *Machine) expireRequests(limit int) {
	expired := make(map[int64][]string)
	for id, r := range m.requests {
		t, end := m.tasks[r.task], m.windowEnd(r)
		if end <= m.now && (t == nil || t.Terminal() || r.detached) {
			expired[end] = append(expired[end], id)
		}
	}
	for _, end := range slices.Sorted(maps.Keys(expired)) {
		if limit <= 0 {
			return
		}
		for _, id := range expired[end] {
			delete(m.requests, id)
		}
		limit -= len(expired[end])
	}
}

// RequestIDs returns how many idempotency keys are stored.
func (m *Machine) RequestIDs() int { return len(m.requests) }

// clientCalls are the results of an SDK client's calls.
type clientCalls struct {
	ackedBelow uint64 // every seq below has been answered
	lastUsed   int64
	calls      map[uint64]callRecord
}

// callRecord is what a call asked for, if that is known, and its result.
type callRecord struct {
	digest uint64
	result Result
}

// applyOnce applies a command, or repeats the first answer to the same call.
func (m *Machine) applyOnce(c *fsmpb.Command) Result {
	if !m.identifyCaller(c) {
		return Result{Outcome: "TOKEN_CHANGED"}
	}
	call := c.GetCall()
	if call == nil {
		return m.applyCommand(c)
	}
	key := fmt.Sprintf("%x of %d", call.GetClient(), m.caller.number())
	client := m.clients[key]
	if client == nil {
		// A new client's first call may be a repeat of one that never arrived. What may
		// have been carried out is never guessed.
		if call.GetRepeat() && call.GetAckedBelow() > 1 {
			return Result{Outcome: "CALL_FORGOTTEN"}
		}
		client = &clientCalls{calls: make(map[uint64]callRecord)}
		m.clients[key] = client
	}
	client.lastUsed = m.now
	digest := call.GetDigest()
	if first, ok := client.calls[call.GetSeq()]; ok {
		if digest == 0 || first.digest == 0 || digest == first.digest {
			return first.result
		}
		return Result{Outcome: "CALL_REUSED"}
	}
	if call.GetSeq() < client.ackedBelow {
		if digest != 0 && !call.GetRepeat() {
			return Result{Outcome: "CALL_REUSED"}
		}
		return Result{Outcome: "CALL_FORGOTTEN"}
	}
	client.ackedBelow = max(client.ackedBelow, min(call.GetAckedBelow(), call.GetSeq()))
	for seq := range client.calls {
		if seq < client.ackedBelow {
			delete(client.calls, seq)
		}
	}
	if len(client.calls) >= maxClientCalls {
		return Result{Outcome: "CALLS_FULL"}
	}
	r := m.applyCommand(c)
	client.calls[call.GetSeq()] = callRecord{digest, r}
	return r
}

// submit adds all tasks or, if one is refused, none (S3). One that comes too late does nothing.
func (m *Machine) submit(c *fsmpb.Submit) Result {
	if c.GetUntil() != 0 && c.GetUntil() < m.now {
		return Result{Outcome: "TOO_LATE"}
	}
	m.submitUntil = c.GetUntil()
	if c.GetSignal() != nil {
		return m.signalOrStart(c.GetSignal(), c.GetTasks()[0])
	}
	r := Result{Outcome: "ACCEPTED", Outcomes: make([]string, len(c.GetTasks())), IDs: make([]uint64, len(c.GetTasks()))}
	for i := range r.Outcomes {
		r.Outcomes[i] = "NONE"
	}
	if c.GetBatch() != nil {
		return m.submitBatch(c, r)
	}
	if slices.ContainsFunc(c.GetTasks(), isReplacing) {
		m.cancelEncountered()
	}
	submitOrder := checkDependencies(c.GetTasks(), &r)
	digests, pendingSpecs, added := make(map[string]uint64), make(map[string]*fsmpb.TaskSpec), make(queueLoads)
	for _, i := range submitOrder {
		s := c.GetTasks()[i]
		if parent, missing := m.findMissingParent(s); missing {
			r.Outcome, r.Outcomes[i], r.IDs[i] = "NO_PARENT", "NO_PARENT", parent
			continue
		}
		id := s.GetRequestId()
		digest, hasDigest := digests[id]
		if old := m.requests[id]; old != nil {
			if m.isHiddenFromCaller(old.task, old.creator) {
				r.Outcome, r.Outcomes[i] = "KEY_TAKEN", "KEY_TAKEN"
				continue
			}
			digest, hasDigest, r.IDs[i] = old.digest, true, old.task
		}
		if !hasDigest {
			if outcome, holder := m.checkKeyAndLimits(s, pendingSpecs, added); outcome != "" {
				r.Outcome, r.Outcomes[i], r.IDs[i] = outcome, outcome, holder
			}
		}
		if id == "" {
			continue
		}
		if hasDigest && digest != s.GetContentDigest() {
			r.Outcome, r.Outcomes[i] = "REQUEST_ID_CONFLICT", "REQUEST_ID_CONFLICT"
			continue
		}
		digests[id] = s.GetContentDigest()
	}
	if m.claimBlobs(&r, c.GetTasks(), false); r.Outcome != "ACCEPTED" {
		return r
	}
	firstByKey := make(map[string]uint64) // unique key → the first of this call, even if it has ended at once
	for _, i := range submitOrder {
		s := c.GetTasks()[i]
		if old := m.requests[s.GetRequestId()]; old != nil {
			r.Outcomes[i], r.IDs[i] = "EXISTING", old.task
			continue
		}
		if t := m.uniqueKeyHolder(s.GetUniqueKey()); m.level >= 4 && s.GetUniqueKey() != "" && isReplacing(s) && (t == nil || m.canBeReplaced(t)) {
			r.Outcomes[i], r.IDs[i] = m.debounce(s)
			continue
		}
		if t := m.uniqueKeyHolder(s.GetUniqueKey()); t != nil && isReplacing(s) && t.isUntouched() {
			m.replace(t, s)
			r.Outcomes[i], r.IDs[i] = "REPLACED", t.ID
			continue
		}
		if t := m.uniqueKeyHolder(s.GetUniqueKey()); t != nil {
			r.Outcomes[i], r.IDs[i] = "EXISTING", t.ID
			continue
		}
		if id := firstByKey[s.GetUniqueKey()]; id != 0 {
			r.Outcomes[i], r.IDs[i] = "EXISTING", id
			continue
		}
		r.Outcomes[i], r.IDs[i] = "ACCEPTED", m.lastTask+1
		if s.GetUniqueKey() != "" {
			firstByKey[s.GetUniqueKey()] = r.IDs[i]
		}
		m.createSubmitted(s, func(item uint32) uint64 { return r.IDs[item] })
		if t := m.tasks[r.IDs[i]]; t != nil && c.Maker != nil { // the copy of an archived task
			t.Maker = c.GetMaker()
		}
		if t, f := m.tasks[r.IDs[i]], c.FanOut; f != nil { // that of a child
			t.Follows, t.isChild, t.depth, t.fanOut, t.fanOutLimit = f.GetCaller(), true, 1, f.GetGroup(), int(f.GetLimit())
			if t.heldBack = m.mustWaitInFanOut(t); t.heldBack {
				t.State = Scheduled
			}
		}
	}
	return r
}

// createSubmitted adds a task that the caller has submitted.
func (m *Machine) createSubmitted(s *fsmpb.TaskSpec, resolve itemResolver) {
	t := m.addTask(s)
	if t.Maker = m.caller.number(); t.RequestID != "" {
		m.requests[t.RequestID].creator = t.Maker
	}
	m.linkParents(t, s, resolve)
	m.activate(t)
}

// addTask creates one task; the caller completes it and calls admit.
func (m *Machine) addTask(s *fsmpb.TaskSpec) *Task {
	m.lastTask++
	return m.addTaskWithID(m.lastTask, s, m.now)
}

func (m *Machine) addTaskWithID(id uint64, s *fsmpb.TaskSpec, at int64) *Task {
	t := m.buildTask(id, s, at)
	m.put(t)
	m.markQueueUsed(t.Queue)
	m.touch(t)
	if _, known := m.storageLimits[t.Queue]; known && m.inShortage {
		m.storageLimits[t.Queue] += m.weight(t)
	}
	if t.RequestID != "" {
		m.requests[t.RequestID] = m.newRequestRecord(t, s)
	}
	return t
}

// buildTask returns the record of a task that was submitted at a time.
func (m *Machine) buildTask(id uint64, s *fsmpb.TaskSpec, at int64) *Task {
	requireModelledFields(s.ProtoReflect(), 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 25, 26, 27, 28, 29, 40, 55, 56, 60, 61, 62, 63, 64, 65, 66, 67)
	q := m.ensureQueue(s.GetQueue())
	t := &Task{
		ID: id, Generation: 1, State: Ready, Queue: s.GetQueue(), Kind: s.GetKind(), Payload: string(s.GetPayload()), Program: s.GetProgram(), labels: s.GetLabels(),
		ContentType: s.GetContentType(), PayloadBlob: s.GetPayloadBlob(), Attachments: s.GetAttachments(),
		Priority:    pickOption(s.Priority, q.settings.Priority, 0),
		Timeout:     pickOption(s.Timeout, q.settings.Timeout, 5*minute),
		MaxAttempts: pickOption(s.MaxAttempts, q.settings.MaxAttempts, 3),
		BackoffBase: pickOption(s.BackoffBase, q.settings.BackoffBase, second),
		BackoffMax:  pickOption(s.BackoffMax, q.settings.BackoffMax, 10*minute),
		Retain:      pickOption(s.Retain, q.settings.Retain, 24*hour), usesQueueRetention: s.Retain == nil && m.level >= 3,
		Require: s.GetRequire(), needs: toResources(s.GetNeeds()), Key: s.GetConcurrencyKey(), RequestID: s.GetRequestId(),
		Unique: s.GetUniqueKey(), UntilStart: s.GetUniqueUntilStart(), onSuccess: s.GetOnSuccess(), onDead: s.GetOnDead(),
		Submitted: at, Eligible: max(at, s.GetRunAt(), at+s.GetDelay()),
	}
	if s.GetAtLatest() > 0 {
		t.Eligible = min(t.Eligible, at+s.GetAtLatest())
	}
	if s.GetExpiresIn() > 0 {
		t.Expires = at + s.GetExpiresIn()
	}
	if s.GetDeadline() > 0 && s.GetBroadcast() == nil {
		t.timeLimit, t.LimitAt = s.GetDeadline(), at+s.GetDeadline()
	}
	if t.Eligible > m.now {
		t.State = Scheduled
	}
	if spec := s.GetBroadcast(); spec != nil {
		requireModelledFields(spec.ProtoReflect(), 1, 2, 3, 4)
		t.broadcast = &broadcast{spec: spec}
	}
	return t
}

// activate lets a new task go on that waits for nothing.
func (m *Machine) activate(t *Task) {
	if t.State == Ready {
		m.makeReady(t)
	}
}

// submitFollowUps submits the follow-up tasks of a task or batch, for a maker. Nothing may refuse them, so
// they have no request id, unique key or parents.
func (m *Machine) submitFollowUps(specs []*fsmpb.TaskSpec, task, batch, creator uint64) {
	for _, s := range specs {
		s = proto.CloneOf(s)
		s.RequestId, s.UniqueKey, s.UniqueUntilStart, s.After, s.AfterItems = "", "", false, nil, nil
		t := m.addTask(s)
		t.Follows, t.FollowsBatch, t.Maker, t.readsInputs = task, batch, creator, m.level >= 4
		if b := m.batches[batch]; b != nil && t.readsInputs {
			t.batchInputs = [2]uint64{b.First, b.First + b.Total}
		}
		m.activate(t)
	}
}

// pickOption returns the task's option, else the queue's, else the default.
func pickOption[T any](task, queue *T, fallback T) T {
	switch {
	case task != nil:
		return *task
	case queue != nil:
		return *queue
	}
	return fallback
}

// requireModelledFields panics for a message with a field that is not modelled.
func requireModelledFields(m protoreflect.Message, numbers ...protoreflect.FieldNumber) {
	m.Range(func(f protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
		if !slices.Contains(numbers, f.Number()) {
			panic(unmodelled(string(f.FullName())))
		}
		return true
	})
}

// forgetRequests drops the idempotency keys that are the caller's, or those of queues that he may
// submit to. Of a task that is gone, that takes the right in all queues.
func (m *Machine) forgetRequests(c *fsmpb.ForgetRequests) Result {
	before := len(m.requests)
	for _, id := range c.GetRequestIds() {
		old := m.requests[id]
		if old == nil {
			continue
		}
		queue := "?" // no queue is called that
		if t := m.tasks[old.task]; t != nil {
			queue = t.Queue
		}
		if old.creator == m.caller.number() || m.caller.hasRole("submit", queue) {
			delete(m.requests, id)
		}
	}
	freed := uint64(before - len(m.requests))
	for _, b := range m.batches {
		own := m.caller.number() == 0 || b.Maker == m.caller.number()
		if own && b.Committed != 0 && b.requestID != "" && slices.Contains(c.GetBatchRequests(), b.ID) {
			b.requestID = ""
			freed++
		}
		if own && b.Committed != 0 && slices.Contains(c.GetBatchResults(), b.ID) {
			b.released = true
		}
	}
	return Result{Outcome: "ACCEPTED", Count: freed}
}

// expireTaskRequest drops an idempotency key that is older than it must be kept and
// whose task has ended.
func (m *Machine) expireTaskRequest(t *Task) {
	if r := m.requests[t.RequestID]; t.RequestID != "" && r != nil && r.task == t.ID && m.windowEnd(r) <= m.now {
		delete(m.requests, t.RequestID)
	}
}
