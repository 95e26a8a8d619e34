package base

// These limits are defined here because packages that fsm imports need them. The state machine's
// other limits are in fsm/machine_limits.go.
const (
	MaxEntry           = 4 << 20        // bytes of one encoded log entry
	MaxPayload         = 1 << 20        // bytes of a payload that is stored in its task
	KeepEnded          = 16             // finished attempts that a task's record retains
	MaxTokens          = 4096           // tokens in a cluster, and also tombstones of removed tokens
	KeepRemovedToken   = 30 * 24 * Hour // how long the tombstone of a token is kept
	DefaultRetainBytes = 64 << 20       // bytes of finished tasks that a queue keeps by default
)
