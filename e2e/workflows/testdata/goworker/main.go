// Command goworker implements the workflow cases' handlers in Go. The handler of the kind "x" is
// named handleX.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/worker"
)

type (
	none        struct{}
	fanOutInput struct {
		N, Size, Limit int
		Native         bool
	}
)

// useOwnQueue sends a child task to this worker's queue, with a single attempt.
func useOwnQueue(t *client.Task) { t.Queue, t.MaxAttempts = os.Getenv("QUEUE"), 1 }

var (
	gateTask    = task.Define[none, string]("gate", useOwnQueue)
	padTask     = task.Define[int, string]("pad", useOwnQueue)
	addTask     = task.Define[int, int]("add", useOwnQueue)
	counterTask = task.Define[int, int]("counter", useOwnQueue)
)

func route[In, Out any](kind string, h func(context.Context, In) (Out, error)) task.Route {
	return task.Workflow(task.Define[In, Out](kind), h)
}

func main() {
	cfg := worker.DefaultConfig()
	cfg.Masters = strings.Split(os.Getenv("TASKRAFT_MASTERS"), ",")
	cfg.ID = os.Getenv("WORKER")
	cfg.Slots = 64
	cfg.Token = os.Getenv("TASKRAFT_TOKEN")
	cfg.Queues = []worker.Queue{{Name: os.Getenv("QUEUE")}}
	cfg.Handlers = task.Handlers(
		route("gate", handleGate), route("pad", handlePad), route("all", handleAll), route("race", handleRace), route("timeout", handleTimeout),
		route("votes", handleVotes), route("patience", handlePatience), route("fan", handleFan), route("limited", handleLimited), route("policy", handlePolicy),
		route("saga", handleSaga), route("counter", handleCounter), route("add", handleAdd), route("mourn", handleMourn), route("io", handleIO),
		route("years", handleYears), route("full", handleFull), route("lost", handleLost), route("branches", handleBranches), route("late", handleLate),
		route("impatient", handleImpatient), route("twice", handleTwice), route("unrecordable", handleUnrecordable), route("fallback", handleFallback),
		route("afterwards", handleAfterwards), route("beside", handleBeside), route("unnoticed", handleUnnoticed), route("long", handleLong),
		route("reordered", handleReordered), route("measure", handleMeasure), route("till", handleTill),
		route("trip", handleTrip), route("hotel", handleHotel), route("digest", handleDigest), route("booking", handleBooking), route("agency", handleAgency),
	)
	log.Fatal(worker.Run(context.Background(), cfg))
}

// flakyEffect returns a step function that appends an effect with the given name to the ledger.
// failures is the number of times that the function fails for each task, after writing the effect,
// before it succeeds.
func flakyEffect(name string, failures int) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		f, err := os.OpenFile(os.Getenv("LEDGER"), os.O_WRONLY|os.O_APPEND, 0)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return "", err
		}
		t := worker.TaskOf(ctx)
		_, err = fmt.Fprintf(f, "%d\t%d\t%s\t%s\n", t.ID, t.Fence, worker.StepKey(ctx), name)
		if failures > 0 && countEffects(ctx, name) <= failures {
			err = errors.New("reset")
		}
		return name, errors.Join(err, f.Close())
	}
}

func effectStep(name string) func(context.Context) (string, error) { return flakyEffect(name, 0) }

// countEffects returns how often the ledger has the named effect of the current task.
func countEffects(ctx context.Context, name string) (n int) {
	data, _ := os.ReadFile(os.Getenv("LEDGER"))
	for line := range strings.Lines(string(data)) {
		if strings.HasPrefix(line, fmt.Sprint(worker.TaskOf(ctx).ID, "\t")) && strings.HasSuffix(line, "\t"+name+"\n") {
			n++
		}
	}
	return n
}

func handleGate(ctx context.Context, _ none) (string, error) {
	return worker.WaitSignal[string](ctx, "open", 0)
}

func handlePad(_ context.Context, size int) (string, error) {
	if size < 0 {
		return "", worker.Permanent(errors.New("no such size"))
	}
	return strings.Repeat("x", size), nil
}

func handleAll(ctx context.Context, _ none) ([]string, error) {
	got := make([]string, 4)
	g, ctx := worker.NewGroup(ctx)
	g.Go(func() (err error) { got[0], err = gateTask.Call(ctx, "a", none{}); return err })
	g.Go(func() (err error) { got[1], err = gateTask.Call(ctx, "b", none{}); return err })
	g.Go(func() (err error) { got[2], err = worker.WaitSignal[string](ctx, "go", 0); return err })
	g.Go(func() (err error) {
		if err = worker.Sleep(ctx, "nap", 10*time.Millisecond); err == nil {
			got[3], err = worker.Step(ctx, "rested", effectStep("rested"))
		}
		return err
	})
	return got, g.Wait()
}

