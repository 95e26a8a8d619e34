package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// DeadForecast is the state of a dry run of a RetryDead command, which counts the tasks that it
// would retry and skip. The zero value starts a new forecast.
type DeadForecast struct {
	Retried, Skipped uint64

	// currentGroupID identifies the group of dead tasks at which the dry run continues.
	currentGroupID uint64
	// lastTaskPosition is the time of death and the ID of the last task that the dry run has
	// examined.
	lastTaskPosition index.Key

	retriedIDs index.IDSet
	entries    plannedEntries
}

// ForecastDead continues the dry run f of the RetryDead command c. It examines at most limit
// further tasks, in the order in which the command would retry them, and reports whether the dry
// run is complete.
func (m *Machine) ForecastDead(c *fsmpb.RetryDead, f *DeadForecast, limit int) (done bool) {
	m.deadLetters.groups.Ascend(f.currentGroupID, func(key uint64, g *deadGroupIndex) bool {
		if !g.matches(key, c) {
			return true
		}
		if key != f.currentGroupID {
			f.currentGroupID, f.lastTaskPosition = key, index.Key{}
		}
		for it := range g.tasks.From(index.Key{At: f.lastTaskPosition.At, ID: f.lastTaskPosition.ID + 1}) {
			if t, _ := m.tasks.Get(it.ID); f.entries.planBulkRetry(m, t, retryOptions{}, &f.retriedIDs) == Accepted {
				f.retriedIDs.Add(t.ID)
				f.Retried++
			} else {
				f.Skipped++
			}
			f.lastTaskPosition = it
			limit--
			if limit == 0 {
				return false
			}
		}
		return true
	})
	return limit > 0
}
