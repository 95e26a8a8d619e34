package main

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/worker"
)

const (
	// backlogMemory is so little that the master keeps most of the large backlog on disk.
	backlogMemory = "2MiB"
	backlogQueue  = "backlog"
	// tasksPerExtra is how many waiting tasks the backlog has for each queue, schedule, DEAD task and
	// workflow.
	tasksPerExtra = 50
	// readsPerTrial is how often a trial repeats a read that takes about a millisecond.
	readsPerTrial = 10
)

// fillBacklog gives an empty master a waiting task for each order, whose id is the order's plus 1,
// and then the queues, schedules, DEAD tasks and workflows that the dashboard's pages show.
func fillBacklog(t *trial) {
	t.submitOrders(t.orders, func(o order) client.Task {
		spec := t.plainTask(o)
		spec.Queue, spec.UniqueKey = backlogQueue, "key-"+strconv.Itoa(o.ID)
		spec.Labels = map[string]string{"order": strconv.Itoa(o.ID), "paid": strconv.FormatBool(o.Paid)}
		return spec
	})
	extras := t.orders[:len(t.orders)/tasksPerExtra]
	for _, o := range extras {
		t.must(t.client.CreateSchedule(t.ctx, t.schedule("order-"+strconv.Itoa(o.ID), o)))
	}
	t.submitOrders(extras, func(o order) client.Task { return client.Task{Queue: "shop-" + strconv.Itoa(o.ID)} })

	declined := task.Define[order, string]("declined")
	stop := t.startWorker(nil, task.Workflow(declined, func(ctx context.Context, o order) (string, error) {
		if _, err := worker.Step(ctx, "reserve", func(ctx context.Context) (string, error) { return ship(ctx, o) }); err != nil {
			return "", err
		}
		return "", worker.Permanent(fmt.Errorf("the card of order %d was declined", o.ID))
	}))
	t.submitOrders(extras, func(o order) client.Task { return t.must(declined.Task(o, t.inQueue())) })
	t.await("the workflows are DEAD", func() bool { return t.must(t.client.CountDead(t.ctx, client.DeadFilter{})) == uint64(len(extras)) })
	stop()
	t.awaitIdleMaster()
}

// awaitIdleMaster waits until the master has packed its tasks, which would count as the cost of reads.
func (t *trial) awaitIdleMaster() {
	const window, idleCPU = 2 * time.Second, 100 * time.Millisecond
	previous := -idleCPU
	t.check(localcluster.Poll(t.ctx, window, "the master is idle", func() bool {
		used := t.usedCPU().master
		isIdle := used-previous < idleCPU
		previous = used
		return isIdle
	}))
}

// wantedOrder returns an order of the backlog. Each trial gets another, so that no cache can help.
func (t *trial) wantedOrder(read int) order {
	const prime = 7919
	return t.orders[(t.trials*readsPerTrial+read)*prime%len(t.orders)]
}

// searching returns the operation that finds orders by the filter that toFilter returns.
func searching(reads int, toFilter func(order) string) operation {
	return func(t *trial) {
		t.timed(func() {
			for read := range reads {
				o := t.wantedOrder(read)
				t.expect("matches", t.listIDs("queue="+backlogQueue+" "+toFilter(o)), []uint64{uint64(o.ID + 1)})
			}
		})
	}
}

var (
	searchText   = searching(1, func(o order) string { return "text=" + o.Email })
	searchLabel  = searching(readsPerTrial, func(o order) string { return fmt.Sprintf("label.order=%d", o.ID) })
	searchUnique = searching(readsPerTrial, func(o order) string { return fmt.Sprintf("unique=key-%d", o.ID) })
	searchID     = searching(readsPerTrial, func(o order) string { return fmt.Sprintf("id>=%d id<=%[1]d", o.ID+1) })
)

// scanPayloads searches the payloads for a text in any case, in memory.
func scanPayloads(t *trial) {
	payloads := mapSlice(t.orders, func(o order) []byte { return toJSON(o) })
	text, matches := []byte(t.wantedOrder(0).Email), 0
	t.timed(func() {
		for _, payload := range payloads {
			if bytes.Contains(bytes.ToLower(payload), text) {
				matches++
			}
		}
	})
	t.expect("matches", matches, 1)
}

// counting returns the operation that counts the tasks of the backlog that match a filter.
func counting(filter string, matches func(order) bool) operation {
	return func(t *trial) {
		var want uint64
		for _, o := range t.orders {
			if matches(o) {
				want++
			}
		}
		t.timed(func() {
			for range readsPerTrial {
				t.expect("count", t.must(t.client.CountLive(t.ctx, filter)), want)
			}
		})
	}
}

// reading returns the operation that requests a path, whose response must contain a text.
func reading(path, text string) operation {
	return func(t *trial) {
		t.timed(func() {
			for range readsPerTrial {
				if !bytes.Contains(t.request(path, nil), []byte(text)) {
					t.fail(fmt.Errorf("%s lacks %q", path, text))
				}
			}
		})
	}
}
