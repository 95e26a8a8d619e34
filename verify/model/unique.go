package model

// uniqueKeyHolder returns the task that holds a unique key, or nil. The holder is unfinished and
// has no newer version. If it holds the key only until it starts, it has not started (S20).
func (m *Machine) uniqueKeyHolder(key string) *Task {
	for _, t := range m.live {
		if key != "" && t.Unique == key && !t.Terminal() && t.ReplacedBy == 0 && !(t.UntilStart && t.started) {
			return t
		}
	}
	return nil
}