func handleRace(ctx context.Context, _ none) (string, error) {
	i, err := worker.Select(ctx, worker.NextSignal[any](ctx, "approve", 0), worker.NextSignal[any](ctx, "reject", 0), worker.StartSleep(ctx, "deadline", time.Hour))
	if err != nil {
		return "", err
	}
	winner := []string{"approve", "reject", "late"}[i]
	if _, err := worker.Step(ctx, winner, effectStep(winner)); err != nil {
		return "", err
	}
	_, err = worker.WaitSignal[any](ctx, "finish", 0)
	return winner, err
}

func handleTimeout(ctx context.Context, _ none) (string, error) {
	both := worker.All(gateTask.Start(ctx, "a", none{}), gateTask.Start(ctx, "b", none{}))
	if i, err := worker.Select(ctx, both, worker.StartSleep(ctx, "limit", 200*time.Millisecond)); err != nil || i == 0 {
		return "in time", err
	}
	both.Cancel()
	_, err := worker.WaitSignal[any](ctx, "finish", 0)
	return "timed out", err
}

func handleVotes(ctx context.Context, _ none) (got []int, err error) {
	for tick := 1; len(got) < 3; tick++ {
		vote := worker.NextSignal[int](ctx, "vote", 0)
		i, err := worker.Select(ctx, vote, worker.StartSleep(ctx, fmt.Sprint("tick ", tick), 300*time.Millisecond))
		if err != nil {
			return nil, err
		}
		if i == 0 {
			s, err := vote.Get(ctx)
			if err != nil {
				return nil, err
			}
			got = append(got, s.Value)
		}
	}
	return got, nil
}

func handlePatience(ctx context.Context, _ none) (got []string, err error) {
	for _, d := range []time.Duration{50 * time.Millisecond, time.Hour} {
		word, err := worker.WaitSignal[string](ctx, "word", d)
		if errors.Is(err, worker.ErrNotInTime) {
			word = "none"
		} else if err != nil {
			return nil, err
		}
		got = append(got, word)
	}
	return got, nil
}

func handleFan(ctx context.Context, in fanOutInput) (_ int, err error) {
	texts, sizes := make([]string, in.N), make([]int, in.N)
	g, _ := worker.NewGroup(ctx)
	for i := range sizes {
		sizes[i] = in.Size
		if in.Native {
			g.Go(func() (err error) { texts[i], err = padTask.Call(ctx, fmt.Sprint("pad/", i), in.Size); return err })
		}
	}
	if err = g.Wait(); !in.Native {
		texts, err = padTask.FanOut(ctx, "pad", sizes, in.Limit).Get(ctx)
	}
	return len(strings.Join(texts, "")), err
}

func handleReordered(ctx context.Context, native bool) (pairs []string, err error) {
	sizes := []int{1, 2, 2, 3, 4}
	first := worker.TaskOf(ctx).Attempt % len(sizes)
	sizes = slices.Concat(sizes[first:], sizes[:first])
	var all *worker.Future[[]string]
	if native {
		var calls []*worker.Future[string]
		for i, size := range sizes {
			calls = append(calls, padTask.Start(ctx, fmt.Sprint("pad ", i), size))
		}
		all = worker.All(calls...)
	} else {
		all = padTask.FanOut(ctx, "pad", sizes, 2)
	}
	texts, err := all.Get(ctx)
	if err != nil {
		return nil, err
	}
	for i, text := range texts {
		pairs = append(pairs, fmt.Sprint(sizes[i], " ", text))
	}
	slices.Sort(pairs)
	_, err = worker.Step(ctx, "replay", flakyEffect("replay", 1))
	return pairs, err
}

func handleLimited(ctx context.Context, _ none) ([]string, error) {
	return gateTask.FanOut(ctx, "gate", make([]none, 3), 1).Get(ctx)
}

func handlePolicy(ctx context.Context, _ none) ([]string, error) {
	p := worker.StepPolicy{BackoffBase: 10 * time.Millisecond, BackoffMax: 20 * time.Millisecond}
	first, err := worker.StepWith(ctx, "flaky", p, flakyEffect("flaky", 2))
	if err != nil {
		return nil, err
	}
	p.MaxAttempts, p.Timeout = 2, 20*time.Millisecond
	_, err = worker.StepWith(ctx, "slow", p, func(ctx context.Context) (string, error) {
		<-ctx.Done()
		return "", ctx.Err()
	})
	if failed, ok := errors.AsType[*worker.StepError](err); !ok || !strings.Contains(failed.Text, "timed out") {
		return nil, err
	}
	again, err := worker.Step(ctx, "slow", effectStep("slow"))
	if err != nil {
		return nil, err
	}
	return []string{first, "timed out", again}, worker.Sleep(ctx, "replay", 10*time.Millisecond)
}

