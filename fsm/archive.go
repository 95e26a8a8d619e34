package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// The archive is stored outside the replicated state: each master writes its own copy from the
// TaskTrimmed events. The state machine decides which records are archived and numbers them, so
// that a master knows exactly which records it is missing. It also stores the latest deletions
// (erasures), so that a master that has missed them can still apply them.

const (
	// DefaultArchiveFor is how long the archive of a new cluster retains tasks.
	DefaultArchiveFor = 30 * 24 * Hour
	// KeepErasures is the number of recent erasures that the state retains.
	KeepErasures = 1 << 16
	// EveryQueue is the queue name in an erasure that deletes the entire archive. It is not a valid
	// name for a queue.
	EveryQueue = "*"
)

// Series is one of the archive's sequences of records. The records of each series are numbered from
// 1.
type Series uint8

// The series of the archive.
const (
	SeriesSucceeded Series = iota
	SeriesFailed
	// SeriesValues holds the blobs of archived tasks, split into one record per part (see
	// archive_values.go).
	SeriesValues
	SeriesCount
)

// SeriesOf returns the series in which a finished task is archived.
func SeriesOf(t *Task) Series {
	if t.State == Succeeded {
		return SeriesSucceeded
	}
	return SeriesFailed
}

// Archive is the replicated metadata of the archive.
type Archive struct {
	Retain int64 // how long a task is retained after it finishes; 0 disables the archive
	// Counts holds the number of the newest record in each Series. Records are numbered from 1.
	Counts   [SeriesCount]uint64
	Erased   uint64           // the total number of erasures so far
	Erasures []*fsmpb.Erasure // the latest erasures, oldest first; must not be modified

	// RetriedParents lists the tasks that were retried with their dependents, oldest first, until
	// the leader has retried their dependents in the archive. It must not be modified.
	RetriedParents []uint64
	SettledParents uint64 // how many tasks have left RetriedParents

	// These fields are set by a restore. They hold the id of the cluster that was backed up, the
	// index of its last entry, and its Counts at that entry.
	Origin      string
	OriginIndex uint64
	Inherited   [SeriesCount]uint64
}

// ErasuresSince returns the erasures that follow the first n. complete is false if the state has
// already dropped some of them.
func (a *Archive) ErasuresSince(n uint64) (list []*fsmpb.Erasure, complete bool) {
	count, retained := a.Erased-min(n, a.Erased), uint64(len(a.Erasures))
	return a.Erasures[retained-min(count, retained):], count <= retained
}

// IsReload reports whether an erasure only removes the archived copy of a task that a retry has
// loaded back into the state. Such an erasure does not delete the task.
func IsReload(e *fsmpb.Erasure) bool { return e.GetTask() != 0 && len(e.GetCounts()) > 0 }

// erasesRecord reports whether an erasure covers the archived record of t that has the given number
// in its series.
func erasesRecord(e *fsmpb.Erasure, t *Task, number uint64) bool {
	if e.Task != t.ID && e.Queue != t.Queue && e.Queue != EveryQueue {
		return false
	}
	return len(e.Counts) == 0 || number <= e.Counts[SeriesOf(t)]
}

// Archive returns the state of the archive.
func (m *Machine) Archive() Archive { return m.archive }

// ArchiveFor returns how long the archive retains a task after it finishes, in nanoseconds. It
// returns 0 if the archive is disabled.
func (m *Machine) ArchiveFor() int64 { return m.archive.Retain }

// ArchivesSuccessOf reports whether a task with the queue and options of t would, after succeeding,
// be archived for the archive's full retention period.
func (m *Machine) ArchivesSuccessOf(t *Task) bool {
	// A queue is removed as unused only if it has no settings, so the defaults apply to a queue
	// that no longer exists.
	q := m.queueStates[t.Queue]
	return q == nil || (m.archive.Retain > 0 && q.policy().archivePeriod(t.Options, finishedSucceeded) == m.archive.Retain)
}

// markForArchive decides whether the task of a TaskTrimmed event is archived. If so, it fills in
// the event's archive fields and counts the record in its series.
func (m *Machine) markForArchive(q *queueState, e *Event) {
	if policy := q.policy(); e.Trim != TrimDeleted && policy.archivesNow(e.Task, m.now) {
		e.Archived = true
		e.WithoutPayload = !policy.archivesValues()
		e.ArchiveLimit = policy.archiveLimit(e.Task.Options, classifyFinish(e.Task))
		m.archive.Counts[SeriesOf(e.Task)]++
	}
	if e.Archived && !e.WithoutPayload {
		m.addArchivedBlobRefs(e.Task, e.ArchiveLimit)
	}
}

// noteRetriedParent adds a task that has just been retried with its dependents to RetriedParents,
// unless none of those can be in the archive by the time the state machine has reached them all.
func (m *Machine) noteRetriedParent(id uint64) {
	a := &m.archive
	mayHaveDependents := a.Counts[SeriesFailed] > 0 || m.dependencies.cancelledDependentsByParent[id].Len() > 0
	if a.Retain > 0 && mayHaveDependents && m.atLevel(feature.ArchivedDependents) {
		a.RetriedParents = append(a.RetriedParents, id)
	}
}

// settleParents removes tasks from RetriedParents until SettledParents has reached total.
func (a *Archive) settleParents(total uint64) {
	n := min(total-min(total, a.SettledParents), uint64(len(a.RetriedParents)))
	a.SettledParents += n
	a.RetriedParents = a.RetriedParents[n:]
	if len(a.RetriedParents) == 0 {
		a.RetriedParents = nil
	}
}

