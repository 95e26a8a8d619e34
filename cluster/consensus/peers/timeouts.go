package peers

import "time"

// NotifyTimeout bounds sending a notification to another master.
const NotifyTimeout = 500 * time.Millisecond

// RetryInterval is the delay before a request to other masters is retried.
const RetryInterval = 100 * time.Millisecond

// IdentifyTimeout bounds one call of IdentifyAll.
const IdentifyTimeout = time.Second

// JoinerProbeTimeout bounds the leader's check of a master that wants to join.
const JoinerProbeTimeout = 3 * time.Second

// ConfirmTimeout bounds the confirmation of a leader's term. It is far longer than any healthy
// round trip.
const ConfirmTimeout = 2 * time.Second

// MemberTimeout is how long a member has to respond if a change of the cluster depends on it. A
// member that is merely busy or distant must neither block the change nor be replaced as dead.
const MemberTimeout = 3 * time.Second

// OptionalTimeout bounds the wait for a master whose response is optional.
const OptionalTimeout = 300 * time.Millisecond
