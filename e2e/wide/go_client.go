package main

import (
	"bytes"
	"crypto/sha256"
	"os"
	"slices"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/sealed"
	"github.com/taskraft/taskraft/task"
)

// tasksPerCall is the largest number of tasks in one submit or page.
const tasksPerCall = 1000

// shipOrder is the kind of all plain tasks. Its handler returns the order's email address.
var shipOrder = task.Define[order, string]("ship")

func (t *trial) inQueue() task.Option { return func(spec *client.Task) { spec.Queue = t.queue } }

func (t *trial) plainTask(o order) client.Task {
	return client.Task{Queue: t.queue, Kind: shipOrder.Kind(), Payload: toJSON(o), ContentType: "application/json"}
}

func (t *trial) typedTask(o order) client.Task { return t.must(shipOrder.Task(o, t.inQueue())) }

func (t *trial) bareSpec(o order) *taskraftv1.TaskSpec {
	return &taskraftv1.TaskSpec{Queue: t.queue, Kind: shipOrder.Kind(), Payload: toJSON(o), ContentType: "application/json"}
}

// submitOrders submits a task for each order, in as few calls as possible, and returns the ids.
func (t *trial) submitOrders(orders []order, toTask func(order) client.Task) (ids []uint64) {
	for group := range slices.Chunk(orders, tasksPerCall) {
		for _, receipt := range t.must(t.client.SubmitMany(t.ctx, mapSlice(group, toTask))) {
			ids = append(ids, receipt.ID)
		}
	}
	return ids
}

// fillQueue submits a plain task for each of the trial's orders, and returns the ids.
func (t *trial) fillQueue() []uint64 { return t.submitOrders(t.orders, t.plainTask) }

// submitting returns the operation that times a way to submit all orders.
func submitting(submit func(t *trial)) operation {
	return func(t *trial) {
		t.timed(func() { submit(t) })
		t.expectSubmitted()
	}
}

var (
	grpcSubmitOne = submitting(func(t *trial) {
		stub := t.must(t.Tasks())
		for _, o := range t.orders {
			t.must(stub.SubmitTask(t.ctx, &taskraftv1.SubmitTaskRequest{Task: t.bareSpec(o)}))
		}
	})
	grpcSubmitMany = submitting(func(t *trial) {
		stub := t.must(t.Tasks())
		for group := range slices.Chunk(t.orders, tasksPerCall) {
			t.must(stub.SubmitTasks(t.ctx, &taskraftv1.SubmitTasksRequest{Tasks: mapSlice(group, t.bareSpec)}))
		}
	})
	goSubmitOne = submitting(func(t *trial) {
		for _, o := range t.orders {
			t.must(t.client.Submit(t.ctx, t.plainTask(o)))
		}
	})
	goSubmitMany      = submitting(func(t *trial) { t.fillQueue() })
	goSubmitTyped     = submitting(func(t *trial) { t.submitOrders(t.orders, t.typedTask) })
	goSubmitEncrypted = submitting(func(t *trial) {
		keys := t.must(sealed.ReadKeys(t.path("keys.json")))
		t.submitOrders(t.orders, func(o order) client.Task { return t.must(keys.Seal(t.plainTask(o))) })
	})
	goSubmitBatch = submitting(func(t *trial) {
		t.must(t.client.SubmitBatch(t.ctx, client.Batch{Tasks: mapSlice(t.orders, t.plainTask)}))
		t.await("the master has released the batch's tasks", func() bool { return t.must(t.client.Queue(t.ctx, t.queue)).GetScheduled() == 0 })
	})
)

// largePayload has all orders. It differs in each trial, because the masters store equal values once.
func (t *trial) largePayload() []byte {
	return toJSON(map[string]any{"queue": t.queue, "orders": t.orders})
}

// expectPayload checks the payload of a task.
func (t *trial) expectPayload(id uint64, want []byte) {
	record := t.must(t.client.Get(t.ctx, id))
	t.expect("payload", string(record.GetSpec().GetPayload()), string(want))
}

func goSubmitLarge(t *trial) {
	spec := client.Task{Queue: t.queue, Payload: t.largePayload()}
	var receipt client.Receipt
	t.timed(func() { receipt = t.must(t.client.Submit(t.ctx, spec)) })
	t.expectPayload(receipt.ID, spec.Payload)
}

// hashAndSync stores a large value as plainly as possible: in a file that is named by its digest.
func hashAndSync(t *trial) {
	payload := t.largePayload()
	var digest [sha256.Size]byte
	t.timed(func() {
		digest = sha256.Sum256(payload)
		file := t.must(os.Create(t.path(t.queue)))
		defer file.Close()
		t.must(file.Write(payload))
		t.check(file.Sync())
	})
	t.expect("digest", sha256.Sum256(t.must(os.ReadFile(t.path(t.queue)))), digest)
}

// getting returns the operation that times a way to read the payload of each task by its id.
func getting(get func(t *trial, id uint64) []byte) operation {
	return func(t *trial) {
		ids := t.fillQueue()
		var payloads [][]byte
		t.timed(func() { payloads = mapSlice(ids, func(id uint64) []byte { return get(t, id) }) })
		want := mapSlice(t.orders, func(o order) []byte { return toJSON(o) })
		t.expect("payloads", string(bytes.Join(payloads, nil)), string(bytes.Join(want, nil)))
	}
}

var (
	grpcGet = getting(func(t *trial, id uint64) []byte {
		return t.must(t.must(t.Tasks()).GetTask(t.ctx, &taskraftv1.GetTaskRequest{Id: id})).GetTask().GetSpec().GetPayload()
	})
	goGet = getting(func(t *trial, id uint64) []byte { return t.must(t.client.Get(t.ctx, id)).GetSpec().GetPayload() })
)

// listing returns the operation that times a way to list all tasks of a queue, which returns their
// number.
func listing(list func(t *trial) int) operation {
	return func(t *trial) {
		t.fillQueue()
		var count int
		t.timed(func() { count = list(t) })
		t.expect("number of listed tasks", count, len(t.orders))
	}
}

var goList = listing(func(t *trial) int { return len(t.collect(t.client.List(t.ctx, t.filter()))) })

func goCancelByFilter(t *trial) {
	t.fillQueue()
	t.timed(t.cancelQueue)
	t.expectTasks(taskraftv1.TaskState_CANCELLED, len(t.orders))
}

func goRetryByFilter(t *trial) {
	t.fillQueue()
	t.cancelQueue()
	t.timed(func() { t.awaitSweep(t.client.RetryAll(t.ctx, t.filter()+" state=CANCELLED", client.RetryOptions{})) })
	t.expectSubmitted()
}

func (t *trial) cancelQueue() { t.awaitSweep(t.client.CancelAll(t.ctx, t.filter(), "")) }

// awaitSweep waits for the end of a bulk change.
func (t *trial) awaitSweep(sweep, _ uint64, err error) {
	t.check(err)
	t.must(t.client.WaitSweep(t.ctx, sweep))
}
