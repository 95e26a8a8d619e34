package model

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// requestRecord maps an idempotency key to its task.
type requestRecord struct {
	task    uint64
	digest  uint64
	created int64
	creator uint64 // the token that submitted the task
	// detached is set if the idempotency key may expire before the task finishes. That is the case
	// if a later submit has replaced the task, or if the key identifies a signal that expects an
	// answer (an ask).
	detached bool
	queue    string // the queue whose idempotency window applies; "": 24 hours
}

// findRequest returns the record of an idempotency key, or nil. A key that was stored without a queue and
// kind belongs to all of them.
func (m *Machine) findRequest(key scopedKey) *requestRecord {
	return cmp.Or(m.requests[key], m.requests[scopedKey{text: key.text}])
}

func (m *Machine) requestKey(s *fsmpb.TaskSpec) scopedKey {
	return m.scopeKey(s.GetRequestId(), s.GetQueue(), s.GetKind())
}

// requestOfTask returns the idempotency key with this text that refers to a task, and its record or nil.
func (m *Machine) requestOfTask(text string, task uint64) (scopedKey, *requestRecord) {
	for key, r := range m.requests {
		if key.text == text && r.task == task {
			return key, r
		}
	}
	return scopedKey{}, nil
}

// newRequestRecord returns the record for the idempotency key of a new task. By default the key is
// kept for 24 hours. From feature level 6 on, the idempotency window of the task's queue applies
// instead. If the submit has a deadline, the queue's window applies only if it is longer than the
// default.
func (m *Machine) newRequestRecord(t *Task, s *fsmpb.TaskSpec) *requestRecord {
	r := &requestRecord{task: t.ID, digest: s.GetContentDigest(), created: m.now}
	if m.level >= 6 && (m.submitUntil == 0 || m.idempotencyWindow(t.Queue) > defaultIdempotencyWindow) {
		r.queue = t.Queue
	}
	return r
}

// idempotencyWindow returns a queue's current idempotency window.
func (m *Machine) idempotencyWindow(queue string) int64 {
	if q := m.queues[queue]; q != nil && q.settings.IdempotencyWindow != nil {
		return q.settings.GetIdempotencyWindow()
	}
	return defaultIdempotencyWindow
}

func (m *Machine) windowEnd(r *requestRecord) int64 { return r.created + m.idempotencyWindow(r.queue) }

