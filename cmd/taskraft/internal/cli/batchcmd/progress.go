package batchcmd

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
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	progressPollInterval = 500 * time.Millisecond
	// plainProgressInterval is the time between two lines of progress where there is no terminal.
	plainProgressInterval = 10 * time.Second
	// maxExplainedTasks is how many unfinished tasks of a batch are searched for reasons to wait.
	maxExplainedTasks = 100
)

// batchProgress shows how far a batch is, and why its tasks do not start, while a command waits for it.
type batchProgress struct {
	app    *app.App
	client *client.Client
	feed   *Feed
	parts  Parts // its own
	quiet  bool  // only problems are shown
	onPoll func(all *taskraftv1.Batch)

	explainer         taskcmd.WaitExplainer
	lastExplainTime   time.Time // why nothing starts
	finishedAtExplain uint64    // were finished then
	rateStart         time.Time // when the tasks began to run
	finishedAtStart   uint64    // were finished then
	noLeader          bool      // the last poll found no leader

	mu        sync.Mutex // of the terminal
	line      *app.StatusLine
	text      string
	drawnAt   time.Time
	printedAt time.Time
}

// showProgress begins to show the progress. seen, which may be nil, gets the counters of each poll.
func showProgress(ctx context.Context, a *app.App, c *client.Client, feed *Feed, quiet bool, onPoll func(*taskraftv1.Batch)) (p *batchProgress, stop func()) {
	now, parts := time.Now(), feed.currentParts()
	p = &batchProgress{
		app: a, client: c, feed: feed, parts: slices.Clone(parts), quiet: quiet, onPoll: onPoll, explainer: taskcmd.WaitExplainer{App: a, Began: now},
		lastExplainTime: now, rateStart: now, finishedAtStart: finishedCount(parts.Sum()), finishedAtExplain: finishedCount(parts.Sum()), printedAt: now,
	}
	if a.CanAnimate() && !quiet {
		p.line = a.StatusLine()
	}
	stopPolling := taskcmd.RunPeriodically(ctx, progressPollInterval, p.poll)
	return p, sync.OnceFunc(func() {
		stopPolling()
		p.line.Clear()
	})
}

// printAbove calls print while the progress bar is out of the way.
func (p *batchProgress) printAbove(print func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.line.Clear()
	print()
	if p.text != "" && time.Since(p.drawnAt) > progressPollInterval/10 { // else the next poll draws it
		p.drawnAt = time.Now()
		p.line.Set(p.text)
	}
}

func (p *batchProgress) poll(ctx context.Context) {
	p.parts = append(p.parts, p.feed.currentParts()[len(p.parts):]...)
	err := RefreshParts(ctx, p.app, p.client, p.parts)
	wasNoLeader := p.noLeader
	if p.noLeader = errors.Is(err, client.ErrNoLeader) && ctx.Err() == nil; p.noLeader && !wasNoLeader {
		p.printAbove(func() {
			p.app.Info("taskraft: no leader for %s; still waiting for batch %d", p.app.Config.CallTimeout, p.parts[0].GetId())
		})
	}
	if err != nil {
		return // whatever lasts also ends the wait
	}
	all, now := p.parts.Sum(), time.Now()
	if all.Total = max(all.GetTotal(), p.feed.total); p.onPoll != nil {
		p.onPoll(all)
	}
	if all.GetRunning() == 0 && finishedCount(all) == p.finishedAtStart {
		p.rateStart = now
	}
	if now.Sub(p.lastExplainTime) >= taskcmd.ExplainInterval {
		p.lastExplainTime = now
		p.explain(ctx, all)
	}
	text := describeBatchProgress(all, finishedCount(all)-p.finishedAtStart, now.Sub(p.rateStart))
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.line != nil:
		p.text, p.drawnAt = progressBar(finishedCount(all), all.GetTotal(), p.line.Width-len(text)-4)+text, now
		p.line.Set(p.text)
	case !p.quiet && now.Sub(p.printedAt) >= plainProgressInterval:
		p.printedAt = now
		p.app.Info("batch %d: %s", all.GetId(), text)
	}
}

// explain reports why tasks do not start. While others run, only a task that no worker can run is news.
func (p *batchProgress) explain(ctx context.Context, all *taskraftv1.Batch) {
	stalled := finishedCount(all) == p.finishedAtExplain
	p.finishedAtExplain = finishedCount(all)
	i := slices.IndexFunc(p.parts, func(b *taskraftv1.Batch) bool { return b.GetReady()+b.GetScheduled() > 0 })
	if i < 0 { // a task may be passing from one worker that cannot run it to the next
		i = slices.IndexFunc(p.parts, func(b *taskraftv1.Batch) bool { return b.GetRunning() > 0 })
	}
	if i < 0 {
		return
	}
	b := p.parts[i]
	ctx, cancel := p.app.CallContext(ctx)
	defer cancel()
	// Tasks mostly start in their order, and this one can be read without the permission to list.
	next, _ := p.client.Get(ctx, b.GetFirstTask()+b.GetTotal()-max(b.GetReady()+b.GetScheduled(), 1))
	tasks := []*taskraftv1.Task{next}
	if _, routine := taskcmd.ExplainWaiting(next); b.GetTotal() > 1 && (stalled || !routine) { // the others may have other programs
		filter := client.TaskFilter{Batch: b.GetId(), States: []string{"READY", "SCHEDULED", "RUNNING"}}
		others, _, _ := p.client.ListPage(ctx, filter.String(), maxExplainedTasks, "")
		tasks = append(tasks, others...)
	}
	p.printAbove(func() {
		p.explainer.Explain(ctx, p.client, "batch "+FormatBatchID(all), all.GetRunning() == 0, tasks...)
	})
}

// describeBatchProgress returns the counters, with the rate at which recent tasks have finished within a time.
func describeBatchProgress(b *taskraftv1.Batch, recent uint64, elapsed time.Duration) string {
	text := fmt.Sprintf("%d/%d done, %d running", finishedCount(b), b.GetTotal(), b.GetRunning())
	if b.GetDead() > 0 {
		text += fmt.Sprintf(", %d failed", b.GetDead())
	}
	if recent == 0 || recent > b.GetTotal() || elapsed <= 0 { // a retry makes the count go back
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

// progressBar returns a bar with a space after it, or "" if there is no room for one.
func progressBar(done, total uint64, maxWidth int) string {
	width := min(maxWidth, 30)
	if width < 10 || total == 0 {
		return ""
	}
	filled := int(done * uint64(width) / total)
	return "[" + strings.Repeat("#", filled) + strings.Repeat(".", width-filled) + "] "
}
