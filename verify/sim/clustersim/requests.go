package clustersim

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/verify/checker"
	sdk "github.com/taskraft/taskraft/worker"
)

// A tally is a workflow that answers each request with the number of requests that it has received.
// Each program sends requests to its own tally, one at a time, so the next answer reveals a lost or
// duplicated request (S55).
const (
	tallyQueue           = "tallies"
	tallyKind            = "tally"
	tallyRestartInterval = 3 // the counting workflow restarts after this many requests
	tallyMaxRequests     = 7 // the counting workflow finishes after this many requests
	tallyIdleTimeout     = 20 * time.Second
)

// countRequests is the handler of the workflow that answers each request with the number of
// requests so far (a tally). The length of its payload is its count at the last restart.
func countRequests(ctx context.Context, t *sdk.Task) error {
	count := len(t.Payload)
	for {
		request, err := sdk.NextRequest[any, int](ctx, "count", tallyIdleTimeout).Get(ctx)
		idle := errors.Is(err, sdk.ErrNotInTime)
		if err != nil && !idle {
			return err
		}
		if !idle {
			count++
			if err := sdk.Publish(ctx, "count", count); err != nil {
				return err
			}
			if err := request.Answer(ctx, count); err != nil {
				return err
			}
		}
		if idle || count >= tallyMaxRequests {
			if done, err := sdk.MayFinish(ctx, "count"); done || err != nil {
				return err
			}
		} else if count%tallyRestartInterval == 0 {
			return sdk.Restart(ctx, make([]byte, count), "")
		}
	}
}

// tallyAnswer is the answer to one request.
type tallyAnswer struct {
	requestID string
	task      uint64
	count     int
}

// ask sends a new request to the program's own workflow, which counts the requests (its tally). It
// checks the answer and the workflow's published count. It also checks that a repeat of the
// previous request gets its original answer.
func (p *program) ask(ctx context.Context, c *client.Client) {
	p.calls++
	id := fmt.Sprintf("%s-%d", p.name, p.calls)
	start := client.Task{Queue: tallyQueue, Kind: tallyKind, RequestID: id}
	callTime := nowNanos()
	got, err := p.askUntilKnown(ctx, c, client.Signal{UniqueKey: p.name, Name: "count", RequestID: id, Start: &start})
	p.journal.recordCall(checker.Op{Client: "start of " + id, Kind: "submit", Request: id, Call: callTime, Return: nowNanos(), Outcome: checker.Maybe})
	if err != nil { // for example, the task has lost too many workers
		return
	}
	last := p.lastAnswer
	p.lastAnswer = got
	p.reached("SDK: request answered")
	want := 1
	if got.task == last.task {
		want = last.count + 1
	}
	if got.count != want {
		p.failf("task %d answers request %s with %d, want %d (S55)", got.task, id, got.count, want)
	}
	p.checkPublished(ctx, c, got)
	if last.task == 0 {
		return
	}
	repeat := client.Signal{UniqueKey: p.name, Name: "count", RequestID: last.requestID}
	if again, err := p.askUntilKnown(ctx, c, repeat); err == nil && again != last {
		p.failf("the answer %+v has become %+v (S55)", last, again)
	}
}

// askUntilKnown retries a request until it gets an answer, or an error with a definite outcome.
func (p *program) askUntilKnown(ctx context.Context, c *client.Client, request client.Signal) (tallyAnswer, error) {
	for {
		var answer client.Value
		expired := false
		err := p.timeCall(ctx, new(checker.Op), func(ctx context.Context) (err error) {
			answer, err = c.Ask(ctx, request)
			expired = ctx.Err() != nil
			return err
		})
		got := tallyAnswer{requestID: request.RequestID, task: answer.Task}
		switch {
		case err == nil:
			decodeErr := answer.Decode(&got.count)
			return got, decodeErr
		case ctx.Err() != nil || errors.Is(err, client.ErrNoAnswer):
			return got, err
		case !expired && !errors.Is(err, client.ErrUncertain):
			return got, err
		}
		p.reached("SDK: request repeated")
	}
}

// checkPublished checks that the tally's published value equals its latest answer.
func (p *program) checkPublished(ctx context.Context, c *client.Client, answer tallyAnswer) {
	count := 0
	err := p.timeCall(ctx, new(checker.Op), func(ctx context.Context) error {
		value, err := c.Value(ctx, client.ValueQuery{UniqueKey: p.name, Name: "count"})
		return errors.Join(err, value.Decode(&count))
	})
	if errors.Is(err, client.ErrNoValue) || (err == nil && count != answer.count) {
		p.failf("task %d has answered %d, and its published value is %d, %v (S55)", answer.task, answer.count, count, err)
	}
}
