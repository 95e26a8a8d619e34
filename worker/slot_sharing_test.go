package worker

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// sharingFixture is a worker in a synctest bubble that shares its slots among clusters. Each
// simulated cluster has a backlog, and fills the slots that it is offered.
type sharingFixture struct {
	t          *testing.T
	tables     []*attemptTable
	waiting    []int // the backlog of each cluster
	started    []int
	running    []int
	maxRunning int // the most handlers that ran concurrently
	fence      uint64
}

// withSharedSlots runs test with one cluster for each element of durations, which is how long that
// cluster's handlers run. waiting has the initial backlogs.
func withSharedSlots(t *testing.T, slots int, durations []time.Duration, waiting []int, test func(*sharingFixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		s := newSlotBalancer(slots, len(durations))
		r := &sharingFixture{t: t, waiting: make([]int, len(durations)), started: make([]int, len(durations)), running: make([]int, len(durations))}
		for i, d := range durations {
			r.waiting[i] = waiting[i]
			tb := newAttemptTable(t.Context(), "w1", slots, func(a *attempt) report {
				time.Sleep(d)
				return buildReport(a, Result{}, nil, 100)
			})
			s.join(tb)
			r.tables = append(r.tables, tb)
		}
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			s.run(ctx)
		}()
		test(r)
		stop()
		<-ended
		for _, tb := range r.tables {
			tb.drain()
			tb.close(true)
		}
	})
}

// advance simulates the masters of all clusters for d. They fill each slot shortly after it becomes
// free.
func (r *sharingFixture) advance(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Millisecond) {
		synctest.Wait()
		sum := 0
		for i, tb := range r.tables {
			r.acknowledgeReports(i)
			tb.mu.Lock()
			r.running[i] = tb.pool.busy
			free := len(tb.held)
			free = tb.balancer.slots - tb.withheldSlots() - free
			tb.mu.Unlock()
			sum += r.running[i]
			for ; free > 0 && r.waiting[i] > 0; free-- {
				r.fence++
				r.waiting[i]--
				r.started[i]++
				tb.applyMessage(&taskraftv1.MasterMessage{Assignments: []*taskraftv1.Assignment{{Task: r.fence, Fence: r.fence, Attempt: 1}}}, nil)
			}
		}
		r.maxRunning = max(r.maxRunning, sum)
	}
}

// acknowledgeReports sends the outcomes for the reports of cluster i. Released tasks return to its
// backlog.
func (r *sharingFixture) acknowledgeReports(i int) {
	replies := &taskraftv1.MasterMessage{}
	for _, a := range r.tables[i].swapOutbox(nil) {
		if a.release != nil {
			r.waiting[i]++
			r.started[i]--
		}
		replies.Outcomes = append(replies.Outcomes, &taskraftv1.OutcomeReply{Fence: a.task.Fence})
	}
	r.tables[i].applyMessage(replies, nil)
}

const unlimitedTasks = 1 << 30

func TestSlotsMoveToClusterWithTasks(t *testing.T) {
	withSharedSlots(t, 8, []time.Duration{time.Hour, time.Hour}, []int{0, 0}, func(r *sharingFixture) {
		r.advance(time.Second)
		r.waiting[0] = 8
		r.advance(time.Second)
		if r.running[0] != 8 {
			t.Errorf("%d of 8 slots are used while only one cluster has tasks", r.running[0])
		}
	})
}

func TestClustersShareEvenly(t *testing.T) {
	withSharedSlots(t, 8, []time.Duration{10 * time.Millisecond, 10 * time.Millisecond}, []int{unlimitedTasks, 0}, func(r *sharingFixture) {
		r.advance(3 * time.Second)
		if r.running[0] < 7 {
			t.Errorf("%d of 8 slots are used while only one cluster has tasks", r.running[0])
		}
		r.waiting[1] = unlimitedTasks
		r.advance(5 * time.Second)
		if r.running[0] != 4 || r.running[1] != 4 {
			t.Errorf("of 8 slots the clusters use %v, want 4 each", r.running)
		}
		if r.maxRunning > 8 {
			t.Errorf("%d handlers ran at once in 8 slots", r.maxRunning)
		}
	})
}

// Slots that become free in one cluster move to the other, although no handler finishes there for
// an hour.
func TestFreedSlotsMoveToClusterWithLongTasks(t *testing.T) {
	withSharedSlots(t, 8, []time.Duration{3 * time.Second, time.Hour}, []int{4, 100}, func(r *sharingFixture) {
		r.advance(20 * time.Second)
		if r.running[0] != 0 || r.running[1] != 8 || r.maxRunning > 8 {
			t.Errorf("of 8 slots the clusters use %v, %d at once; want all 8 for the second", r.running, r.maxRunning)
		}
	})
}

func TestClustersTakeTurnsWithOneSlot(t *testing.T) {
	withSharedSlots(t, 1, []time.Duration{50 * time.Millisecond, 50 * time.Millisecond, 50 * time.Millisecond}, []int{unlimitedTasks, 3, unlimitedTasks}, func(r *sharingFixture) {
		r.advance(20 * time.Second)
		if r.started[0] < 50 || r.started[1] != 3 || r.started[2] < 50 || r.maxRunning != 1 {
			t.Errorf("one slot ran %v tasks of the clusters, %d at once", r.started, r.maxRunning)
		}
	})
}
