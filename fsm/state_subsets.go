package fsm

import (
	"math"

	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/search"
)

// A Subset narrows Machine.Find by an index that no filter in the log can name.
type Subset func(*Machine, *search.Query)

// Workflows selects the tasks that have a history or waits, except child tasks.
func Workflows() Subset { return withTrait(search.Workflow) }

// Dependents selects the tasks that were submitted with dependencies. It omits the tasks of a
// committed batch whose records have not been created yet.
func Dependents() Subset { return withTrait(search.Dependent) }

func withTrait(trait search.Trait) Subset {
	return func(m *Machine, s *search.Query) { s.Require(m.searchIndex.WithTrait(trait)) }
}

// WithRequestID selects the tasks that have a request id, whether or not its idempotency window has passed.
func WithRequestID(id string) Subset {
	return func(m *Machine, s *search.Query) {
		s.Require(m.searchIndex.WithRequestID(id, m.lastTaskID, m.requestIDTerms))
	}
}

// maxIDsOfUniqueKey limits the ids that CandidatesForUniqueKey collects for each search.
const maxIDsOfUniqueKey = 4096

// CandidatesForUniqueKey selects at least the tasks that were submitted with a unique key, so the caller
// must still check the key of each task. It selects all tasks if the key is so common that a scan
// finds them sooner.
func CandidatesForUniqueKey(key string) Subset {
	return func(m *Machine, s *search.Query) {
		x, ids := &m.uniqueKeys, new(index.IDSet)
		add := func(id uint64) bool {
			if !ids.Has(id) {
				ids.Add(id)
			}
			return ids.Len() <= maxIDsOfUniqueKey
		}
		holders, hash := x.holderIndexFor(KeyQuery{Key: key})
		holders.Find(hash)(add)
		x.formerHolderIDsByKey[key].From(0)(add)
		first := finishedKey(key, math.MaxInt64)
		x.finishedTasksByKeyHash.From(first)(func(k index.Key) bool { return k.At == first.At && add(math.MaxInt64-k.ID) })
		if ids.Len() <= maxIDsOfUniqueKey {
			s.Require(ids)
		}
	}
}
