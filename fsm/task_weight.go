package fsm

import "github.com/taskraft/taskraft/fsm/internal/base"

// From feature level 6 on, the size limits of a queue count everything that a task stores
// (Task.Weight): its payload, result, steps, signals and files (S50). Below that level they count
// less. The limit max_bytes omits the result of a failed attempt, and the limits of retention omit
// blobs.
//
// Data that was stored before the upgrade is still counted in the old way. The upgrade therefore
// deletes no task, and does not have to read any record.

// recordLevel6Start records the time of the upgrade to feature level 6. Data that was stored
// earlier still counts towards the size limits in the old way.
func (m *Machine) recordLevel6Start() {
	m.level6UpgradeTime = 1
	if m.tasks.Len() > 0 {
		m.level6UpgradeTime = m.now + 1
	}
}

// isSinceLevel6 reports whether data that was stored at the given time counts as stored at feature
// level 6 or later.
func (m *Machine) isSinceLevel6(at int64) bool {
	return m.level6UpgradeTime != 0 && at >= m.level6UpgradeTime
}

// liveBytes returns the number of bytes that t counts towards its queue's max_bytes, which is 0
// unless t is unfinished.
func (m *Machine) liveBytes(t *Task) int64 {
	if !t.Unfinished() {
		return 0
	}
	return m.bytesInQueue(t)
}

// bytesInQueue returns the number of bytes that t counts towards max_bytes while it is unfinished.
// It omits the result of a finished task, because a retry drops that result.
func (m *Machine) bytesInQueue(t *Task) int64 {
	w := t.Weight()
	n := w.Total() + t.CallbackBytes()
	if base.Mutated("S50") {
		return n - w.Large
	}
	if w.Result > 0 && (t.State.Terminal() || !m.lastAttemptEndedSinceLevel6(t)) {
		n -= w.Result
	}
	return n
}

// lastAttemptEndedSinceLevel6 reports whether an attempt of t has finished since the upgrade to
// feature level 6.
func (m *Machine) lastAttemptEndedSinceLevel6(t *Task) bool {
	return len(t.Ended) > 0 && m.isSinceLevel6(t.Ended[len(t.Ended)-1].At)
}

// retainedSize is the size of one or more finished tasks, as the limits of retention measure it.
type retainedSize struct {
	recordBytes int64 // size of the tasks' records, which excludes their blobs
	blobBytes   int64
}

// retainedSizeOf returns the size that a finished task counts towards the limits of retention.
func (m *Machine) retainedSizeOf(t *Task) retainedSize {
	size := retainedSize{recordBytes: t.RecordBytes()}
	if !t.Extras.IsPlain() && m.isSinceLevel6(t.FinishedAt) {
		size.blobBytes = t.Weight().Large
	}
	return size
}

func (a retainedSize) plus(b retainedSize) retainedSize {
	return retainedSize{a.recordBytes + b.recordBytes, a.blobBytes + b.blobBytes}
}

func (a retainedSize) minus(b retainedSize) retainedSize {
	return retainedSize{a.recordBytes - b.recordBytes, a.blobBytes - b.blobBytes}
}

// byteLimit is a limit on the total size of finished tasks. If an operator has set the limit, the
// tasks' blobs count towards it. They do not count towards the default limit, whose only purpose is
// to protect memory. Blobs are then limited only by the queue's share of the blob storage
// (blob_share.go).
type byteLimit struct {
	maxBytes    uint64
	countsBlobs bool
}

// newByteLimit returns the limit for a queue setting, or the default limit if setting is nil.
func newByteLimit(setting *uint64, defaultBytes uint64) byteLimit {
	return byteLimit{firstSet(setting, nil, defaultBytes), setting != nil}
}

// allows reports whether a size is within the limit.
func (l byteLimit) allows(size retainedSize) bool {
	if l.countsBlobs {
		return uint64(size.recordBytes+size.blobBytes) <= l.maxBytes
	}
	return uint64(size.recordBytes) <= l.maxBytes
}

// covers reports whether l allows every size that other allows.
func (l byteLimit) covers(other byteLimit) bool {
	return l.maxBytes >= other.maxBytes && (other.countsBlobs || !l.countsBlobs)
}