// expireRequests removes the idempotency keys whose windows have passed and whose tasks have
// finished. It starts with the earliest, and removes keys with the same expiry together, until it
// has removed at least limit keys.
func (m *Machine) expireRequests(limit int) {
	expired := make(map[int64][]scopedKey)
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

// clientCalls caches the results of an SDK client's calls.
type clientCalls struct {
	ackedBelow uint64 // the client has received the results of all calls below this number
	lastUsed   int64
	calls      map[uint64]callRecord
}

// callRecord holds the digest of a call's request, or 0 if that is unknown, and the call's result.
type callRecord struct {
	digest uint64
	result Result
}

// applyOnce applies a command. For a retry of a numbered call, it returns the first result instead.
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
		// An unknown client's first call may be a retry of a call that never arrived. Any later
		// retry may already have been applied, so it is rejected.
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

// submit adds all the tasks, or none if one is rejected (S3). A submit that is applied after its
// deadline (Submit.until) has no effect.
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
		m.applyPendingCancelsEarly()
	}
	submitOrder := checkDependencies(c.GetTasks(), &r)
	digests := make(map[scopedKey]uint64)
	pendingSpecs := make(map[scopedKey]*fsmpb.TaskSpec)
	added := make(queueLoads)
	for _, i := range submitOrder {
		s := c.GetTasks()[i]
		if parent, missing := m.findMissingParent(s); missing {
			r.Outcome = "NO_PARENT"
			r.Outcomes[i] = "NO_PARENT"
			r.IDs[i] = parent
			continue
		}
		id := m.requestKey(s)
		digest, hasDigest := digests[id]
		if old := m.findRequest(id); old != nil {
			if m.isHiddenFromCaller(old.task, old.creator) {
				r.Outcome, r.Outcomes[i] = "KEY_TAKEN", "KEY_TAKEN"
				continue
			}
			digest = old.digest
			hasDigest = true
			r.IDs[i] = old.task
		}
		if !hasDigest {
			if outcome, holder := m.checkKeyAndLimits(s, pendingSpecs, added); outcome != "" {
				r.Outcome = outcome
				r.Outcomes[i] = outcome
				r.IDs[i] = holder
			}
		}
		if id.text == "" {
			continue
		}
		if hasDigest && digest != s.GetContentDigest() {
			r.Outcome, r.Outcomes[i] = "REQUEST_ID_CONFLICT", "REQUEST_ID_CONFLICT"
			continue
		}
		digests[id] = s.GetContentDigest()
	}
	m.claimBlobs(&r, c.GetTasks(), false)
	if r.Outcome != "ACCEPTED" {
		return r
	}
	// the first task of this submit for each unique key, even if it finished immediately
	firstByKey := make(map[scopedKey]uint64)
	for _, i := range submitOrder {
		s := c.GetTasks()[i]
		if old := m.findRequest(m.requestKey(s)); old != nil {
			r.Outcomes[i], r.IDs[i] = "EXISTING", old.task
			continue
		}
		if t := m.uniqueKeyHolder(m.specKey(s)); m.level >= 4 && s.GetUniqueKey() != "" && isReplacing(s) && (t == nil || m.canBeReplaced(t)) {
			r.Outcomes[i], r.IDs[i] = m.debounce(s)
			continue
		}
		if t := m.uniqueKeyHolder(m.specKey(s)); t != nil && isReplacing(s) && t.isUnstartedPlainTask() {
			m.replace(t, s)
			r.Outcomes[i], r.IDs[i] = "REPLACED", t.ID
			continue
		}
		switch t := m.uniqueKeyHolder(m.specKey(s)); {
		case m.comesFromHolder(s, t):
			s = m.successorSpec(s, t)
		case t != nil:
			r.Outcomes[i], r.IDs[i] = "EXISTING", t.ID
			m.noteAlias(s, r.IDs[i], pickOption(c.Maker, nil, m.caller.number()))
			continue
		case firstByKey[m.specKey(s)] != 0:
			r.Outcomes[i], r.IDs[i] = "EXISTING", firstByKey[m.specKey(s)]
			m.noteAlias(s, r.IDs[i], pickOption(c.Maker, nil, m.caller.number()))
			continue
		}
		r.Outcomes[i], r.IDs[i] = "ACCEPTED", m.lastTask+1
		if s.GetUniqueKey() != "" {
			firstByKey[m.specKey(s)] = r.IDs[i]
		}
		m.createSubmitted(s, func(item uint32) uint64 { return r.IDs[item] })
		// The task is a copy of an archived task, and the command names the token that owns it.
		if t := m.tasks[r.IDs[i]]; t != nil && c.Maker != nil {
			t.Maker = c.GetMaker()
		}
		// The task is a copy of an archived child task, and joins the original's fan-out.
		if t, f := m.tasks[r.IDs[i]], c.FanOut; f != nil {
			t.Follows = f.GetCaller()
			t.isChild = true
			t.depth = 1
			t.fanOut = f.GetGroup()
			t.fanOutLimit = int(f.GetLimit())
			t.heldBack = m.mustWaitInFanOut(t)
			if t.heldBack {
				t.State = Scheduled
			}
		}
	}
	return r
}

// createSubmitted adds and activates a task that the caller has submitted.
func (m *Machine) createSubmitted(s *fsmpb.TaskSpec, resolve itemResolver) {
	t := m.addTask(s)
	t.Maker = m.caller.number()
	if t.RequestID != "" {
		m.requests[m.requestKey(s)].creator = t.Maker
	}
	m.linkParents(t, s, resolve)
	m.activate(t)
}

// addTask adds a task with the next id. The caller must finish initializing it, and then call
// activate.
func (m *Machine) addTask(s *fsmpb.TaskSpec) *Task {
	m.lastTask++
	return m.addTaskWithID(m.lastTask, s, m.now)
}

func (m *Machine) addTaskWithID(id uint64, s *fsmpb.TaskSpec, at int64) *Task {
	m.noteSuccessor(m.specKey(s))
	t := m.buildTask(id, s, at)
	m.putTask(t)
	m.markQueueUsed(t.Queue)
	m.touch(t)
	if _, known := m.storageLimits[t.Queue]; known && m.inShortage {
		m.storageLimits[t.Queue] += m.weight(t)
	}
	if t.RequestID != "" {
		m.requests[m.requestKey(s)] = m.newRequestRecord(t, s)
	}
	return t
}