func handleSaga(ctx context.Context, mode string) (_ string, err error) {
	ctx, undo := worker.NewSaga(ctx, "order")
	defer func() { err = undo.Finish(err) }()
	if _, err := worker.Step(ctx, "charge", effectStep("charge")); err != nil {
		return "", err
	}
	undo.OnFailure("refund", func(ctx context.Context) error { _, err := flakyEffect("refund", 1)(ctx); return err })
	if err := worker.Sleep(ctx, "nap", 10*time.Millisecond); err != nil {
		return "", err
	}
	if _, err := worker.Step(ctx, "reserve", flakyEffect("reserve", 1)); err != nil {
		return "", err
	}
	undo.OnFailure("release", func(ctx context.Context) error { _, err := effectStep("release")(ctx); return err })
	switch mode {
	case "step":
		return worker.Step(ctx, "ship", func(ctx context.Context) (string, error) {
			if _, err := flakyEffect("ship", 1)(ctx); err != nil {
				return "", worker.Permanent(errors.New("no such address"))
			}
			return "shipped", nil
		})
	case "child":
		return padTask.Call(ctx, "ship", -1)
	}
	return padTask.Call(ctx, "ship", 1)
}

func compensation(name string, failures int) func(context.Context) error {
	return func(ctx context.Context) error { _, err := flakyEffect(name, failures)(ctx); return err }
}

func handleLost(ctx context.Context, mode string) (_ string, err error) {
	if mode != "saga" {
		switch mode {
		case "child":
			_, err = padTask.Call(ctx, "ship", -1)
		case "fan":
			_, err = padTask.FanOut(ctx, "ship", []int{-1, 1}, 1).Get(ctx)
		case "signal":
			_, err = worker.WaitSignal[any](ctx, "shipped", 10*time.Millisecond)
		default:
			_, err = worker.StepWith(ctx, "ship", worker.StepPolicy{MaxAttempts: 1}, flakyEffect("ship", 1))
		}
		if err == nil {
			return "ship", err
		}
		return worker.Step(ctx, "refund", flakyEffect("refund", 1))
	}
	ctx, undo := worker.NewSaga(ctx, "order")
	defer func() { err = undo.Finish(err) }()
	undo.OnFailure("refund", compensation("refund", 1))
	if countEffects(ctx, "check") == 0 { // this failure happens outside a step, and does not recur in a replay
		_, err := effectStep("check")(ctx)
		return "", worker.Permanent(errors.Join(err, errors.New("no such address")))
	}
	return worker.Step(ctx, "ship", effectStep("ship"))
}

func handleTwice(ctx context.Context, _ none) (_ none, err error) {
	ctx, undo := worker.NewSaga(ctx, "order")
	defer func() { err = undo.Finish(err) }()
	for _, item := range []string{"a", "b", "c"} {
		if _, err := worker.Step(ctx, "charge "+item, effectStep("charge "+item)); err != nil {
			return none{}, err
		}
		undo.OnFailure("refund", compensation("refund "+item, 0))
	}
	return none{}, nil
}

func handleUnrecordable(ctx context.Context, _ none) (string, error) {
	_, err := worker.StepWith(ctx, "charge", worker.StepPolicy{}, func(context.Context) (any, error) { return make(chan int), nil })
	if _, failed := errors.AsType[*worker.StepError](err); failed {
		return "invoice", nil
	}
	return "paid", err
}

func handleFallback(ctx context.Context, _ none) (string, error) {
	if got, err := worker.Step(ctx, "card", flakyEffect("card", 100)); err == nil {
		return got, nil
	}
	return worker.Step(ctx, "invoice", effectStep("invoice"))
}

func handleAfterwards(ctx context.Context, _ none) (string, error) {
	if _, err := handleTwice(ctx, none{}); !worker.IsPermanent(err) {
		return "", err
	}
	return padTask.Call(ctx, "apology", 1)
}

// awaitEffect blocks until the ledger has the named effect of the current task.
func awaitEffect(ctx context.Context, name string) {
	for countEffects(ctx, name) == 0 {
		<-time.After(10 * time.Millisecond)
	}
}