// setArchive sets the archive's retention period. Disabling the archive erases all records.
// Otherwise enabling it again would bring back the records that some master has not removed yet.
func (m *Machine) setArchive(c *fsmpb.SetArchive) Result {
	if a := &m.archive; c.GetRetain() <= 0 && a.Retain > 0 && a.Counts != [SeriesCount]uint64{} {
		m.eraseQueue(EveryQueue)
	}
	m.archive.Retain = max(c.GetRetain(), 0)
	return Result{Outcome: Accepted}
}

// eraseTask deletes a task from the archive. Below feature level 8, it also frees its request id.
func (m *Machine) eraseTask(id uint64, requestID string) {
	if r := m.requests.ofTask(requestID, id); r != nil && !m.atLevel(feature.KeptKeys) {
		m.deleteRequestRecord(r)
	}
	m.recordErasure(&fsmpb.Erasure{Task: id})
}

// eraseQueue deletes the tasks of a queue that have been archived so far.
func (m *Machine) eraseQueue(name string) {
	e := &fsmpb.Erasure{Queue: name, Counts: encodeSeriesCounts(m.archive.Counts)}
	if m.atLevel(feature.Erasures) {
		e.LastTask = m.lastTaskID
	}
	m.recordErasure(e)
}

// eraseExternalCopies makes the masters erase the data of a deleted task that they store outside
// the replicated state.
func (m *Machine) eraseExternalCopies(id uint64) {
	if m.atLevel(feature.Erasures) {
		m.recordErasure(&fsmpb.Erasure{Task: id})
	}
}

// rebaseArchive prepares the archive of a restored cluster. origin is the id of the cluster that
// was backed up, and index is the log index of the backup. The archive continues that cluster's
// record numbers. If origin is empty, or the feature level is below feature.KeptHistory, the
// archive starts empty instead.
func (m *Machine) rebaseArchive(origin string, index uint64) {
	if a := &m.archive; m.atLevel(feature.KeptHistory) && origin != "" {
		a.Origin = origin
		a.OriginIndex = index
		a.Inherited = a.Counts
	} else {
		*a = Archive{Retain: a.Retain}
		m.blobs.refsFromArchivedTasks = newArchivedBlobRefIndex()
	}
}

// recordErasure appends an erasure to the list, and drops the oldest if the list is full. It never
// overwrites an element, because snapshots share the backing array.
func (m *Machine) recordErasure(e *fsmpb.Erasure) {
	if m.atLevel(feature.ErasureTimes) {
		e.At = m.now
	}
	m.blobs.refsFromArchivedTasks.applyErasure(e)
	a := &m.archive
	a.Erased++
	a.Erasures = append(a.Erasures[max(len(a.Erasures)-KeepErasures+1, 0):], e)
}

func (a *Archive) isUnused() bool {
	return a.Retain == 0 && a.Erased == 0 && a.Origin == "" && a.Counts == [SeriesCount]uint64{} && a.SettledParents == 0 && len(a.RetriedParents) == 0
}

// encodeSeriesCounts returns the record counts of the archive's series in their stored form. It
// omits the count of SeriesValues while that is 0, because masters below feature level 6 do not
// know that series.
func encodeSeriesCounts(counts [SeriesCount]uint64) []uint64 {
	if counts[SeriesValues] == 0 {
		return counts[:SeriesValues]
	}
	return counts[:]
}

// toRecord returns the archive's snapshot record, or nil if the archive has never been used.
func (a *Archive) toRecord() *fsmpb.ArchiveRecord {
	if a.isUnused() {
		return nil
	}
	r := &fsmpb.ArchiveRecord{Retain: a.Retain, Counts: encodeSeriesCounts(a.Counts), Erased: a.Erased, Erasures: a.Erasures}
	r.RetriedParents, r.SettledParents = a.RetriedParents, a.SettledParents
	if a.Origin != "" {
		r.Origin = a.Origin
		r.OriginIndex = a.OriginIndex
		r.Inherited = encodeSeriesCounts(a.Inherited)
	}
	return r
}

// loadArchive loads the archive's snapshot record, which may be nil, and reports whether it is
// valid.
func (l *snapshotLoader) loadArchive(r *fsmpb.ArchiveRecord) bool {
	if r == nil {
		return true
	}
	a := &l.m.archive
	*a = Archive{Retain: r.Retain, Erased: r.Erased, Erasures: r.Erasures, Origin: r.Origin, OriginIndex: r.OriginIndex}
	a.RetriedParents, a.SettledParents = r.RetriedParents, r.SettledParents
	copy(a.Inherited[:], r.Inherited)
	copy(a.Counts[:], r.Counts)
	if (a.Origin == "" && (r.OriginIndex != 0 || len(r.Inherited) > 0)) || (a.Origin != "" && len(r.Inherited) != len(encodeSeriesCounts(a.Inherited))) {
		return false
	}
	for _, o := range r.ValueOwners {
		l.m.blobs.refsFromArchivedTasks.add(o)
	}
	return !a.isUnused() && a.Retain >= 0 && len(r.Counts) == len(encodeSeriesCounts(a.Counts)) && uint64(len(a.Erasures)) == min(a.Erased, KeepErasures)
}
