package sim

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// changeDeadRetention changes how long dead letters are kept, how many, and what is archived, again and again.
func (env *simEnv) changeDeadRetention() {
	env.every(12*second, func() {
		if !env.has(feature.DeadRetention) || !env.cfg.smallRetention {
			return
		}
		set := &fsmpb.QueueSettings{RetainDead: new(env.rng.Int64N(40 * second)), RetainDeadCount: new(env.rng.Uint64N(12))}
		if env.has(feature.Archive) {
			set.Archive, set.ArchivePayloads = new(uint32(*set.RetainDead%3)), new(*set.RetainDead%2 == 0)
		}
		queue := []string{"a", "b"}[env.rng.IntN(2)]
		env.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: queue, Settings: set}}}, nil)
	})
}
