package runs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	progressPollInterval = 500 * time.Millisecond
	// plainProgressInterval is the time between two progress lines if stderr is not a terminal.
	plainProgressInterval = 10 * time.Second
	// maxExplainedTasks is how many unfinished tasks of a batch are examined to find out why they
	// are waiting.
	maxExplainedTasks = 100
)

// batchProgress shows a batch's progress while a command waits for it, and explains why its tasks
// do not start.
type batchProgress struct {
	app    *app.App
	client *client.Client
	feed   *Feed
	parts  Parts // a private copy of the feed's batches
	quiet  bool  // show only problems
	onPoll func(all *taskraftv1.Batch)

	explainer             taskview.WaitExplainer
	lastExplainTime       time.Time // when explain last checked why tasks are waiting
	finishedAtLastExplain uint64    // the number of finished tasks at lastExplainTime
	rateStart             time.Time // when tasks started running, which is the start of the rate measurement
	finishedAtStart       uint64    // the number of tasks that had finished before progress was shown
	noLeader              bool      // the last poll found no leader

	mu        sync.Mutex // serializes writes to the terminal
	line      *app.StatusLine
	text      string
	drawnAt   time.Time
	printedAt time.Time
}

// showProgress starts polling and showing the progress of a run. onPoll, if not nil, receives the
// combined counters after each poll.
func showProgress(ctx context.Context, a *app.App, c *client.Client, feed *Feed, quiet bool, onPoll func(*taskraftv1.Batch)) (p *batchProgress, stop func()) {
	now, parts := time.Now(), feed.currentParts()
	p = &batchProgress{
		app: a, client: c, feed: feed, parts: slices.Clone(parts), quiet: quiet, onPoll: onPoll, explainer: taskview.WaitExplainer{App: a, Began: now},
		lastExplainTime: now, rateStart: now, finishedAtStart: finishedCount(parts.Sum()), finishedAtLastExplain: finishedCount(parts.Sum()), printedAt: now,
	}
	if a.CanAnimate() && !quiet {
		p.line = a.StatusLine()
	}
	stopPolling := taskview.RunPeriodically(ctx, progressPollInterval, p.poll)
	return p, sync.OnceFunc(func() {
		stopPolling()
		p.line.Clear()
	})
}

// printAbove clears the progress bar, calls print, and draws the bar again below the output.
func (p *batchProgress) printAbove(print func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.line.Clear()
	print()
	if p.text != "" && time.Since(p.drawnAt) > progressPollInterval/10 { // otherwise the next poll draws the bar
		p.drawnAt = time.Now()
		p.line.Set(p.text)
	}
}

func (p *batchProgress) poll(ctx context.Context) {
	p.parts = append(p.parts, p.feed.currentParts()[len(p.parts):]...)
	err := RefreshParts(ctx, p.app, p.client, p.parts)
	wasNoLeader := p.noLeader
	p.noLeader = errors.Is(err, client.ErrNoLeader) && ctx.Err() == nil
	if p.noLeader && !wasNoLeader {
		p.printAbove(func() {
			p.app.Info("taskraft: no leader for %s; still waiting for batch %d", p.app.Config.CallTimeout, p.parts[0].GetId())
		})
	}
	if err != nil {
		// Skip this poll. If the error persists, the caller's wait for the batch fails too and
		// reports it.
		return
	}
	all, now := p.parts.Sum(), time.Now()
	all.Total = max(all.GetTotal(), p.feed.total)
	if p.onPoll != nil {
		p.onPoll(all)
	}
	if all.GetRunning() == 0 && finishedCount(all) == p.finishedAtStart {
		p.rateStart = now
	}
	if now.Sub(p.lastExplainTime) >= taskview.ExplainInterval {
		p.lastExplainTime = now
		p.explain(ctx, all)
	}
	text := describeBatchProgress(all, finishedCount(all)-p.finishedAtStart, now.Sub(p.rateStart))
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.line != nil:
		p.text = progressBar(finishedCount(all), all.GetTotal(), p.line.Width-len(text)-4) + text
		p.drawnAt = now
		p.line.Set(p.text)
	case !p.quiet && now.Sub(p.printedAt) >= plainProgressInterval:
		p.printedAt = now
		p.app.Info("batch %d: %s", all.GetId(), text)
	}
}

