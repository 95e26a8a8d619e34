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

// lossy is a way to a master that can swallow what comes back.
type lossy struct {
	*faultproxy.Proxy
	swallow   atomic.Bool
	swallowed atomic.Int64 // bytes
}

// newLossy listens for one test and passes on to a master.
func newLossy(t *testing.T, to string) *lossy {
	t.Helper()
	p := new(lossy)
	var err error
	p.Proxy, err = faultproxy.Listen("127.0.0.1:0", faultproxy.Config{
		To:      to,
		Connect: func(*bufio.Reader) (faultproxy.Filters, error) { return faultproxy.Filters{Replies: p.passes}, nil },
	})
	must(t, err)
	t.Cleanup(p.Close)
	return p
}

func (p *lossy) passes(reply []byte) bool {
	if !p.swallow.Load() {
		return true
	}
	p.swallowed.Add(int64(len(reply)))
	return false
}

// lose makes one poll whose answer is swallowed: it returns when the task was
// assigned by a committed entry and the answer was on its way. The poll's number is
// used.
func (p *puller) lose(leader *localcluster.Master, cl *client.Client, id uint64) *taskraftv1.Task {
	p.t.Helper()
	way := newLossy(p.t, leader.GRPC)
	conn, err := grpc.NewClient(way.Addr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(p.t, err)
	defer conn.Close()
	c := taskraftv1.NewWorkerServiceClient(conn)
	ctx := within(p.t, time.Minute)
	_, err = c.GetWorker(ctx, &taskraftv1.GetWorkerRequest{WorkerId: p.id}) // the connection stands
	if err != nil && status.Code(err) != codes.NotFound {
		p.t.Fatal(err)
	}
	way.swallow.Store(true)
	p.polls++
	lost := make(chan error, 1)
	go func() {
		_, err := c.RequestTask(ctx, &taskraftv1.RequestTaskRequest{
			WorkerId: p.id, BootId: p.boot, Slots: 1, Max: 1, PollSeq: p.polls,
			Queues: []*taskraftv1.QueueWeight{{Queue: p.queue}}, Wait: durationpb.New(10 * time.Second),
		})
		lost <- err
	}()
	task := running(p.t, cl, id, 0)
	must(p.t, localcluster.Poll(ctx, time.Millisecond, "the answer is under way", func() bool { return way.swallowed.Load() > 0 }))
	way.Close()
	if err := <-lost; err == nil {
		p.t.Fatal("the answer arrived")
	}
	p.polls-- // request will use the same number
	return task
}

// Case 1 (a poll's reply is lost): every second answer to a poll is dropped on its
// way. The same poll again gets the same task with the same fence, and no
// attempt is burnt.
func TestLostPollReply(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	p := newPuller(t, c, "w1", "lost")
	leader, err := c.Leader(within(t, time.Minute))
	must(t, err)
	for n := range 20 {
		r, err := cl.Submit(within(t, time.Minute), client.Task{Queue: "lost", Kind: "k", Payload: fmt.Append(nil, n)})
		must(t, err)
		var want uint64
		if n%2 == 0 {
			want = p.lose(leader, cl, r.ID).GetAttempt().GetFence()
		}
		a := p.take()
		if a.GetTask() != r.ID || want != 0 && a.GetFence() != want || a.GetAttempt() != 1 {
			t.Fatal(invariant.Violation("S7", "the poll again got %v, want task %d, fence %d, attempt 1", a, r.ID, want))
		}
		expect(t, "the completion", p.complete(a, "done"), taskraftv1.Outcome_ACCEPTED)
	}
}

// Case 2 (the leader dies after the commit, before the send): the assignment is
// committed and its answer has not arrived when the leader is killed. The same poll
// on the next leader gets the same task with the same fence.
func TestLeaderDiesBetweenCommitAndSend(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	p := newPuller(t, c, "w1", "lost")
	for range 3 {
		leader, err := c.Leader(within(t, time.Minute))
		must(t, err)
		r, err := cl.Submit(within(t, time.Minute), client.Task{Queue: "lost", Kind: "k"})
		must(t, err)
		task := p.lose(leader, cl, r.ID)
		killAndRestart(t, c, leader)
		began := time.Now()
		a := p.take()
		if a.GetTask() != r.ID || a.GetFence() != task.GetAttempt().GetFence() || a.GetAttempt() != 1 {
			t.Fatal(invariant.Violation("S7", "the next leader gave %v, want task %d, fence %d, attempt 1", a, r.ID, task.GetAttempt().GetFence()))
		}
		t.Logf("%v after the next leader served", time.Since(began).Round(time.Millisecond))
		expect(t, "the completion", p.complete(a, "done"), taskraftv1.Outcome_ACCEPTED)
		must(t, c.AwaitCatchUp(within(t, time.Minute), leader))
	}
}

// A worker that gives a poll up, whose answer is lost, and goes on with the next
// number lists in it what it runs: it gets the task that it has not received, with the
// same fence, also from the next leader, and no attempt is burnt.
func TestTheNextPollGetsWhatTheLastOneLost(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	p := newPuller(t, c, "w1", "lost")
	for round := range 4 {
		leader, err := c.Leader(within(t, time.Minute))
		must(t, err)
		r, err := cl.Submit(within(t, time.Minute), client.Task{Queue: "lost", Kind: "k"})
		must(t, err)
		task := p.lose(leader, cl, r.ID)
		p.polls++ // it will not ask under that number again
		if round%2 == 1 {
			killAndRestart(t, c, leader)
		}
		a := p.take()
		if a.GetTask() != r.ID || a.GetFence() != task.GetAttempt().GetFence() || a.GetAttempt() != 1 {
			t.Fatal(invariant.Violation("S7", "the next poll got %v, want task %d, fence %d, attempt 1", a, r.ID, task.GetAttempt().GetFence()))
		}
		expect(t, "the completion", p.complete(a, "done"), taskraftv1.Outcome_ACCEPTED)
		if round%2 == 1 {
			must(t, c.AwaitCatchUp(within(t, time.Minute), leader))
		}
	}
}
