package batchcmd

import (
	"bytes"
	"context"
	"io"
	"sync"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskcmd"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// maxFollowedTasks is how many unfinished tasks are followed. They are the first ones, because tasks start in their order.
	maxFollowedTasks = 200
	// maxLiveLineBytes bounds the memory for an open line. From a longer one on, a task's output waits for its end.
	maxLiveLineBytes = 1 << 20
)

// liveOutput prints whole lines of tasks while they run. What it has not printed when a task finishes is printed from the
// stored output, so a stream that breaks loses nothing.
type liveOutput struct {
	printer       *taskPrinter
	aboveProgress func(print func())
	fail          func(error)
	stop          func() // ends the search for new parts

	mu        sync.Mutex
	nextIndex uint64               // the place of the next task to follow, from 0
	capacity  int                  // how many more can be followed
	tasks     map[uint64]*liveTask // nil for a task that has finished before its turn
}

// liveTask is a task that is followed.
type liveTask struct {
	stop    func()
	printed printedOutput
}

// printedOutput is how many bytes of an attempt's standard output and standard error have been printed.
type printedOutput struct {
	fence uint64
	bytes [2]int
}

// followLive begins to follow the tasks. fail gets the error of a write.
func (p *taskPrinter) followLive(ctx context.Context, aboveProgress func(func()), fail func(error)) *liveOutput {
	l := &liveOutput{printer: p, aboveProgress: aboveProgress, fail: fail, tasks: make(map[uint64]*liveTask)}
	if l.capacity = maxFollowedTasks; p.flags.Ordered {
		l.capacity = 1
	}
	l.followMore(ctx)
	l.stop = taskcmd.RunPeriodically(ctx, progressPollInterval, func(context.Context) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.followMore(ctx)
	})
	return l
}

// followMore is called with mu held.
func (l *liveOutput) followMore(ctx context.Context) {
	for parts := l.printer.feed.currentParts(); l.capacity > 0; l.nextIndex++ {
		id := parts.TaskAt(l.nextIndex)
		if id == 0 {
			return
		}
		if _, finished := l.tasks[id]; finished {
			delete(l.tasks, id)
			continue
		}
		ctx, cancel := context.WithCancel(ctx)
		done := make(chan struct{})
		t := &liveTask{stop: func() { cancel(); <-done }}
		l.tasks[id] = t
		go func() {
			defer close(done)
			l.follow(ctx, id, &t.printed)
		}()
		l.capacity--
	}
}

func (l *liveOutput) follow(ctx context.Context, id uint64, printed *printedOutput) {
	var task *taskraftv1.Task
	var partial [2][]byte
	var minFence uint64 // the attempts before this one had ended when the stream began
	for u, err := range l.printer.client.Follow(ctx, id) {
		if err != nil {
			return
		}
		if task == nil {
			if task, minFence = u.Task, taskcmd.LastFence(u.Task); task.GetAttempt() == nil {
				minFence++
			}
		}
		for _, o := range u.Output {
			if o.Fence < minFence {
				continue
			}
			if o.Fence != printed.fence {
				if printed.bytes != [2]int{} {
					l.aboveProgress(func() { l.printer.warnOfRestart(id) })
				}
				*printed, partial = printedOutput{fence: o.Fence}, [2][]byte{}
			}
			i := 0
			if o.Stderr {
				i = 1
			}
			if task == nil || o.Dropped > 0 || len(partial[i]) > maxLiveLineBytes {
				return
			}
			partial[i] = append(partial[i], o.Data...)
			n := bytes.LastIndexByte(partial[i], '\n') + 1
			if l.aboveProgress(func() { _, err = l.printer.streams(task)[i].Write(partial[i][:n]) }); err != nil {
				l.fail(err)
				return
			}
			printed.bytes[i], partial[i] = printed.bytes[i]+n, partial[i][n:]
		}
	}
}

// finish stops following a task, calls print for the rest of its output, and then follows another one. l may be nil.
func (l *liveOutput) finish(ctx context.Context, id uint64, print func(printedOutput)) {
	if l == nil {
		print(printedOutput{})
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.tasks[id] == nil:
		l.tasks[id] = nil
		print(printedOutput{})
	default:
		l.tasks[id].stop()
		print(l.tasks[id].printed)
		delete(l.tasks, id)
		l.capacity++
		l.followMore(ctx)
	}
}

func (l *liveOutput) close() {
	l.stop()
	for _, t := range l.tasks {
		if t != nil {
			t.stop()
		}
	}
}

// skipWriter drops the first bytes.
type skipWriter struct {
	to   io.Writer
	skip int
}

func (w *skipWriter) Write(data []byte) (int, error) {
	skipped := min(w.skip, len(data))
	w.skip -= skipped
	n, err := w.to.Write(data[skipped:])
	return skipped + n, err
}
