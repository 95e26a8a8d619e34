package fsm

import "github.com/taskraft/taskraft/fsm/feature"

// sharedUsage is the usage of a resource that all queues share: in total, by one queue, and by one
// token.
type sharedUsage struct{ total, usedByQueue, usedByToken int64 }

// fitsSharedLimit reports whether the caller may use a further amount of a cluster-wide resource on
// behalf of a queue.
//
// Below feature level 6, the limit applies to the total, so one queue can exhaust it. From feature
// level 6 on, the total capacity is twice the limit, and no queue or token may use more than the
// capacity that remains free. The first queue or token can therefore use the whole limit, a second
// one half of it, and so on.
func (m *Machine) fitsSharedLimit(used sharedUsage, amount, limit int64) bool {
	if !m.atLevel(feature.FairLimits) {
		return used.total+amount <= limit
	}
	held := used.usedByQueue
	if m.callerToken() != 0 { // callers without a token cannot be distinguished
		held = max(held, used.usedByToken)
	}
	free := 2*limit - (used.total + amount)
	return held+amount <= free
}
