package peers

import "time"

// NotifyTimeout bounds a notice to another master.
const NotifyTimeout = 500 * time.Millisecond

// RetryInterval is the pause before other masters are asked again.
const RetryInterval = 100 * time.Millisecond

// IdentifyTimeout bounds one round of IdentifyAll.
const IdentifyTimeout = time.Second

// JoinerProbeTimeout bounds the leader's look at a master that wants to join.
const JoinerProbeTimeout = 3 * time.Second

// ConfirmTimeout is far beyond any healthy round trip.
const ConfirmTimeout = 2 * time.Second

// MemberTimeout is how long a member has to respond if a change of the cluster depends on it. A member that is
// only busy or far away must neither block the change nor be replaced as dead.
const MemberTimeout = 3 * time.Second

// OptionalTimeout bounds the wait for a master whose response is optional.
const OptionalTimeout = 300 * time.Millisecond
