package fsm

import "github.com/taskraft/taskraft/fsm/internal/tokens"

// These types are documented in fsm/internal/tokens.
type (
	Token        = tokens.Token
	Binding      = tokens.Binding
	TokenSecret  = tokens.Secret
	RemovedToken = tokens.Tombstone
	Tokens       = tokens.Table
	Person       = tokens.Person
)
