package fsm

import (
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// KindCommand is the kind of tasks whose payload names a program.
const KindCommand = "command"

// Capabilities specifies which tasks a session can run. These are the tasks whose kinds and
// programs the worker has declared, except for the kinds and programs that it has since handed back
// as not runnable. It is immutable. A nil *Capabilities runs everything.
type Capabilities struct {
	kinds, programs    []string // sorted; empty means all
	supportsSteps      bool     // whether the worker can continue tasks that have recorded steps
	supportsBlobs      bool
	compensates        bool
	refusedTaskClasses map[Class]bool
	// declaredTaskClasses lists every combination of kind, program and protocol features that the
	// worker has declared, including those that it has refused since. It is nil if the worker
	// accepts any kind or any program.
	declaredTaskClasses []Class
	key                 string
}

// newCapabilities returns the capabilities that a session's record describes, or nil if the session
// runs everything.
func newCapabilities(rec *sessionRecord) *Capabilities {
	if len(rec.Kinds)+len(rec.Programs)+len(rec.Refused) == 0 && rec.Steps && rec.Blobs && rec.Compensates {
		return nil
	}
	a := &Capabilities{kinds: rec.Kinds, programs: rec.Programs, supportsSteps: rec.Steps, supportsBlobs: rec.Blobs, compensates: rec.Compensates}
	refused := make([]string, 0, len(rec.Refused))
	for _, class := range rec.Refused {
		if a.refusedTaskClasses == nil {
			a.refusedTaskClasses = make(map[Class]bool, len(rec.Refused))
		}
		a.refusedTaskClasses[class] = true
		refused = append(refused, class.Encode())
	}
	slices.Sort(refused)
	a.key = fmt.Sprintf("%q %q %q %t %t %t", rec.Kinds, rec.Programs, refused, rec.Steps, rec.Blobs, rec.Compensates) // quoted, because a kind may be empty
	a.declaredTaskClasses = kindAndProgramCombinations(rec.Kinds, rec.Programs)
	if a.supportsSteps {
		for _, c := range a.declaredTaskClasses {
			c.Steps = true
			a.declaredTaskClasses = append(a.declaredTaskClasses, c)
		}
	}
	if a.supportsBlobs {
		for _, c := range a.declaredTaskClasses {
			c.Blobs = true
			a.declaredTaskClasses = append(a.declaredTaskClasses, c)
		}
	}
	if a.compensates {
		for _, c := range a.declaredTaskClasses {
			c.Compensation = true
			a.declaredTaskClasses = append(a.declaredTaskClasses, c)
		}
	}
	return a
}

// kindAndProgramCombinations returns one Class for each task kind, and one more for each program if
// the kinds include KindCommand. It returns nil if the combinations cannot be listed, because an
// empty list allows any kind or any program.
func kindAndProgramCombinations(kinds, programs []string) (all []Class) {
	for _, kind := range kinds {
		all = append(all, Class{Kind: kind})
		if kind != KindCommand {
			continue
		}
		if len(programs) == 0 {
			return nil
		}
		for _, program := range programs {
			all = append(all, Class{Kind: kind, Program: program})
		}
	}
	return all
}

// Key returns a string that is equal for two Capabilities exactly if they are equal. It returns ""
// for nil.
func (a *Capabilities) Key() string {
	if a == nil {
		return ""
	}
	return a.key
}

// Runs reports whether the session can run tasks with the kind, program and protocol features in c.
// A task whose program is unknown can run in any session that runs commands.
func (a *Capabilities) Runs(c Class) bool {
	if a == nil {
		return true
	}
	hasFeatures := (a.supportsSteps || !c.Steps) && (a.supportsBlobs || !c.Blobs || base.Mutated("S49c")) && (a.compensates || !c.Compensation)
	return hasFeatures && allowsName(a.kinds, c.Kind) &&
		(c.Program == "" || allowsName(a.programs, c.Program)) && !a.refusedTaskClasses[Class{Kind: c.Kind, Program: c.Program}]
}

// allowsName reports whether a sorted list contains name. An empty list allows every name.
func allowsName(sorted []string, name string) bool {
	if len(sorted) == 0 {
		return true
	}
	_, ok := slices.BinarySearch(sorted, name)
	return ok
}

// HasCapabilities reports whether the session's process has declared exactly these kinds and
// programs, and this support for steps.
func (s *Session) HasCapabilities(kinds, programs []string, steps bool) bool {
	return s.Steps == steps && slices.Equal(s.Kinds, sortedNames(kinds)) && slices.Equal(s.Programs, sortedNames(programs))
}

// sortedNames returns the names in order and without duplicates.
func sortedNames(names []string) []string {
	if len(names) == 0 {
		return nil
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// Capabilities returns the capabilities of a session, or nil if it can run everything.
func (m *Machine) Capabilities(session uint64) *Capabilities {
	if s := m.sessions.statesByID[session]; s != nil {
		return s.capabilities
	}
	return nil
}

// stuckSlots returns the number of slots that are occupied by stuck handlers, which keep running
// although their attempts are no longer valid. It omits a handler whose attempt the session still
// holds, because that slot is already counted as in use.
func (s *sessionState) stuckSlots() (n int) {
	for _, fence := range s.rec.Stuck {
		if _, held := s.taskIDByFence.Get(fence); !held {
			n++
		}
	}
	return n
}
