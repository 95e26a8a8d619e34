package model

// uniqueKeyHolder returns the task that holds a unique key, if there is one: it has not ended, has no newer
// version and, if it holds the key only until then, has not started (S20).
func (m *Machine) uniqueKeyHolder(key string) *Task {
	for _, t := range m.live {
		if key != "" && t.Unique == key && !t.Terminal() && t.ReplacedBy == 0 && !(t.UntilStart && t.started) {
			return t
		}
	}
	return nil
}
