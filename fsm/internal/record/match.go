package record

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/traceback"
)

// Matches reports whether a finished task matches a search filter. It is for archived tasks, which
// have no indexes. It ignores the filter's Runs field.
func (t *Task) Matches(f *fsmpb.TaskFilter) bool {
	switch {
	case len(f.States) > 0 && !slices.Contains(f.States, uint32(t.State)),
		t.ID < f.First, f.Last != 0 && t.ID > f.Last,
		t.SubmittedAt < f.Since, f.Until != 0 && t.SubmittedAt >= f.Until,
		f.Queue != "" && t.Queue != f.Queue,
		f.Kind != "" && t.Kind != f.Kind,
		f.Worker != "" && t.LastWorker() != f.Worker,
		f.Batch != 0 && (t.Extras == nil || t.Extras.Batch != f.Batch),
		f.Group != 0 && t.DeadGroup() != f.Group,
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

// DeadGroup returns the ID of the dead-letter group of a Dead task, and 0 for other tasks.
func (t *Task) DeadGroup() uint64 {
	if t.State != Dead {
		return 0
	}
	return GroupID(t.Queue, t.Kind, DeadTitle(t))
}

// DeadTitle returns the text by which a Dead task is grouped: the title of its error, or else its reason.
func DeadTitle(t *Task) string {
	if t.Error == "" {
		return t.Reason
	}
	return traceback.Title(t.Error)
}

// GroupID returns the id of a group of dead tasks. The id is the FNV-1a hash of the arguments, each
// followed by a terminator.
func GroupID(queue, kind, title string) uint64 {
	h := uint64(14695981039346656037)
	for _, part := range [...]string{queue, kind, title} {
		for i := range len(part) {
			h = (h ^ uint64(part[i])) * 1099511628211
		}
		h = (h ^ 0xff) * 1099511628211
	}
	// Never return 0, which in a search filter means that any group matches.
	return max(h, 1)
}

const numUniqueKeyHashBuckets = 1 << 14

// KeySlot hashes t's unique key to a number from 1 to numUniqueKeyHashBuckets, so that a deletion can be
// recorded without storing the key. It returns 0 if t has no unique key.
func (t *Task) KeySlot() uint32 {
	if t.Extras == nil || t.Extras.UniqueKey == "" {
		return 0
	}
	return 1 + uint32(GroupID("", "", t.Extras.UniqueKey)%numUniqueKeyHashBuckets)
}
