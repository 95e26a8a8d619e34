package loadgen

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/clock/sleep"
)

// timestampBytes is the size of the timestamp at the start of each payload, which holds when the
// submit started.
const timestampBytes = 8

// producer makes one submit call at a time. It can reuse its tasks for the next call, because a
// call has sent them by the time it returns.
type producer struct {
	*loadRun
	index  int
	client *client.Client
	tasks  []client.Task
	next   int // selects the queue and the concurrency key of the next task
}

func (r *loadRun) newProducer(index int) *producer {
	p := &producer{
		loadRun: r, index: index, client: r.clients.forProducer(index),
		tasks: make([]client.Task, r.cfg.Batch), next: rand.IntN(max(len(r.queues), r.cfg.Keys)),
	}
	for i := range p.tasks {
		p.tasks[i].Payload = make([]byte, max(r.cfg.Payload, timestampBytes))
		for j := range p.tasks[i].Payload {
			p.tasks[i].Payload[j] = byte(rand.Uint32())
		}
	}
	return p
}

// produce submits tasks until ctx is done. A call that is then in progress can still finish, until
// callCtx is done.
func (p *producer) produce(ctx, callCtx context.Context) {
	ids := make([]uint64, 0, len(p.tasks))
	for p.backlogLimit.Take(ctx, len(p.tasks)) {
		first := p.reserveTaskNumbers()
		start, err := p.pace(ctx, first)
		if err != nil {
			return
		}
		p.prepare(first, start)
		receipts, err := p.submit(callCtx, p.tasks)
		if err != nil {
			// The client may still read the labels after a failed Submit has returned, so the next
			// task must not reuse that map.
			p.tasks[0].Labels = nil
			if !p.handleSubmitError(ctx, err, len(p.tasks)) {
				return
			}
			continue
		}
		took := p.now() - start
		ids = ids[:0]
		for _, receipt := range receipts {
			ids = append(ids, receipt.ID)
			p.recorder.recordSubmit(p.index, receipt, start, start+took)
		}
		p.ledger.ack(ids...)
		if p.measuring.Load() {
			p.submitLatency.Add(took)
			if p.cfg.Submitted != nil {
				p.cfg.Submitted(took)
			}
			p.submitted.Add(uint64(len(ids)))
		}
	}
}

// reserveTaskNumbers allocates the sequence numbers for the tasks of one call, and returns the first.
func (p *producer) reserveTaskNumbers() uint64 {
	n := uint64(len(p.tasks))
	return p.lastTaskNumber.Add(n) - n + 1
}

// pace waits until the task with this number is due, and returns the time from which its latency
// counts. A task that is already late counts from its due time, so a stall shows in every task that
// it delays (no coordinated omission).
func (r *loadRun) pace(ctx context.Context, number uint64) (time.Duration, error) {
	if r.cfg.Rate == 0 {
		return r.now(), nil
	}
	due := time.Duration(float64(number) / float64(r.cfg.Rate) * float64(time.Second))
	early := due - r.now()
	if early <= 0 {
		return due, nil
	}
	err := sleep.For(ctx, early)
	return r.now(), err
}

// prepare fills in the tasks of the next call.
func (p *producer) prepare(first uint64, start time.Duration) {
	for i := range p.tasks {
		t := &p.tasks[i]
		binary.LittleEndian.PutUint64(t.Payload, uint64(start))
		t.Queue = p.queues[p.next%len(p.queues)]
		if p.cfg.Keys > 0 {
			t.ConcurrencyKey = "key-" + strconv.Itoa(p.next%p.cfg.Keys)
		}
		p.cfg.Shape.Apply(t, first+uint64(i))
		p.next++
	}
}

func (p *producer) submit(ctx context.Context, tasks []client.Task) ([]client.Receipt, error) {
	if p.cfg.Batch > 1 {
		return p.client.SubmitMany(ctx, tasks)
	}
	receipt, err := p.client.Submit(ctx, tasks[0])
	return []client.Receipt{receipt}, err
}

// handleSubmitError records a submit that was not acknowledged, and reports whether the producer
// should continue.
func (r *loadRun) handleSubmitError(ctx context.Context, err error, tasks int) bool {
	if errors.Is(err, client.ErrUncertain) {
		r.uncertain.Add(uint64(tasks)) // the tasks may still reach the workers, so they keep their share of the backlog
	} else {
		r.backlogLimit.Give(tasks)
	}
	if ctx.Err() != nil {
		return false
	}
	r.recordError(err)
	return sleep.For(ctx, 10*time.Millisecond) == nil
}
