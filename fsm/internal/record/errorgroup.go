package record

import "github.com/taskraft/taskraft/fsm/traceback"

// An error group holds the dead or retrying tasks that have the same queue, kind and error title.
//
// From feature level 7 on, a title includes the error's HTTP or SMTP status code. The id of such a
// group is its id at the earlier levels, with the code in the last 16 bits. That lets the archive,
// which has indexed its tasks by the earlier ids, recognize an id that it cannot look up.

const groupStatusMask = 1<<16 - 1

// DeadTitle returns the text by which a Dead task is grouped: the title of its error, or else its
// reason.
func DeadTitle(t *Task) string {
	if t.Error == "" {
		return t.Reason
	}
	return traceback.Title(t.Error)
}

// DeadTitleWithoutStatus is DeadTitle for the feature levels from 4 to 6.
func DeadTitleWithoutStatus(t *Task) string {
	if t.Error == "" {
		return t.Reason
	}
	return traceback.TitleWithoutStatus(t.Error)
}

// GroupID returns the id of an error group.
func GroupID(queue, kind, title string) uint64 {
	title, status := traceback.CutStatus(title)
	id := HashTexts(queue, kind, title)
	if status == 0 {
		return id
	}
	return id&^groupStatusMask | uint64(status)
}

// GroupMayHaveStatus reports whether a group id can be that of an error with a status code. It is
// also true for 0.3 % of the other ids.
func GroupMayHaveStatus(id uint64) bool {
	status := id & groupStatusMask
	return 400 <= status && status <= 599
}

// DeadGroup returns the id of a Dead task's error group, and 0 for other tasks.
func (t *Task) DeadGroup() uint64 {
	if t.State != Dead {
		return 0
	}
	return GroupID(t.Queue, t.Kind, DeadTitle(t))
}

// DeadGroupWithoutStatus is DeadGroup for the feature levels from 4 to 6.
func (t *Task) DeadGroupWithoutStatus() uint64 {
	if t.State != Dead {
		return 0
	}
	return HashTexts(t.Queue, t.Kind, DeadTitleWithoutStatus(t))
}

// RetryGroup returns the id of the error group that t would join if it died of its last error. It
// is meaningful for a task that waits for a retry.
func (t *Task) RetryGroup() uint64 { return GroupID(t.Queue, t.Kind, DeadTitle(t)) }

// HashTexts returns the FNV-1a hash of three texts, each followed by a terminator. It never returns
// 0, which in a search filter means that any group matches.
func HashTexts(queue, kind, title string) uint64 {
	h := uint64(14695981039346656037)
	for _, part := range [...]string{queue, kind, title} {
		for i := range len(part) {
			h = (h ^ uint64(part[i])) * 1099511628211
		}
		h = (h ^ 0xff) * 1099511628211
	}
	return max(h, 1)
}
