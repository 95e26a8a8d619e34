package runs

import (
	"bytes"
	"context"
	"io"
	"sync"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskwait"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// maxFollowedTasks is how many unfinished tasks are followed at a time. The earliest ones are
	// chosen, because tasks start in order.
	maxFollowedTasks = 200
	// maxLiveLineBytes limits the buffer for an incomplete line. If a line is longer, the rest of
	// that task's output is printed when the task finishes.
	maxLiveLineBytes = 1 << 20
)

// liveOutput prints the complete lines of tasks' output while the tasks run. When a task finishes,
// the rest is printed from its stored output, so a broken stream loses nothing.
type liveOutput struct {
	printer            *taskPrinter
	printAboveProgress func(print func())
	fail               func(error)
	stop               func() // stops polling for the run's new batches

	mu        sync.Mutex
	nextIndex uint64 // the zero-based index in the run of the next task to follow
	capacity  int    // how many more tasks can have their output streamed
	// tasks holds the tasks whose output is being streamed. A nil value marks a task that finished
	// before its stream was started.
	tasks map[uint64]*liveTask
}

// liveTask is a task whose output is being followed.
type liveTask struct {
	stop    func()
	printed printedOutput
}

// printedOutput counts the bytes of an attempt's standard output and standard error that have been
// printed.
type printedOutput struct {
	fence         uint64
	bytesByStream [2]int
}

// followLive starts following the output of the run's tasks. Output is printed through
// printAboveProgress, and write errors are passed to fail.
func (p *taskPrinter) followLive(ctx context.Context, aboveProgress func(func()), fail func(error)) *liveOutput {
	l := &liveOutput{printer: p, printAboveProgress: aboveProgress, fail: fail, tasks: make(map[uint64]*liveTask)}
	l.capacity = maxFollowedTasks
	if p.flags.Ordered {
		l.capacity = 1
	}
	l.followMore(ctx)
	l.stop = taskview.RunPeriodically(ctx, progressPollInterval, func(context.Context) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.followMore(ctx)
	})
	return l
}

// followMore starts streaming the output of the run's next tasks, until l.capacity is used up or no
// submitted task is left. The caller must hold mu.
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
	var minFence uint64 // attempts with lower fencing tokens had finished before the stream started
	for u, err := range l.printer.client.Follow(ctx, id) {
		if err != nil {
			return
		}
		if task == nil {
			task, minFence = u.Task, taskwait.LastFence(u.Task)
			if task.GetAttempt() == nil {
				minFence++
			}
		}
		for _, o := range u.Output {
			if o.Fence < minFence {
				continue
			}
			if o.Fence != printed.fence {
				if printed.bytesByStream != [2]int{} {
					l.printAboveProgress(func() { l.printer.warnOfRestart(id) })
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
			l.printAboveProgress(func() { _, err = l.printer.streams(task)[i].Write(partial[i][:n]) })
			if err != nil {
				l.fail(err)
				return
			}
			printed.bytesByStream[i], partial[i] = printed.bytesByStream[i]+n, partial[i][n:]
		}
	}
}

// finish stops following a task, calls print for the rest of its output, and then follows the next
// task. l may be nil.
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

// skipWriter discards the first bytesToSkip bytes that are written to it.
type skipWriter struct {
	to          io.Writer
	bytesToSkip int
}

func (w *skipWriter) Write(data []byte) (int, error) {
	skipped := min(w.bytesToSkip, len(data))
	w.bytesToSkip -= skipped
	n, err := w.to.Write(data[skipped:])
	return skipped + n, err
}
