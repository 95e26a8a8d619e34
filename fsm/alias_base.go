package fsm

import "github.com/taskraft/taskraft/fsm/internal/base"

// These constants are documented in fsm/internal/base.
const (
	Millisecond        = base.Millisecond
	Second             = base.Second
	Minute             = base.Minute
	Hour               = base.Hour
	MaxEntry           = base.MaxEntry
	MaxPayload         = base.MaxPayload
	MaxTokens          = base.MaxTokens
	KeepEnded          = base.KeepEnded
	KeepRemovedToken   = base.KeepRemovedToken
	DefaultRetainBytes = base.DefaultRetainBytes
)

var (
	// ErrNewer is returned for an entry or snapshot that a newer version has written. The master
	// must stop without applying it.
	ErrNewer = base.ErrNewer
	// ErrCorrupt is returned for bytes that no version could have written.
	ErrCorrupt = base.ErrCorrupt
)
