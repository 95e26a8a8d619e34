package sim

import (
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// addResourceNeeds gives a task random resource requests. They sometimes exceed what any worker has
// until the faults stop.
func (env *simEnv) addResourceNeeds(s *fsmpb.TaskSpec) {
	if !env.cfg.resources || !env.atLevel2() || s.Broadcast != nil || env.chance(0.4) {
		return
	}
	if env.chance(0.7) {
		s.Needs = append(s.Needs, &fsmpb.Amount{Name: "gpu", Amount: 1 + env.rng.Uint64N(4)})
	}
	if env.chance(0.5) {
		s.Needs = append(s.Needs, &fsmpb.Amount{Name: "mem", Amount: uint64(1+env.rng.IntN(8)) << 30})
	}
}

// randomResources returns random resources for a worker.
func (env *simEnv) randomResources() []*fsmpb.Amount {
	if !env.cfg.resources || env.chance(0.2) {
		return nil
	}
	return []*fsmpb.Amount{{Name: "gpu", Amount: 1 + env.rng.Uint64N(4)}, {Name: "mem", Amount: uint64(4+env.rng.IntN(5)) << 30}}
}

// maxResources returns resources that are enough for any task.
func maxResources() []*fsmpb.Amount {
	return []*fsmpb.Amount{{Name: "gpu", Amount: 4}, {Name: "mem", Amount: 8 << 30}}
}

// coverResources records the coverage of a start in a session that has resources.
func (env *simEnv) coverResources(s *fsm.Session) {
	for i, has := range s.Has {
		if s.Taken[i] == has.N {
			env.cover["started with the last of an amount"]++
		}
	}
	if s.MakesRoom {
		env.cover["started where room is made"]++
	}
}

// compareReservations compares the task for which each session is reserved with the model.
func (env *simEnv) compareReservations() {
	if !env.cfg.resources {
		return
	}
	reserved := make(map[uint64]bool)
	for s := range env.table.Sessions() {
		if want := env.model.ReservedFor(s.ID); s.RoomFor != want {
			failf("entry %d: session %d is reserved for task %d, the model says %d (S31)", env.index, s.ID, s.RoomFor, want)
		}
		if s.RoomFor == 0 {
			continue
		}
		env.cover["session reserved"]++
		if reserved[s.RoomFor] {
			env.cover["second session reserved"]++
		}
		reserved[s.RoomFor] = true
	}
}
