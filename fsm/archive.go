package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// The archive itself is outside the table: every master writes its own from the TaskTrimmed events. The
// table decides which records go there, and numbers them, so that a master knows exactly which ones it
// lacks. It also remembers deletions, so that a master which missed them still learns of them.

const (
	// DefaultArchiveFor is how long a new cluster archives its tasks.
	DefaultArchiveFor = 30 * 24 * Hour
	// KeepErasures is how many deletions the table remembers.
	KeepErasures = 1 << 16
	// EveryQueue is the queue of an erasure that deletes the whole archive. No queue can have this name.
	EveryQueue = "*"
)

// Series is a part of the archive. Its records are numbered from 1.
type Series uint8

// The series.
const (
	SeriesSucceeded Series = iota
	SeriesFailed
	SeriesValues // the parts of blobs; see archive_values.go
	SeriesCount
)

// SeriesOf returns the series of a finished task.
func SeriesOf(t *Task) Series {
	if t.State == Succeeded {
		return SeriesSucceeded
	}
	return SeriesFailed
}

// Archive is what the table knows about the archive.
type Archive struct {
	Retain   int64               // how long after its end a task is kept; 0: there is no archive
	Counts   [SeriesCount]uint64 // the number of each series' newest record
	Erased   uint64              // how many erasures there have been
	Erasures []*fsmpb.Erasure    // the newest of them, oldest first; do not change

	// After a restore: the id of the cluster that was backed up, its last entry, and its Counts.
	Origin      string
	OriginIndex uint64
	Inherited   [SeriesCount]uint64
}

// ErasuresSince returns the erasures after the first n, and whether the table still has them all.
func (a *Archive) ErasuresSince(n uint64) (list []*fsmpb.Erasure, complete bool) {
	count, retained := a.Erased-min(n, a.Erased), uint64(len(a.Erasures))
	return a.Erasures[retained-min(count, retained):], count <= retained
}

// IsReload reports whether an erasure is no deletion, and only removes the archive's copy of a task that a retry has
// loaded back.
func IsReload(e *fsmpb.Erasure) bool { return e.GetTask() != 0 && len(e.GetCounts()) > 0 }

// erasesRecord reports whether an erasure covers the archived record with this number.
func erasesRecord(e *fsmpb.Erasure, t *Task, number uint64) bool {
	if e.Task != t.ID && e.Queue != t.Queue && e.Queue != EveryQueue {
		return false
	}
	return len(e.Counts) == 0 || number <= e.Counts[SeriesOf(t)]
}

// Archive returns the state of the archive.
func (m *Machine) Archive() Archive { return m.archive }

// ArchiveFor returns how many nanoseconds after its end a task is kept in the archive; 0: there is none.
func (m *Machine) ArchiveFor() int64 { return m.archive.Retain }

// ArchivesSuccessOf reports whether the archive would keep a task with the options of t that has succeeded, and do so for
// its whole period.
func (m *Machine) ArchivesSuccessOf(t *Task) bool {
	q := m.queueStates[t.Queue] // a queue with settings is not removed
	return q == nil || (m.archive.Retain > 0 && q.policy().archivePeriod(t.Options, finishedSucceeded) == m.archive.Retain)
}

// markForArchive marks the event of a record that goes to the archive, and counts the record.
func (m *Machine) markForArchive(q *queueState, e *Event) {
	if policy := q.policy(); e.Trim != TrimDeleted && policy.archivesNow(e.Task, m.now) {
		e.Archived = true
		e.WithoutPayload = !policy.archivesValues()
		e.ArchiveLimit = policy.archiveLimit(e.Task.Options, classifyFinish(e.Task))
		m.archive.Counts[SeriesOf(e.Task)]++
	}
	if e.Archived && !e.WithoutPayload {
		m.addValueOwner(e.Task, e.ArchiveLimit)
	}
}

