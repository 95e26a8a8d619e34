package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/verify/checker"
)

// historyQueue archives its tasks as soon as they finish. It has its own worker, and a client of the same name.
const historyQueue = "history"

func (tb *testbed) startHistoryQueue(ctx context.Context) error {
	if err := tb.cluster.CLI(ctx, "queue set "+historyQueue+" --retain-count 0 --retain-dead-count 0 --archive all"); err != nil {
		return err
	}
	_, err := tb.cluster.WorkerIn(tb.net.Home(mainParty), historyQueue, tb.cluster.Addrs(), "--queue", historyQueue)
	return err
}

// writeHistory runs tasks in historyQueue one at a time. In between, it deletes some archived tasks
// and tries to read them again.
func (c *clientPool) writeHistory(ctx context.Context) {
	cl, err := client.New(client.Config{Masters: c.bed.cluster.Addrs()})
	if err != nil {
		panic(err) // the configuration is fixed and valid
	}
	defer cl.Close()
	for n := 0; sleep.For(ctx, 200*time.Millisecond) == nil; n++ {
		if !c.runArchivedTask(ctx, cl, n) {
			continue
		}
		t := &c.archived[rand.IntN(len(c.archived))]
		var op checker.Op
		if t.Deletion == "" && n%5 == 0 {
			timeCall(&op, func(ctx context.Context) error { return cl.Delete(ctx, t.Task) })
			t.Deletion = op.Outcome
		}
		if t.Deletion == checker.OK {
			c.get(cl, &op, t.Task)
			t.Returned = t.Returned || op.Outcome == checker.OK
		}
	}
}

// runArchivedTask runs task number n, and reports whether the client saw it finish.
func (c *clientPool) runArchivedTask(ctx context.Context, cl *client.Client, n int) bool {
	last := n
	if n%4 == 0 {
		last += 15_000 // more output than a result holds, so only the stored output is complete
	}
	var output []byte
	for i := n; i <= last; i++ {
		output = fmt.Appendln(output, i)
	}
	payload := fmt.Appendf(nil, `{"argv":["sh","-c","seq %d %d; %t"]}`, n, last, n%3 > 0)
	op := checker.Op{Client: historyQueue, Kind: "submit", Request: fmt.Sprint(historyQueue, n)}
	timeCall(&op, func(ctx context.Context) error {
		r, err := cl.Submit(ctx, client.Task{
			Queue: historyQueue, Kind: "command", Payload: payload, ContentType: "application/json", RequestID: op.Request,
			MaxAttempts: 1, CompleteOutput: true,
		})
		op.Task, op.Index = r.ID, r.Index
		return err
	})
	c.recordOp(historyQueue, op)
	if op.Outcome != checker.OK {
		return false
	}
	t, err := cl.Wait(ctx, op.Task)
	if err != nil {
		return false // drain waits for the task
	}
	c.archived = append(c.archived, checker.ArchivedTask{
		Task: op.Task, Fence: t.GetEnded()[len(t.GetEnded())-1].GetFence(), Record: recordFingerprint(t, payload), Output: digest(output),
		Start: op.Call, End: time.Now().UnixNano(),
	})
	return true
}

// recordFingerprint summarizes the fields of a task that the archive must preserve.
func recordFingerprint(t *taskraftv1.Task, payload []byte) string {
	return stateName(t.GetState()) + " " + digest(fmt.Appendf(nil, "%q %q %q", payload, t.GetResult(), t.GetError()))
}

func digest(data []byte) string {
	return fmt.Sprintf("%.8x of %d bytes", sha256.Sum256(data), len(data))
}
