package fsm

import (
	"maps"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// setQueue changes a queue's settings, and creates the queue if necessary.
func (m *Machine) setQueue(c *fsmpb.SetQueue) Result {
	name := queueName(c.GetQueue())
	settings := &fsmpb.QueueSettings{}
	if q := m.queueStates[name]; q != nil {
		settings = q.rec.settings
	}
	changes := c.Settings != nil || len(c.GetUnset()) > 0
	if changes {
		settings = mergeSettings(settings, c.GetSettings(), c.GetUnset())
	}
	switch {
	case settings.GetShare() && settings.GetAgeing() > 0:
		return Result{Outcome: AgeingShared}
	case Ordering(settings.GetOrdered()) != Unordered && firstSet(nil, settings.MaxRunningPerKey, DefaultRunningPerKey) != 1:
		return Result{Outcome: OrderedPerKey}
	case len(settings.GetWeights()) > MaxWeights, len(settings.GetKeyLimits()) > MaxWeights:
		return Result{Outcome: WeightsFull}
	case m.queueStates[name] == nil && !m.makeRoomForQueues(1, nil, nil):
		return Result{Outcome: QueuesFull}
	case m.atLevel(feature.Cascades) && m.queueStates[name].countToReindex(settings) > MaxRearranged:
		return Result{Outcome: BacklogTooLarge}
	}
	q := m.ensureQueue(name)
	resumesRetention := q.rec.retentionPaused && c.Paused != nil && !*c.Paused
	switch {
	case c.GetPaused():
		m.pauseQueue(q, c.GetResumeAt())
	case c.Paused != nil:
		m.resumeQueue(q)
	}
	if changes {
		oldSettings := q.rec.settings
		m.replaceSettings(q, settings)
		m.applyNewStopGrace(q, oldSettings)
	}
	if changes || resumesRetention {
		m.retention.indexQueue(q)
	}
	m.updateIdle(q)
	m.emit(Event{Kind: QueueChanged, Name: name})
	return Result{Outcome: Accepted}
}

// countToReindex returns how many of the queue's tasks or concurrency keys would have to be indexed
// again if its settings changed to s. q may be nil.
//
// Dispatch cannot use a queue whose indexes are partly built for the old settings, so one log entry
// must do all of this work. The count lets setQueue bound the work of that entry (S36).
func (q *queueState) countToReindex(s *fsmpb.QueueSettings) (n int64) {
	if q == nil {
		return 0
	}
	if Ordering(s.GetOrdered()) != q.ordering {
		n = q.unfinishedCount() + q.taskCountByState[Dead]
	}
	if s.GetShare() != q.fairShare {
		n = max(n, int64(len(q.keys)))
	}
	return n
}

// replaceSettings replaces a queue's settings, and updates the indexes that depend on them. The
// queue may have waiting and running tasks.
func (m *Machine) replaceSettings(q *queueState, settings *fsmpb.QueueSettings) {
	defaultKeyLimit := q.defaultKeyLimit
	maxKeyLimit := q.maxKeyLimit
	retainDead := q.deadLimits().maxAge
	minOrdinaryAge := q.policy().minAgeLimitOfNonDeadLetters()
	limits := q.rec.settings.KeyLimits
	apply := func() {
		m.editQueue(q).settings = settings
		q.applySettings()
	}
	m.dropEmptyRoundRobinKeys(q)
	if settings.GetShare() == q.fairShare {
		apply()
	} else {
		q.reindexForFairShareChange(apply)
	}
	m.changeRate(q, newTokenRate(settings.GetRate()))
	if m.changeKeyRate(q, newTokenRate(settings.GetRatePerKey())) || q.defaultKeyLimit != defaultKeyLimit || q.maxKeyLimit != maxKeyLimit {
		q.enforceLimitsOfAllKeys()
	}
	q.enforceLimitsOfListedKeys(limits)
	q.enforceLimitsOfListedKeys(settings.KeyLimits)
	var relistings []*fsmpb.Relisting
	if q.deadLimits().maxAge != retainDead {
		relistings = append(relistings, &fsmpb.Relisting{Queue: q.rec.name, New: retainDead})
	}
	if q.policy().minAgeLimitOfNonDeadLetters() != minOrdinaryAge {
		relistings = append(relistings, &fsmpb.Relisting{Queue: q.rec.name, Ordinary: true, New: minOrdinaryAge})
	}
	m.repositionRecords(relistings...)
	m.changeOrdering(q, Ordering(settings.GetOrdered()))
	m.retention.indexQueueLimit(q)
	m.requests.setWindow(q.rec.name, m.requestWindow(q.rec.name))
}

// mergeSettings returns a copy of old in which the fields with the numbers in unset are cleared,
// and the fields of set are then merged in.
func mergeSettings(old, set *fsmpb.QueueSettings, unset []uint32) *fsmpb.QueueSettings {
	merged := proto.CloneOf(old)
	m := merged.ProtoReflect()
	for _, n := range unset {
		if field := m.Descriptor().Fields().ByNumber(protoreflect.FieldNumber(n)); field != nil {
			m.Clear(field)
		}
	}
	if set.GetRate() != nil {
		merged.Rate = nil // a rate limit is replaced, not merged
	}
	if set.GetRatePerKey() != nil {
		merged.RatePerKey = nil
	}
	proto.Merge(merged, set)
	maps.DeleteFunc(merged.Weights, func(_ string, weight uint32) bool { return weight <= 1 })
	maps.DeleteFunc(merged.KeyLimits, func(_ string, limit uint32) bool { return limit == 0 })
	return merged
}

// setMember stores a master's addresses and the feature level that it supports.
func (m *Machine) setMember(c *fsmpb.SetMember) Result {
	m.members.Set(c.GetName(), c)
	m.emit(Event{Kind: MemberChanged, Name: c.GetName()})
	return Result{Outcome: Accepted}
}

// removeMember removes a member, unless it has joined again under another server id.
func (m *Machine) removeMember(c *fsmpb.RemoveMember) Result {
	if r, ok := m.members.Get(c.GetName()); ok && r.GetServerId() == c.GetServerId() {
		m.members.Delete(c.GetName())
		m.emit(Event{Kind: MemberChanged, Name: c.GetName()})
	}
	return Result{Outcome: Accepted}
}

// finalizeFeatureLevel applies a Finalize command, which raises the cluster's feature level if
// every member has reported support for the new level. The level is never lowered. If the new level
// is higher than this binary supports, this master must stop at this log entry.
func (m *Machine) finalizeFeatureLevel(c *fsmpb.Finalize) Result {
	level := c.GetLevel()
	ok := level >= uint32(m.level) && level <= 1<<16-1 && m.members.Len() > 0
	m.members.Scan(func(_ string, member *fsmpb.SetMember) bool {
		ok = ok && member.GetLevel() >= level
		return ok
	})
	if !ok {
		return Result{Outcome: LevelRefused}
	}
	m.raiseLevel(uint16(level))
	m.emit(Event{Kind: LevelRaised})
	return Result{Outcome: Accepted}
}

// raiseLevel sets the feature level, and runs the migration of each level that it crosses.
func (m *Machine) raiseLevel(level uint16) {
	oldLevel := m.level
	crosses := func(needed uint16) bool { return oldLevel < needed && needed <= level }
	changesErrorGroups := crosses(feature.ErrorTitles) || crosses(feature.ErrorStatuses)
	if changesErrorGroups {
		m.finishDeadRetries()
	}
	m.level = level
	var relistings []*fsmpb.Relisting
	// This step must precede every migration that moves a finished task within the retention lists.
	if crosses(feature.Lifetimes) {
		relistings = m.registerRepositionJobs(m.repositionJobsForLevel7Upgrade())
	}
	if crosses(feature.DeadLetterAges) {
		m.queues.Scan(func(name string, _ *queueRecord) bool {
			m.reorderDeadLetters(m.queueStates[name])
			m.retention.indexQueue(m.queueStates[name])
			return true
		})
	}
	if crosses(feature.QueueRemoval) {
		m.upgradeQueuesToLevel2()
	}
	if crosses(feature.DeadRetention) {
		m.separateDeadLetters()
	}
	if crosses(feature.DeadLetterFloor) {
		m.raiseDeadLimits(oldLevel)
	}
	if crosses(feature.LateRetries) {
		m.updateAllBatchesDue()
	}
	if crosses(feature.KeyLimits) {
		m.upgradeKeysToOwnLimits()
	}
	if changesErrorGroups {
		m.regroupDead()
	}
	if crosses(feature.Cascades) {
		m.startFanOutUpgrade()
	}
	if crosses(feature.Weights) {
		m.recordLevel6Start()
	}
	if crosses(feature.KeyWindows) {
		m.moveRequestsFromNamedDeadlines()
	}
	if crosses(feature.KeyHolds) {
		m.recordKeyHolds()
	}
	m.startRepositionJobs(relistings)
}