// setArchive erases all records when it turns the archive off. Otherwise turning it on again would bring back
// the records that some master has not removed yet.
func (m *Machine) setArchive(c *fsmpb.SetArchive) Result {
	if a := &m.archive; c.GetRetain() <= 0 && a.Retain > 0 && a.Counts != [SeriesCount]uint64{} {
		m.eraseQueue(EveryQueue)
	}
	m.archive.Retain = max(c.GetRetain(), 0)
	return Result{Outcome: Accepted}
}

// eraseTask deletes a task from the archive, and frees its request id.
func (m *Machine) eraseTask(id uint64, requestID string) {
	if r := m.requests.get(requestID); r != nil && r.task == id {
		m.dropRequest(r)
	}
	m.recordErasure(&fsmpb.Erasure{Task: id})
}

// eraseQueue deletes the tasks that a queue has in the archive by now.
func (m *Machine) eraseQueue(name string) {
	e := &fsmpb.Erasure{Queue: name, Counts: encodeSeriesCounts(m.archive.Counts)}
	if m.atLevel(feature.Erasures) {
		e.LastTask = m.lastTask
	}
	m.recordErasure(e)
}

// eraseExternalCopies has the masters erase what they keep of a deleted task outside the table.
func (m *Machine) eraseExternalCopies(id uint64) {
	if m.atLevel(feature.Erasures) {
		m.recordErasure(&fsmpb.Erasure{Task: id})
	}
}

// rebaseArchive continues the archive of the cluster that was backed up at an entry.
func (m *Machine) rebaseArchive(origin string, index uint64) {
	if a := &m.archive; m.atLevel(feature.KeptHistory) && origin != "" {
		a.Origin, a.OriginIndex, a.Inherited = origin, index, a.Counts
	} else {
		*a = Archive{Retain: a.Retain}
		m.blobs.archivedOwners = newValueOwnerIndex()
	}
}

// recordErasure only appends to the array, of which snapshots share the beginning.
func (m *Machine) recordErasure(e *fsmpb.Erasure) {
	if m.atLevel(feature.ErasureTimes) {
		e.At = m.now
	}
	m.blobs.archivedOwners.applyErasure(e)
	a := &m.archive
	a.Erased++
	a.Erasures = append(a.Erasures[max(len(a.Erasures)-KeepErasures+1, 0):], e)
}

func (a *Archive) isUnused() bool {
	return a.Retain == 0 && a.Erased == 0 && a.Origin == "" && a.Counts == [SeriesCount]uint64{}
}

// encodeSeriesCounts leaves out the count of SeriesValues while it is 0, because masters before level 6 do not know it.
func encodeSeriesCounts(counts [SeriesCount]uint64) []uint64 {
	if counts[SeriesValues] == 0 {
		return counts[:SeriesValues]
	}
	return counts[:]
}

func (a *Archive) toRecord() *fsmpb.ArchiveRecord {
	if a.isUnused() {
		return nil
	}
	r := &fsmpb.ArchiveRecord{Retain: a.Retain, Counts: encodeSeriesCounts(a.Counts), Erased: a.Erased, Erasures: a.Erasures}
	if a.Origin != "" {
		r.Origin, r.OriginIndex, r.Inherited = a.Origin, a.OriginIndex, encodeSeriesCounts(a.Inherited)
	}
	return r
}

func (l *snapshotLoader) loadArchive(r *fsmpb.ArchiveRecord) bool {
	if r == nil {
		return true
	}
	a := &l.m.archive
	*a = Archive{Retain: r.Retain, Erased: r.Erased, Erasures: r.Erasures, Origin: r.Origin, OriginIndex: r.OriginIndex}
	copy(a.Inherited[:], r.Inherited)
	copy(a.Counts[:], r.Counts)
	if a.Origin == "" && (r.OriginIndex != 0 || len(r.Inherited) > 0) || a.Origin != "" && len(r.Inherited) != len(encodeSeriesCounts(a.Inherited)) {
		return false
	}
	for _, o := range r.ValueOwners {
		l.m.blobs.archivedOwners.add(o)
	}
	return !a.isUnused() && a.Retain >= 0 && len(r.Counts) == len(encodeSeriesCounts(a.Counts)) && uint64(len(a.Erasures)) == min(a.Erased, KeepErasures)
}