// explain reports why tasks do not start. While some tasks are running, it reports only tasks that
// no worker can run.
func (p *batchProgress) explain(ctx context.Context, all *taskraftv1.Batch) {
	stalled := finishedCount(all) == p.finishedAtLastExplain
	p.finishedAtLastExplain = finishedCount(all)
	i := slices.IndexFunc(p.parts, func(b *taskraftv1.Batch) bool { return b.GetReady()+b.GetScheduled() > 0 })
	// No task is waiting, so examine the running ones. Such a task may be passing from one worker
	// to the next because none of them can run it.
	if i < 0 {
		i = slices.IndexFunc(p.parts, func(b *taskraftv1.Batch) bool { return b.GetRunning() > 0 })
	}
	if i < 0 {
		return
	}
	b := p.parts[i]
	ctx, cancel := p.app.CallContext(ctx)
	defer cancel()
	// Fetch the task that will probably start next, given that tasks mostly start in the order of
	// their ids. Getting a task by id needs no permission to list tasks.
	next, _ := p.client.Get(ctx, b.GetFirstTask()+b.GetTotal()-max(b.GetReady()+b.GetScheduled(), 1))
	tasks := []*taskraftv1.Task{next}
	// If the batch has stalled or that task needs the user's attention, examine other tasks too.
	// They may run different programs, and so wait for different reasons.
	if _, routine := taskview.ExplainWaiting(next); b.GetTotal() > 1 && (stalled || !routine) {
		filter := client.TaskFilter{Batch: b.GetId(), States: []string{"READY", "SCHEDULED", "RUNNING"}}
		others, _, _ := p.client.ListPage(ctx, filter.String(), maxExplainedTasks, "")
		tasks = append(tasks, others...)
	}
	p.printAbove(func() {
		p.explainer.Explain(ctx, p.client, "batch "+FormatBatchID(all), all.GetRunning() == 0, tasks...)
	})
}

// describeBatchProgress formats a batch's counters, with a rate and an ETA if it can compute them.
// recent is the number of tasks that have finished during elapsed.
func describeBatchProgress(b *taskraftv1.Batch, recent uint64, elapsed time.Duration) string {
	text := fmt.Sprintf("%d/%d done, %d running", finishedCount(b), b.GetTotal(), b.GetRunning())
	if b.GetDead() > 0 {
		text += fmt.Sprintf(", %d failed", b.GetDead())
	}
	if recent == 0 || recent > b.GetTotal() || elapsed <= 0 { // recent can underflow, because a retry lowers the count
		return text
	}
	rate := float64(recent) / elapsed.Seconds()
	remaining := time.Duration(float64(b.GetTotal()-finishedCount(b)) / rate * float64(time.Second))
	switch {
	case rate >= 1:
		text += fmt.Sprintf(", %.1f/s", rate)
	case rate >= 1.0/60:
		text += fmt.Sprintf(", %.1f/min", rate*60)
	default:
		text += fmt.Sprintf(", %.1f/h", rate*3600)
	}
	return text + ", ETA " + show.Duration(max(remaining.Round(time.Second), time.Second))
}

// progressBar returns a bar followed by a space, or "" if maxWidth is too small.
func progressBar(done, total uint64, maxWidth int) string {
	width := min(maxWidth, 30)
	if width < 10 || total == 0 {
		return ""
	}
	filled := int(done * uint64(width) / total)
	return "[" + strings.Repeat("#", filled) + strings.Repeat(".", width-filled) + "] "
}
