package search

import (
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// Trait is a property of a task that is indexed although no filter can name it.
type Trait int

const (
	// Workflow is the trait of a task that has a history or waits, and is not a child task.
	Workflow Trait = iota
	// Dependent is the trait of a task that was submitted with dependencies.
	Dependent
	numTraits
)

type traitSet [numTraits]bool

// traitsOf returns the traits of t, which may be &record.Absent.
func traitsOf(t *record.Task) traitSet {
	if t == &record.Absent {
		return traitSet{}
	}
	if t.Extras.IsPlain() {
		return traitSet{Workflow: t.HasSteps || t.Saga != record.NoSaga}
	}
	return traitSet{
		Workflow:  (t.IsWorkflow() || len(t.Steps().Done) > 0) && !t.IsChild(),
		Dependent: len(t.Extras.After) > 0,
	}
}

// WithTrait returns the IDs of the tasks that have a trait. The caller must not change the set.
func (x *Index) WithTrait(trait Trait) *index.IDSet { return &x.idsByTrait[trait] }

func (x *Index) updateTraits(id uint64, before, after traitSet) {
	for trait := range numTraits {
		switch {
		case before[trait] == after[trait]:
		case after[trait]:
			x.idsByTrait[trait].Add(id)
		default:
			x.idsByTrait[trait].Remove(id)
		}
	}
}