func handleBranches(ctx context.Context, _ none) (_ none, err error) {
	ctx, undo := worker.NewSaga(ctx, "order")
	defer func() { err = undo.Finish(err) }()
	undo.OnFailure("refund", compensation("refund", 0))
	courier := gateTask.Start(ctx, "courier", none{})
	g, ctx := worker.NewGroup(ctx)
	g.Go(func() error { _, err := courier.Get(ctx); return err })
	g.Go(func() error {
		if _, err := worker.Step(ctx, "pack", func(ctx context.Context) (string, error) {
			if _, err := effectStep("pack")(ctx); err != nil {
				return "", err
			}
			awaitEffect(ctx, "invoice")
			return effectStep("packed")(ctx)
		}); err != nil {
			return err
		}
		undo.OnFailure("unpack", compensation("unpack", 0))
		_, err := padTask.Call(ctx, "ship", 1)
		return err
	})
	g.Go(func() error {
		_, err := worker.StepWith(ctx, "invoice", worker.StepPolicy{}, func(ctx context.Context) (string, error) {
			awaitEffect(ctx, "pack")
			_, err := effectStep("invoice")(ctx)
			return "", worker.Permanent(errors.Join(err, errors.New("no such customer")))
		})
		return err
	})
	return none{}, g.Wait()
}

func handleLate(ctx context.Context, _ none) (string, error) {
	ship := gateTask.Start(ctx, "ship", none{})
	if i, err := worker.Select(ctx, ship, worker.StartSleep(ctx, "limit", 50*time.Millisecond)); err != nil || i == 0 {
		return "in time", err
	}
	ship.Cancel()
	got, err := worker.Step(ctx, "refund", effectStep("refund"))
	if err == nil {
		_, err = worker.WaitSignal[any](ctx, "finish", 0)
	}
	return got, err
}

func handleImpatient(ctx context.Context, _ none) (string, error) {
	if _, err := worker.Select(ctx, worker.StartSleep(ctx, "nap", 0), worker.NextSignal[any](ctx, "word", time.Hour)); err != nil {
		return "", err
	}
	if _, err := worker.WaitSignal[any](ctx, "word", 10*time.Millisecond); !errors.Is(err, worker.ErrNotInTime) {
		return "", err
	}
	return "timed out", nil
}

func handleCounter(ctx context.Context, total int) (int, error) {
	more, err := worker.WaitSignal[int](ctx, "add", 0)
	if err != nil {
		return 0, err
	}
	if _, err := worker.Step(ctx, "count", effectStep(fmt.Sprint("count ", total))); err != nil || more == 0 {
		return total, err
	}
	return 0, counterTask.Restart(ctx, total+more)
}

func handleAdd(ctx context.Context, n int) (int, error) {
	before, err := addTask.Results(ctx)
	for _, m := range before {
		n += m
	}
	return n, err
}

func handleMourn(ctx context.Context, _ none) (got []string, err error) {
	for dead, err := range worker.Inputs(ctx) {
		if err != nil {
			return nil, err
		}
		got = append(got, fmt.Sprintf("%v %s %s", dead.State, dead.Payload, dead.Error))
	}
	return got, nil
}

func handleIO(ctx context.Context, _ none) (answer string, err error) {
	g, ctx := worker.NewGroup(ctx)
	g.Go(func() (err error) { answer, err = worker.WaitSignal[string](ctx, "answer", 0); return err })
	g.Go(func() error {
		<-time.After(50 * time.Millisecond)
		_, err := worker.Step(ctx, "ask", effectStep("ask"))
		return err
	})
	err = g.Wait()
	return answer, err
}

func handleYears(ctx context.Context, n time.Duration) (none, error) {
	return none{}, worker.Sleep(ctx, "keep", n*365*24*time.Hour)
}

func handleFull(ctx context.Context, _ none) (_ none, err error) {
	ctx, undo := worker.NewSaga(ctx, "refunds")
	defer func() { err = undo.Finish(err) }()
	undo.OnFailure("refund", func(ctx context.Context) error { _, err := effectStep("refund")(ctx); return err })
	for i := range 100 {
		name := strconv.Itoa(i)
		if _, err := worker.Step(ctx, name, func(ctx context.Context) (string, error) {
			_, err := effectStep(name)(ctx)
			return strings.Repeat("x", 4_000_000), err
		}); err != nil {
			return none{}, err
		}
	}
	return none{}, nil
}

// handleLong runs in.N steps, and returns how many of them have the correct result.
func handleLong(ctx context.Context, in fanOutInput) (correct int, _ error) {
	for i := range in.N {
		name := strconv.Itoa(i)
		want := name + strings.Repeat("x", in.Size-2-len(name))
		got, err := worker.Step(ctx, name, func(ctx context.Context) (_ string, err error) {
			if mark, ok := map[int]string{in.N * 3 / 4: "most", in.N - 1: "last"}[i]; ok {
				_, err = effectStep(mark)(ctx)
			}
			return want, err
		})
		if err != nil {
			return 0, err
		}
		if got == want {
			correct++
		}
	}
	_, err := worker.WaitSignal[bool](ctx, "finish", 0)
	return correct, err
}
