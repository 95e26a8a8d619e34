package fsm

import "github.com/taskraft/taskraft/fsm/feature"

// sharedUsage is how much is used of something that all queues share: in total, by one queue, and by one token.
type sharedUsage struct{ total, queue, token int64 }

// fitsSharedLimit reports whether the caller may add an amount for a queue. Before level 6 the limit applies to the total, so one
// queue could use it up. Now there is room for twice the limit, and neither a queue nor a token may hold more than remains
// free. One of them alone gets the limit, a second one half of it, and so on.
func (m *Machine) fitsSharedLimit(used sharedUsage, amount, limit int64) bool {
	if !m.atLevel(feature.FairLimits) {
		return used.total+amount <= limit
	}
	held := used.queue
	if m.callerToken() != 0 { // callers without a token cannot be told apart
		held = max(held, used.token)
	}
	free := 2*limit - (used.total + amount)
	return held+amount <= free
}
