package sim

import "fmt"

// LogEntry is an encoded entry of a simulation, with its Raft term.
type LogEntry struct {
	Term uint64
	Data []byte
}

// Log simulates a seed with an upgrade to the given feature level, and returns the entries. The
// first entry has index 1. The log ends before the state machine exceeds that level.
func Log(level uint32, seed uint64) (entries []LogEntry, err error) {
	env := newSimEnv(seed, nil)
	env.targetLevel = level
	env.cfg.oldLevel = level == 1
	env.onCommit = func(e LogEntry) {
		if uint32(env.table.FeatureLevel()) <= level {
			entries = append(entries, e)
		}
	}
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("simulate seed %d: %v", seed, p)
		}
	}()
	env.play()
	return entries, nil
}
