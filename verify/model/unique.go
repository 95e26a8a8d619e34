package model

// uniqueKeyHolder returns the task that holds a unique key, or nil. The holder has no newer version.
// It is unfinished, or dead and unresolved. If it holds the key only until it starts, it has not
// started (S20).
func (m *Machine) uniqueKeyHolder(key string) *Task {
	for _, t := range m.live {
		if key == "" || t.Unique != key {
			continue
		}
		if t.isUnresolved() || (!t.Terminal() && t.ReplacedBy == 0 && !(t.UntilStart && t.started)) {
			return t
		}
	}
	return nil
}

// isUnresolved reports whether a task is dead, and keeps its unique key until it is retried or
// deleted.
func (t *Task) isUnresolved() bool { return t.State == Dead && t.UntilResolved && t.ReplacedBy == 0 }
