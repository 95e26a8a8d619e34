package fsm

import (
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// KindCommand is the kind of tasks whose payload names a program.
const KindCommand = "command"

// Capabilities specifies which tasks a session can run: the kinds and programs that its process has
// declared, minus the classes of the tasks that it has released as not runnable. It is immutable. A
// nil *Capabilities runs everything.
type Capabilities struct {
	kinds, programs    []string // sorted; empty means all
	supportsSteps      bool     // whether it can continue tasks that have recorded steps
	supportsBlobs      bool
	refusedTaskClasses map[Class]bool
	// declaredTaskClasses lists every combination of kind, program and features that the process has declared,
	// including those in the field rejected. It is nil if the process accepts any kind or any
	// program.
	declaredTaskClasses []Class
	key                 string
}

// newCapabilities returns the capabilities that a session's record describes, or nil if the session
// runs everything.
func newCapabilities(rec *sessionRecord) *Capabilities {
	if len(rec.Kinds)+len(rec.Programs)+len(rec.Refused) == 0 && rec.Steps && rec.Blobs {
		return nil
	}
	a := &Capabilities{kinds: rec.Kinds, programs: rec.Programs, supportsSteps: rec.Steps, supportsBlobs: rec.Blobs}
	refused := make([]string, 0, len(rec.Refused))
	for _, class := range rec.Refused {
		if a.refusedTaskClasses == nil {
			a.refusedTaskClasses = make(map[Class]bool, len(rec.Refused))
		}
		a.refusedTaskClasses[class] = true
		refused = append(refused, class.Encode())
	}
	slices.Sort(refused)
	a.key = fmt.Sprintf("%q %q %q %t %t", rec.Kinds, rec.Programs, refused, rec.Steps, rec.Blobs) // quoted, because a kind may be empty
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
	return a
}

// kindAndProgramCombinations lists the classes of these kinds and programs. It returns nil if they are
// unrestricted.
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

// Runs reports whether tasks of this class can be run. A task whose program is unknown can run in
// any session that runs commands.
func (a *Capabilities) Runs(c Class) bool {
	return a == nil || ((a.supportsSteps || !c.Steps) && (a.supportsBlobs || !c.Blobs || base.Mutated("S49c")) && allowsName(a.kinds, c.Kind) &&
		(c.Program == "" || allowsName(a.programs, c.Program)) && !a.refusedTaskClasses[Class{Kind: c.Kind, Program: c.Program}])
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

// stuckSlots returns the number of slots that are taken by handlers that have not returned although
// their fences are void. A fence that the session still holds is omitted, because it counts among
// the held attempts.
func (s *sessionState) stuckSlots() (n int) {
	for _, fence := range s.rec.Stuck {
		if _, held := s.taskIDByFence.Get(fence); !held {
			n++
		}
	}
	return n
}
