package worker

import (
	"context"
	"slices"
	"sync"
	"time"
)

const (
	minRebalanceInterval = 20 * time.Millisecond  // between two looks at the tables, at least
	slotRotationInterval = 200 * time.Millisecond // for which a free slot is offered to one of several clusters
	slotReclaimInterval  = time.Second            // after which a cluster without a free slot gets one of another's
)

// slotBalancer divides a worker's slots among its clusters: each slot belongs to one of them at a time, so
// that no more handlers run than there are slots. Free ones are shared evenly. If there are fewer than
// clusters, they take turns. If there are none, a cluster with less than its part gets the next ones
// that end elsewhere: one, and then as many as it uses.
type slotBalancer struct {
	slots        int
	clusterCount int

	allJoined chan struct{} // closed when all tables are there

	mu     sync.Mutex
	tables []*attemptTable
	spare  int // given up by a table, for the one whose turn it is

	wakeup       chan struct{} // holds a token when a table is full, or has given up slots
	turn         int
	lastRotation time.Time
	lastReclaim  time.Time
}

func newSlotBalancer(slots, clusterCount int) *slotBalancer {
	return &slotBalancer{slots: slots, clusterCount: clusterCount, allJoined: make(chan struct{}), wakeup: make(chan struct{}, 1)}
}

// join gives a table its first slots. With the last one to come the sharing begins.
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

// otherTables returns the tables besides t.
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

// returnSlot takes back a slot from a table that owed it.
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

// rebalance moves slots to where they are wanted, and returns when to look again; 0: when it is woken.
func (b *slotBalancer) rebalance(now time.Time) time.Duration {
	b.mu.Lock()
	spare := b.spare
	b.spare = 0
	b.mu.Unlock()
	if spare > 0 {
		b.tables[b.turn].grantSlots(spare)
		b.lastRotation = now
		return slotRotationInterval
	}
	free, sum, full := make([]int, b.clusterCount), 0, false // unused ones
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
		b.turn, b.lastRotation = (b.turn+1)%b.clusterCount, now
	}
	b.spreadFreeSlots(free, sum)
	return slotRotationInterval
}

// spreadFreeSlots moves free slots so that each table has as many; those whose turn it is have one more.
func (b *slotBalancer) spreadFreeSlots(free []int, sum int) {
	target := func(i int) int {
		if (i-b.turn+b.clusterCount)%b.clusterCount < sum%b.clusterCount {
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

// reclaim has the table with the most slots give up some for one that has less than its part.
func (b *slotBalancer) reclaim(now time.Time) time.Duration {
	if remaining := slotReclaimInterval - now.Sub(b.lastReclaim); remaining > 0 {
		return remaining
	}
	b.lastReclaim = now
	fairShare, largest, largestSlots := max(b.slots/b.clusterCount, 1), 0, 0
	for i, t := range b.tables {
		if slots, _ := t.sampleSlots(); slots > largestSlots {
			largest, largestSlots = i, slots
		}
	}
	for i := 1; i <= b.clusterCount; i++ {
		next := (b.turn + i) % b.clusterCount
		if slots, _ := b.tables[next].sampleSlots(); slots < fairShare {
			b.turn = next
			b.tables[largest].setOwedSlots(max(min(slots, fairShare-slots, largestSlots-fairShare), 1))
			return slotReclaimInterval
		}
	}
	return slotReclaimInterval // handlers may end, and leave a cluster with less than its part
}
