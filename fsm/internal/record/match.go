package record

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Matches reports whether a finished task matches a search filter. It is for archived tasks, which
// have no indexes. It ignores the filter's Runs field. A task is in its error group under the
// group's current id, and under the id that the group had when an older release archived the task.
func (t *Task) Matches(f *fsmpb.TaskFilter) bool {
	switch {
	case len(f.States) > 0 && !slices.Contains(f.States, uint32(t.State)),
		t.ID < f.First, f.Last != 0 && t.ID > f.Last,
		t.SubmittedAt < f.Since, f.Until != 0 && t.SubmittedAt >= f.Until,
		f.Queue != "" && t.Queue != f.Queue,
		f.Kind != "" && t.Kind != f.Kind,
		f.Worker != "" && t.LastWorker() != f.Worker,
		f.Batch != 0 && (t.Extras == nil || t.Extras.Batch != f.Batch),
		f.Group != 0 && t.DeadGroupWithoutStatus() != f.Group && t.DeadGroup() != f.Group,
		f.WaitsFor != "", f.ScheduledFor != 0:
		return false
	}
	for _, label := range f.Labels {
		if !slices.Contains(t.Labels(), Label{label.GetKey(), label.GetValue()}) {
			return false
		}
	}
	return true
}

const numUniqueKeyHashBuckets = 1 << 14

// ScopedKeySlot is like KeySlot, but its numbers lie above those of KeySlot. The keys of one queue and
// kind share a few of them, so that a busy queue leaves the others free.
func (t *Task) ScopedKeySlot() uint32 {
	const slotsPerScope = 64
	if t.KeySlot() == 0 {
		return 0
	}
	return 1 + numUniqueKeyHashBuckets + uint32((t.KeyScope().Hash()+uint64(t.KeySlot()%slotsPerScope))%numUniqueKeyHashBuckets)
}

// KeySlot hashes t's unique key to a number from 1 to numUniqueKeyHashBuckets, so that a deletion can be
// recorded without storing the key. It returns 0 if t has no unique key.
func (t *Task) KeySlot() uint32 {
	if t.Extras == nil || t.Extras.UniqueKey == "" {
		return 0
	}
	return 1 + uint32(HashTexts("", "", t.Extras.UniqueKey)%numUniqueKeyHashBuckets)
}
