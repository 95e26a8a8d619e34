package model

import (
	"cmp"
	"maps"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From feature level 6 on, each queue has a share of the room for blobs (OpenBlob in log.proto).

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
				use(s.GetQueue(), blobsOf(s))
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
			charges[queue] += int64(max(b.Size, minBlobSpace))
		}
	}
	return charges
}

func (m *Machine) blobBytes() int64 { return cmp.Or(m.blobLimit, 2<<30) }

// withinShare reports whether a queue can hold more bytes, if it may exceed its share by some.
func (m *Machine) withinShare(queue string, more, excess int64) bool {
	if len(m.blobs) == 0 {
		return more <= m.blobBytes()+excess
	}
	charges := m.BlobCharges()
	others := m.BlobSpace() - charges[queue]
	for name, n := range charges {
		if name != queue {
			others -= max(n-m.blobBytes(), 0)
		}
	}
	own := charges[queue] + more
	return own == 0 || own+max(others, 0)*4/5 <= m.blobBytes()+excess
}

// freeShare removes records until withinShare holds, and reports whether it does.
func (m *Machine) freeShare(queue string, more, excess int64) bool {
	for !m.withinShare(queue, more, excess) {
		t := m.nextToGiveWay(queue, more)
		if t == nil {
			return false
		}
		m.trimRecord(t)
		m.collectBlobs()
	}
	return true
}

// nextToGiveWay returns the record that is removed next so that a queue can hold more bytes, or nil.
func (m *Machine) nextToGiveWay(queue string, more int64) *Task {
	charges := m.BlobCharges()
	largestFirst := func(a, b string) int { return cmp.Or(cmp.Compare(charges[b], charges[a]), cmp.Compare(a, b)) }
	for _, name := range slices.SortedFunc(maps.Keys(charges), largestFirst) {
		t := m.nextForRoom(func(t *Task) bool { return t.Queue == name })
		if t != nil && (name == queue || charges[name] > charges[queue]+more || (m.level == 6 && m.archivedWithValues(t))) {
			return t
		}
	}
	return nil
}

// ofCancelledBatch reports whether nothing but the callback of a cancelled batch without dead tasks needs a record.
func (m *Machine) ofCancelledBatch(t *Task) bool {
	b := m.batches[t.Batch]
	if m.level < 6 || b == nil || b.Cancelled == 0 || m.kindOf(t) != retryRecord || m.needed[t.ID] != unneeded {
		return false
	}
	return !slices.ContainsFunc(m.all, func(o *Task) bool { return o.Batch == t.Batch && o.State == Dead })
}

// archivedWithValues reports whether the archive of a table at level 6 would take a record with its values.
func (m *Machine) archivedWithValues(t *Task) bool {
	const all, failed = 0, 1
	set := m.queues[t.Queue].set
	switch {
	case !m.archiving, set.ArchivePayloads != nil && !set.GetArchivePayloads():
		return false
	case set.Archive != nil:
		return set.GetArchive() == all || (set.GetArchive() == failed && t.State != Succeeded)
	case set.RetainDead != nil && t.State != Succeeded:
		return false
	}
	return t.keptByQueue && set.Retain == nil && (set.RetainCount == nil || set.GetRetainCount() > 0)
}

// exceedsAllRoom reports whether the blobs of some tasks could never be stored together.
func (m *Machine) exceedsAllRoom(specs []*fsmpb.TaskSpec) bool {
	var total int64
	for _, ref := range slices.Compact(slices.Sorted(slices.Values(blobsOf(specs...)))) {
		total += int64(max(sizeOf(ref), minBlobSpace))
	}
	return m.level >= 6 && total > m.blobBytes()
}
