package e2e

import (
	"bufio"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/faultproxy"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// lossyProxy is a TCP proxy to a master that can drop the master's replies.
type lossyProxy struct {
	*faultproxy.Proxy
	dropReplies  atomic.Bool
	droppedBytes atomic.Int64
}

// newLossyProxy starts a proxy to the master at target. The test's cleanup closes it.
func newLossyProxy(t *testing.T, target string) *lossyProxy {
	t.Helper()
	p := new(lossyProxy)
	var err error
	p.Proxy, err = faultproxy.Listen("127.0.0.1:0", faultproxy.Config{
		To:      target,
		Connect: func(*bufio.Reader) (faultproxy.Filters, error) { return faultproxy.Filters{Replies: p.allowReply}, nil },
	})
	must(t, err)
	t.Cleanup(p.Close)
	return p
}

func (p *lossyProxy) allowReply(reply []byte) bool {
	if !p.dropReplies.Load() {
		return true
	}
	p.droppedBytes.Add(int64(len(reply)))
	return false
}

// pollAndDropReply makes one poll through a proxy that drops the reply. It returns the task once
// the assignment is committed and the master has started to reply. The worker's next request reuses
// the poll's sequence number.
func (p *pullWorker) pollAndDropReply(leader *localcluster.Master, cl *client.Client, id uint64) *taskraftv1.Task {
	p.t.Helper()
	proxy := newLossyProxy(p.t, leader.GRPC)
	conn, err := grpc.NewClient(proxy.Addr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(p.t, err)
	defer conn.Close()
	c := taskraftv1.NewWorkerServiceClient(conn)
	ctx := withTimeout(p.t, time.Minute)
	_, err = c.GetWorker(ctx, &taskraftv1.GetWorkerRequest{WorkerId: p.id}) // establishes the connection
	if err != nil && status.Code(err) != codes.NotFound {
		p.t.Fatal(err)
	}
	proxy.dropReplies.Store(true)
	p.pollSeq++
	pollErr := make(chan error, 1)
	go func() {
		_, err := c.RequestTask(ctx, &taskraftv1.RequestTaskRequest{
			WorkerId: p.id, BootId: p.bootID, Slots: 1, Max: 1, PollSeq: p.pollSeq,
			Queues: []*taskraftv1.QueueWeight{{Queue: p.queue}}, Wait: durationpb.New(10 * time.Second),
		})
		pollErr <- err
	}()
	task := awaitRunning(p.t, cl, id, 0)
	must(p.t, localcluster.Poll(ctx, time.Millisecond, "the answer is under way", func() bool { return proxy.droppedBytes.Load() > 0 }))
	proxy.Close()
	if err := <-pollErr; err == nil {
		p.t.Fatal("the answer arrived")
	}
	p.pollSeq-- // the next request reuses this sequence number
	return task
}

// TestLostPollReply drops the reply to every second poll. Repeating the poll must return the same
// task with the same fencing token, without using up an attempt. This is case 1 of
// docs/internals/cases.md.
func TestLostPollReply(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	p := newPullWorker(t, c, "w1", "lost")
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	for n := range 20 {
		r, err := cl.Submit(withTimeout(t, time.Minute), client.Task{Queue: "lost", Kind: "k", Payload: fmt.Append(nil, n)})
		must(t, err)
		var want uint64
		if n%2 == 0 {
			want = p.pollAndDropReply(leader, cl, r.ID).GetAttempt().GetFence()
		}
		a := p.mustRequest()
		if a.GetTask() != r.ID || (want != 0 && a.GetFence() != want) || a.GetAttempt() != 1 {
			t.Fatal(invariant.Violation("S7", "the poll again got %v, want task %d, fence %d, attempt 1", a, r.ID, want))
		}
		expectOutcome(t, "the completion", p.complete(a, "done"), taskraftv1.Outcome_ACCEPTED)
	}
}

// TestLeaderDiesBetweenCommitAndSend kills the leader after it has committed an assignment whose
// reply has not arrived. Repeating the poll on the next leader must return the same task with the
// same fencing token. This is case 2 of docs/internals/cases.md.
func TestLeaderDiesBetweenCommitAndSend(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	p := newPullWorker(t, c, "w1", "lost")
	for range 3 {
		leader, err := c.Leader(withTimeout(t, time.Minute))
		must(t, err)
		r, err := cl.Submit(withTimeout(t, time.Minute), client.Task{Queue: "lost", Kind: "k"})
		must(t, err)
		task := p.pollAndDropReply(leader, cl, r.ID)
		killAndRestart(t, c, leader)
		start := time.Now()
		a := p.mustRequest()
		if a.GetTask() != r.ID || a.GetFence() != task.GetAttempt().GetFence() || a.GetAttempt() != 1 {
			t.Fatal(invariant.Violation("S7", "the next leader gave %v, want task %d, fence %d, attempt 1", a, r.ID, task.GetAttempt().GetFence()))
		}
		t.Logf("%v after the next leader served", time.Since(start).Round(time.Millisecond))
		expectOutcome(t, "the completion", p.complete(a, "done"), taskraftv1.Outcome_ACCEPTED)
		must(t, c.AwaitCatchUp(withTimeout(t, time.Minute), leader))
	}
}

// TestNextPollGetsLostAssignment abandons a poll whose reply was lost, and continues with the next
// sequence number. That poll lists the tasks that the worker is running, so the worker must get the
// missed task with the same fencing token, even from a new leader, and without using up an attempt.
func TestNextPollGetsLostAssignment(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	p := newPullWorker(t, c, "w1", "lost")
	for round := range 4 {
		leader, err := c.Leader(withTimeout(t, time.Minute))
		must(t, err)
		r, err := cl.Submit(withTimeout(t, time.Minute), client.Task{Queue: "lost", Kind: "k"})
		must(t, err)
		task := p.pollAndDropReply(leader, cl, r.ID)
		p.pollSeq++ // skip the lost poll's sequence number
		if round%2 == 1 {
			killAndRestart(t, c, leader)
		}
		a := p.mustRequest()
		if a.GetTask() != r.ID || a.GetFence() != task.GetAttempt().GetFence() || a.GetAttempt() != 1 {
			t.Fatal(invariant.Violation("S7", "the next poll got %v, want task %d, fence %d, attempt 1", a, r.ID, task.GetAttempt().GetFence()))
		}
		expectOutcome(t, "the completion", p.complete(a, "done"), taskraftv1.Outcome_ACCEPTED)
		if round%2 == 1 {
			must(t, c.AwaitCatchUp(withTimeout(t, time.Minute), leader))
		}
	}
}
