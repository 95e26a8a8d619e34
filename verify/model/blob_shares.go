package model

import (
	"cmp"
	"maps"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From feature level 6 on, each queue has a share of the capacity for blobs (OpenBlob in
// log.proto).

// BlobCharges returns how many bytes of blobs each queue is charged.
func (m *Machine) BlobCharges() map[string]int64 {
	users := make(map[string][]string) // reference → queues
	use := func(queue string, all []string) {
		for _, ref := range all {
			if !slices.Contains(users[ref], queue) {
				users[ref] = append(users[ref], queue)
			}
		}
	}
	for _, t := range m.all {
		use(t.Queue, t.blobs())
	}
	for _, b := range m.batches {
		for _, c := range b.chunks {
			for _, s := range c.GetTasks() {
				use(s.GetQueue(), specBlobs(s))
			}
		}
	}
	charges := make(map[string]int64)
	for _, b := range m.blobs {
		queues := users[b.Ref]
		if len(queues) == 0 && b.queue != "" {
			queues = []string{b.queue}
		}
		for _, queue := range queues {
			charges[queue] += int64(max(b.Size, minBlobChargeBytes))
		}
	}
	return charges
}

func (m *Machine) blobCapacity() int64 { return cmp.Or(m.blobLimit, 2<<30) }

// isWithinShare reports whether a queue can store addedBytes more bytes of blobs without exceeding
// its share of the cluster's blob capacity by more than allowedExcess bytes.
func (m *Machine) isWithinShare(queue string, addedBytes, allowedExcess int64) bool {
	if len(m.blobs) == 0 {
		return addedBytes <= m.blobCapacity()+allowedExcess
	}
	charges := m.BlobCharges()
	others := m.BlobSpace() - charges[queue]
	for name, n := range charges {
		if name != queue {
			others -= max(n-m.blobCapacity(), 0)
		}
	}
	own := charges[queue] + addedBytes
	return own == 0 || own+max(others, 0)*4/5 <= m.blobCapacity()+allowedExcess
}

// evictForShare removes records of finished tasks until a queue can store addedBytes more bytes of
// blobs without exceeding its share of the blob capacity by more than allowedExcess bytes. It
// reports whether it succeeded.
func (m *Machine) evictForShare(queue string, addedBytes, allowedExcess int64) bool {
	for !m.isWithinShare(queue, addedBytes, allowedExcess) {
		t := m.nextShareEviction(queue, addedBytes)
		if t == nil {
			return false
		}
		m.trimRecord(t)
		m.collectBlobs()
	}
	return true
}

// nextShareEviction returns the record to remove next so that a queue can store more bytes, or nil.
func (m *Machine) nextShareEviction(queue string, more int64) *Task {
	charges := m.BlobCharges()
	largestFirst := func(a, b string) int { return cmp.Or(cmp.Compare(charges[b], charges[a]), cmp.Compare(a, b)) }
	for _, name := range slices.SortedFunc(maps.Keys(charges), largestFirst) {
		t := m.nextBlobEviction(func(t *Task) bool { return t.Queue == name })
		if t != nil && (name == queue || charges[name] > charges[queue]+more || (m.level == 6 && m.wouldArchiveValues(t))) {
			return t
		}
	}
	return nil
}

// isOnlyNeededByCancelledBatch reports whether a record is needed only by the callback of a
// cancelled batch that has no dead tasks.
func (m *Machine) isOnlyNeededByCancelledBatch(t *Task) bool {
	b := m.batches[t.Batch]
	if m.level < 6 || b == nil || b.Cancelled == 0 || m.recordKind(t) != keptForRetryRecord || m.recordNeeds[t.ID] != unneeded {
		return false
	}
	return !slices.ContainsFunc(m.all, func(o *Task) bool { return o.Batch == t.Batch && o.State == Dead })
}

// wouldArchiveValues reports whether the archive would store a task together with its payload and
// other values, by the rules of feature level 6.
func (m *Machine) wouldArchiveValues(t *Task) bool {
	const all, failed = 0, 1
	settings := m.queues[t.Queue].settings
	switch {
	case !m.archiving, settings.ArchivePayloads != nil && !settings.GetArchivePayloads():
		return false
	case settings.Archive != nil:
		return settings.GetArchive() == all || (settings.GetArchive() == failed && t.State != Succeeded)
	case settings.RetainDead != nil && t.State != Succeeded:
		return false
	}
	return t.usesQueueRetention && settings.Retain == nil && (settings.RetainCount == nil || settings.GetRetainCount() > 0)
}

// exceedsBlobCapacity reports whether the blobs of the specs could never be stored together.
func (m *Machine) exceedsBlobCapacity(specs []*fsmpb.TaskSpec) bool {
	var total int64
	for _, ref := range slices.Compact(slices.Sorted(slices.Values(specBlobs(specs...)))) {
		total += int64(max(totalBlobSize(ref), minBlobChargeBytes))
	}
	return m.level >= 6 && total > m.blobCapacity()
}
