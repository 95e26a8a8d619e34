package fsm

import "github.com/taskraft/taskraft/fsm/internal/packed"

// These types are documented in fsm/internal/packed.
type (
	Local      = packed.Local
	SpillError = packed.SpillError
)
