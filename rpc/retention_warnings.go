package rpc

import (
	"fmt"
	"strings"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/input/quantity"
)

// A setting that makes finished tasks unreadable sooner is accepted, but its response carries a
// warning.

// queueRetentionWarnings returns a warning for each way in which a change to a queue's settings
// shortens retention.
func queueRetentionWarnings(m *fsm.Machine, set *fsmpb.SetQueue) (warnings []string) {
	for _, s := range m.ShorteningsOfQueue(set) {
		text := fmt.Sprintf("queue %s %s", set.GetQueue(), describeShorterRetention(s))
		if s.ByNamedPeriod {
			text += "; its own retention settings override the archive's period: to use that period, set the queue's archive to all (--archive all)"
		}
		warnings = append(warnings, text)
	}
	return warnings
}

func describeShorterRetention(s fsm.Shortening) string {
	subject := joinStates(s.States) + " tasks"
	if s.OnlyExisting {
		subject += " that were submitted before this change"
	}
	if s.OnlyValues {
		subject = "the payloads, results and steps of " + subject
	}
	before := formatRetention(s.Before.Longest())
	after := formatRetention(s.After.Longest())
	switch shorter := s.After.Longest() < s.Before.Longest(); {
	case shorter && s.LowerLimits:
		return fmt.Sprintf("keeps %s for at most %s instead of %s, and loses those beyond its limit on their number or size at once", subject, after, before)
	case shorter:
		return fmt.Sprintf("keeps %s for %s instead of %s", subject, after, before)
	case s.LowerLimits:
		return fmt.Sprintf("can lose %s sooner, because a limit on their number or size is lower, or now counts large values", subject)
	}
	return fmt.Sprintf("no longer archives %s, so a limit on their number or size can remove them before %s have passed",
		subject, formatRetention(s.After.Memory))
}

// joinStates returns a list such as "SUCCEEDED, CANCELLED and DEAD".
func joinStates(states []fsm.State) string {
	var names []string
	for _, state := range states {
		names = append(names, state.String())
	}
	last := len(names) - 1
	if last == 0 {
		return names[0]
	}
	return strings.Join(names[:last], ", ") + " and " + names[last]
}

// formatRetention formats nanoseconds in the notation of the settings, such as 30d, 24h or 90s.
func formatRetention(ns int64) string {
	const day = 24 * fsm.Hour
	if ns > day && ns%day == 0 {
		return fmt.Sprintf("%dd", ns/day)
	}
	return quantity.FormatDuration(time.Duration(ns))
}

// archiveWarnings returns a warning if a change shortens the archive's retention period or turns
// the archive off.
func archiveWarnings(m *fsm.Machine, set *fsmpb.SetArchive) []string {
	before, after := m.ArchiveFor(), set.GetRetain()
	switch {
	case after == 0 && before > 0:
		return []string{"the archive is turned off, and all tasks in it are deleted"}
	case after < before:
		return []string{fmt.Sprintf("the archive keeps tasks for %s instead of %s, and older ones are deleted", formatRetention(after), formatRetention(before))}
	}
	return nil
}

// clusterRetentionWarnings returns a warning if a change lowers a cluster-wide retention limit.
func clusterRetentionWarnings(m *fsm.Machine, set *fsmpb.SetRetention) []string {
	if !m.LowersLimit(set) {
		return nil
	}
	subject := "finished tasks"
	if set.BlobBytes != nil {
		subject += " with large values"
	}
	return []string{fmt.Sprintf("the lower limit removes %s sooner, and those that are not archived are then lost", subject)}
}
