package worker

import (
	"context"
	"slices"
	"sync"
	"time"
)

const (
	minRebalanceInterval = 20 * time.Millisecond
	// slotRotationInterval is how long a free slot stays with one cluster when there are fewer free
	// slots than clusters.
	slotRotationInterval = 200 * time.Millisecond
	// slotReclaimInterval is the minimum time between two transfers of busy slots to a cluster that
	// has less than its fair share.
	slotReclaimInterval = time.Second
)

// slotBalancer divides a worker's slots among its clusters. Each slot belongs to one cluster at a
// time, so no more handlers run than there are slots.
//
// Free slots are spread evenly. If there are fewer free slots than clusters, they rotate
// round-robin. If no slot is free, a cluster with less than its fair share takes over slots of
// another cluster as their handlers finish. A cluster without slots gets one first, and each
// further transfer at most doubles its number.
type slotBalancer struct {
	slots        int
	clusterCount int

	allJoined chan struct{} // closed when the attemptTables of all clusters have joined

	mu     sync.Mutex
	tables []*attemptTable
	// spare is the number of slots that busy clusters have given up. The next rebalance grants them
	// to tables[recipientIndex].
	spare int

	wakeup chan struct{} // signalled when a cluster has no free slot or has given up a slot
	// recipientIndex is the index in tables of the cluster whose turn it is to get slots.
	recipientIndex int
	lastRotation   time.Time
	lastReclaim    time.Time
}

func newSlotBalancer(slots, clusterCount int) *slotBalancer {
	return &slotBalancer{slots: slots, clusterCount: clusterCount, allJoined: make(chan struct{}), wakeup: make(chan struct{}, 1)}
}

// join adds a table and gives it its initial slots. Balancing starts when the last table has
// joined.
func (b *slotBalancer) join(t *attemptTable) {
	b.mu.Lock()
	defer b.mu.Unlock()
	initial := b.slots / b.clusterCount
	if len(b.tables) < b.slots%b.clusterCount {
		initial++
	}
	b.tables = append(b.tables, t)
	t.balancer, t.pool.slots = b, initial
	if len(b.tables) == b.clusterCount {
		close(b.allJoined)
	}
}

// otherTables returns all tables except t. b may be nil.
func (b *slotBalancer) otherTables(t *attemptTable) []*attemptTable {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(b.tables), func(other *attemptTable) bool { return other == t })
}

func (b *slotBalancer) wake() {
	select {
	case b.wakeup <- struct{}{}:
	default:
	}
}

// returnSlot accepts a slot that a cluster was asked to give up, and whose handler has now
// finished.
func (b *slotBalancer) returnSlot() {
	b.mu.Lock()
	b.spare++
	b.mu.Unlock()
	b.wake()
}

func (b *slotBalancer) run(ctx context.Context) {
	select {
	case <-ctx.Done():
		return
	case <-b.allJoined:
	}
	timer := time.NewTimer(slotRotationInterval)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-b.wakeup:
		case <-timer.C:
		}
		if delay := b.rebalance(time.Now()); delay > 0 {
			timer.Reset(max(delay, minRebalanceInterval))
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(minRebalanceInterval):
		}
	}
}

// rebalance moves slots to the clusters that need them. It returns the delay until the next call,
// or 0 if the next call can wait for a wakeup.
func (b *slotBalancer) rebalance(now time.Time) time.Duration {
	b.mu.Lock()
	spare := b.spare
	b.spare = 0
	b.mu.Unlock()
	if spare > 0 {
		b.tables[b.recipientIndex].grantSlots(spare)
		b.lastRotation = now
		return slotRotationInterval
	}
	// free holds the number of unused slots of each cluster, and sum is their total.
	free := make([]int, b.clusterCount)
	sum := 0
	full := false
	for i, t := range b.tables {
		_, free[i] = t.sampleSlots()
		sum += free[i]
		full = full || free[i] == 0
	}
	switch {
	case !full:
		return 0
	case sum == 0:
		return b.reclaim(now)
	case sum < b.clusterCount:
		if remaining := slotRotationInterval - now.Sub(b.lastRotation); remaining > 0 {
			return remaining
		}
		b.recipientIndex, b.lastRotation = (b.recipientIndex+1)%b.clusterCount, now
	}
	b.spreadFreeSlots(free, sum)
	return slotRotationInterval
}

// spreadFreeSlots moves free slots so that all clusters have the same number. free holds each
// cluster's current number, and sum is their total. Any remainder is handed out one slot per
// cluster, starting at b.recipientIndex.
func (b *slotBalancer) spreadFreeSlots(free []int, sum int) {
	target := func(i int) int {
		if (i-b.recipientIndex+b.clusterCount)%b.clusterCount < sum%b.clusterCount {
			return sum/b.clusterCount + 1
		}
		return sum / b.clusterCount
	}
	collected := 0
	for i, t := range b.tables {
		if surplus := free[i] - target(i); surplus > 0 {
			collected += t.takeFreeSlots(surplus)
		}
	}
	for i, t := range b.tables {
		if deficit := min(target(i)-free[i], collected); deficit > 0 {
			t.grantSlots(deficit)
			collected -= deficit
		}
	}
}

// reclaim looks for the next cluster, in round-robin order, that has less than its fair share of
// the slots. If there is one, reclaim asks the cluster with the most slots to give some up as their
// handlers finish. It returns the delay until the next check.
func (b *slotBalancer) reclaim(now time.Time) time.Duration {
	if remaining := slotReclaimInterval - now.Sub(b.lastReclaim); remaining > 0 {
		return remaining
	}
	b.lastReclaim = now
	fairShare := max(b.slots/b.clusterCount, 1)
	largest := 0
	largestSlots := 0
	for i, t := range b.tables {
		if slots, _ := t.sampleSlots(); slots > largestSlots {
			largest, largestSlots = i, slots
		}
	}
	for i := 1; i <= b.clusterCount; i++ {
		next := (b.recipientIndex + i) % b.clusterCount
		if slots, _ := b.tables[next].sampleSlots(); slots < fairShare {
			b.recipientIndex = next
			b.tables[largest].setOwedSlots(max(min(slots, fairShare-slots, largestSlots-fairShare), 1))
			return slotReclaimInterval
		}
	}
	// Every cluster has its fair share of the slots. Check again later, because that may change.
	return slotReclaimInterval
}