// buildTask returns the record of a task that was submitted at the given time. It does not add the
// task.
func (m *Machine) buildTask(id uint64, s *fsmpb.TaskSpec, at int64) *Task {
	requireModelledFields(s.ProtoReflect(), 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 25, 26, 27, 28, 29, 40, 55, 56, 60, 61, 62, 63, 64, 65, 66, 67, 68, 69, 70)
	m.hasEndCallbacks = m.hasEndCallbacks || len(s.GetFollowUp()) > 0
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
		Unique: s.GetUniqueKey(), UntilStart: s.GetUniqueUntilStart(), onSuccess: s.GetOnSuccess(), onDead: s.GetOnDead(), followUp: s.GetFollowUp(),
		UntilResolved: s.GetUniqueUntilResolved() && s.GetUniqueKey() != "" && !s.GetUniqueUntilStart() && s.GetBroadcast() == nil,
		Submitted:     at, Eligible: max(at, s.GetRunAt(), at+s.GetDelay()),
	}
	if t.Unique != "" {
		t.KeyQueue = t.Queue
	}
	if m.level >= 8 && s.BackoffMax == nil {
		t.BackoffMax = inheritedBackoffMax(t.BackoffBase, s.BackoffBase != nil, q.settings)
	}
	if m.level >= 8 && s.GetBroadcast() == nil {
		t.FollowsAttempts, t.FollowsBackoffBase, t.FollowsBackoffMax = s.MaxAttempts == nil, s.BackoffBase == nil, s.BackoffMax == nil
		t.HasDefaultTimeout = s.Timeout == nil && q.settings.Timeout == nil
		t.Timeout = pickOption(s.Timeout, q.settings.Timeout, hour)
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

// activate calls makeReady for a new task that has nothing to wait for.
func (m *Machine) activate(t *Task) {
	if t.State == Ready {
		m.makeReady(t)
	}
}

// submitFollowUps submits the tasks that run after a task or batch has finished. creator is the
// number of the token that owns them. They must not be rejected, so their request ids, unique keys
// and parents are removed.
func (m *Machine) submitFollowUps(specs []*fsmpb.TaskSpec, task, batch, creator uint64) {
	for _, s := range specs {
		s = proto.CloneOf(s)
		s.RequestId = ""
		s.UniqueKey = ""
		s.UniqueUntilStart = false
		s.After = nil
		s.AfterItems = nil
		t := m.addTask(s)
		t.Follows = task
		t.FollowsBatch = batch
		t.Maker = creator
		t.readsInputs = m.level >= 4
		if b := m.batches[batch]; b != nil && t.readsInputs {
			t.followedBatchIDRange = [2]uint64{b.First, b.First + b.Total}
		}
		m.activate(t)
	}
}

// pickOption returns the task's option if it is set, or else the queue's, or else fallback.
func pickOption[T any](task, queue *T, fallback T) T {
	switch {
	case task != nil:
		return *task
	case queue != nil:
		return *queue
	}
	return fallback
}

// requireModelledFields panics with unmodelled if a message has a field that is not in numbers.
func requireModelledFields(m protoreflect.Message, numbers ...protoreflect.FieldNumber) {
	m.Range(func(f protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
		if !slices.Contains(numbers, f.Number()) {
			panic(unmodelled(string(f.FullName())))
		}
		return true
	})
}

// forgetRequests removes the listed idempotency keys if the caller created them or may submit to
// their queues. If a key's task has no record, the caller needs that permission in all queues.
// If that leaves several keys with the same text, none of them is removed.
func (m *Machine) forgetRequests(c *fsmpb.ForgetRequests) Result {
	before := len(m.requests)
	for _, id := range c.GetRequestIds() {
		var permitted []scopedKey
		for key, old := range m.requests {
			queue := "?" // not a valid queue name
			if t := m.tasks[old.task]; t != nil {
				queue = t.Queue
			}
			if key.text == id && (old.creator == m.caller.number() || m.caller.hasRole("submit", queue)) {
				permitted = append(permitted, key)
			}
		}
		if len(permitted) == 1 {
			delete(m.requests, permitted[0])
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

// expireTaskRequest removes the idempotency key of a task that has finished or is being replaced,
// if the key's window has passed.
func (m *Machine) expireTaskRequest(t *Task) {
	if key, r := m.requestOfTask(t.RequestID, t.ID); r != nil && m.windowEnd(r) <= m.now {
		delete(m.requests, key)
	}
}
