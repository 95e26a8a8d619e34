package fsm

import "github.com/taskraft/taskraft/fsm/internal/packed"

// These types are documented in fsm/internal/packed.
type (
	// Local specifies how a local snapshot stores the blocks that it refers to.
	Local = packed.Local
	// SpillError is the value with which a store panics if it cannot read an item back from disk.
	SpillError = packed.SpillError
)
