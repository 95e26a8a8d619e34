package fsm

import (
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// KindCommand is the kind of tasks whose payload names a program.
const KindCommand = "command"

// Capabilities is what a session can run: the kinds and programs that its process names, less the
// classes of the tasks that it has handed back as not runnable. It never changes. A nil one runs
// everything.
type Capabilities struct {
	kinds, programs []string // sorted; none: all
	steps           bool     // it goes on with tasks that have recorded steps
	blobs           bool
	rejected        map[Class]bool
	classes         []Class // all that it runs, except what is refused; nil: there is no such list
	key             string
}

// newCapabilities returns the ability that a session's record describes, nil if it runs everything.
func newCapabilities(rec *sessionRecord) *Capabilities {
	if len(rec.Kinds)+len(rec.Programs)+len(rec.Refused) == 0 && rec.Steps && rec.Blobs {
		return nil
	}
	a := &Capabilities{kinds: rec.Kinds, programs: rec.Programs, steps: rec.Steps, blobs: rec.Blobs}
	refused := make([]string, 0, len(rec.Refused))
	for _, class := range rec.Refused {
		if a.rejected == nil {
			a.rejected = make(map[Class]bool, len(rec.Refused))
		}
		a.rejected[class] = true
		refused = append(refused, class.Encode())
	}
	slices.Sort(refused)
	a.key = fmt.Sprintf("%q %q %q %t %t", rec.Kinds, rec.Programs, refused, rec.Steps, rec.Blobs) // quoted: a kind may be empty
	a.classes = listClasses(rec.Kinds, rec.Programs)
	if a.steps {
		for _, c := range a.classes {
			c.Steps = true
			a.classes = append(a.classes, c)
		}
	}
	if a.blobs {
		for _, c := range a.classes {
			c.Blobs = true
			a.classes = append(a.classes, c)
		}
	}
	return a
}

// listClasses lists the classes of these kinds and programs, nil if they are not limited.
func listClasses(kinds, programs []string) (all []Class) {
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

// Key is equal for equal abilities, and only for those; "" for a nil one.
func (a *Capabilities) Key() string {
	if a == nil {
		return ""
	}
	return a.key
}

// Runs reports whether tasks of this class can be run. A task whose program is not known goes to
// every session that runs commands.
func (a *Capabilities) Runs(c Class) bool {
	return a == nil || (a.steps || !c.Steps) && (a.blobs || !c.Blobs || base.Mutated("S49c")) && allowsName(a.kinds, c.Kind) &&
		(c.Program == "" || allowsName(a.programs, c.Program)) && !a.rejected[Class{Kind: c.Kind, Program: c.Program}]
}

// allowsName reports whether a name is among sorted ones, of which none means all.
func allowsName(sorted []string, name string) bool {
	if len(sorted) == 0 {
		return true
	}
	_, ok := slices.BinarySearch(sorted, name)
	return ok
}

// HasCapabilities reports whether the session's process has said that it runs these kinds and programs, and
// whether it knows steps.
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

// Capabilities returns what a session can run, nil if that is everything.
func (m *Machine) Capabilities(session uint64) *Capabilities {
	if s := m.sessions.states[session]; s != nil {
		return s.capabilities
	}
	return nil
}

// stuckSlots returns how many slots are taken by handlers that do not return though their fences
// are void. A fence that the session still holds is counted with those.
func (s *sessionState) stuckSlots() (n int) {
	for _, fence := range s.rec.Stuck {
		if _, held := s.held.Get(fence); !held {
			n++
		}
	}
	return n
}
