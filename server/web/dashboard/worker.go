package dashboard

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/explain/stuck"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// workerList is one page of workers.
type workerList struct {
	cursorLinks
	Workers []workerView
	Gone    bool // the list includes workers without a session
	Save    downloadLinks
}

// workerView is a worker with the methods that its templates use.
type workerView struct{ *taskraftv1.Worker }

// Status returns the worker's state in lower case, such as "draining".
func (w workerView) Status() string {
	return strings.ToLower(strings.TrimPrefix(w.GetState().String(), "WORKER_"))
}

// StatusLabel returns the worker's state for display.
func (w workerView) StatusLabel() string {
	if w.GetState() == taskraftv1.WorkerState_WORKER_AWAY {
		return "disconnected"
	}
	return w.Status()
}

// InUse returns the number of the worker's slots that are occupied, including the stuck ones.
func (w workerView) InUse() uint32 { return w.GetHeld() + w.GetStuck() }

// StuckSlots returns the number of slots whose handlers were told to stop and have not returned.
func (w workerView) StuckSlots() int { return stuck.Slots(w.Worker) }

// Load returns the percentage of the worker's slots that are in use.
func (w workerView) Load() uint32 { return min(100*w.InUse()/max(w.GetSlots(), 1), 100) }

// RunsCommands reports whether the worker has a handler for command tasks.
func (w workerView) RunsCommands() bool {
	return len(w.GetKinds()) == 0 || slices.Contains(w.GetKinds(), fsm.KindCommand)
}

// LabelTexts returns the worker's labels as KEY=VALUE.
func (w workerView) LabelTexts() []string { return keyValuePairs(w.GetLabels()) }

// keyValuePairs returns the entries of a map as sorted KEY=VALUE strings.
func keyValuePairs(m map[string]string) []string {
	var out []string
	for k, v := range m {
		out = append(out, k+"="+v)
	}
	slices.Sort(out)
	return out
}

func (h *Handler) loadWorkerList(r *http.Request) (string, any, error) {
	q := r.URL.Query()
	p := &workerList{Gone: q.Get("gone") != ""}
	filter := url.Values{}
	if p.Gone {
		filter.Set("gone", "1")
	}
	p.Save = newDownloadLinks("workers", filter)
	resp, err := h.workers.ListWorkers(r.Context(), &taskraftv1.ListWorkersRequest{PageSize: 4 * pageSize, PageToken: q.Get("page"), Gone: p.Gone, Consistency: stale})
	for _, w := range resp.GetWorkers() {
		p.Workers = append(p.Workers, workerView{w})
	}
	p.cursorLinks = newCursorLinks(r, filter, resp.GetNextPageToken())
	return "Workers", p, err
}

// workerPage is the page of one worker, with its running and its recent attempts.
type workerPage struct {
	workerView
	Runs []runningAttempt
	Ran  []finishedAttempt // the recently finished attempts, newest first
	// HasOlder is set if the worker may have finished more attempts than the field Ran has.
	HasOlder bool
}

// finishedAttempt is an attempt that has finished on the worker.
type finishedAttempt struct {
	*taskraftv1.EndedAttempt
	Task        uint64
	Queue, Kind string
	Took        string
}

// runningAttempt is a running attempt, with the share of its timeout that has elapsed.
type runningAttempt struct {
	*taskraftv1.HeldTask
	Used int // the percentage of the timeout that has elapsed
}

func (h *Handler) loadWorkerPage(r *http.Request) (string, any, error) {
	id := r.PathValue("id")
	resp, err := h.workers.GetWorker(r.Context(), &taskraftv1.GetWorkerRequest{WorkerId: id, Consistency: stale})
	if err != nil {
		return "", nil, err
	}
	p := &workerPage{workerView: workerView{resp.GetWorker()}}
	for _, t := range resp.GetWorker().GetTasks() {
		p.Runs = append(p.Runs, runningAttempt{t, h.timeoutUsed(r.Context(), t)})
	}
	p.Ran, p.HasOlder, err = h.recentAttempts(r.Context(), id)
	return "Worker " + id, p, err
}

// timeoutUsed returns the percentage of an attempt's timeout that has elapsed.
func (h *Handler) timeoutUsed(ctx context.Context, t *taskraftv1.HeldTask) int {
	start := t.GetStartTime().AsTime()
	timeout := t.GetDeadline().AsTime().Sub(start)
	if t.GetState() == taskraftv1.TaskState_STOPPING { // the deadline is now the end of the stop grace
		h.readState(ctx, func(m stateview.View) {
			if stored, _ := m.Task(t.GetTask()); stored != nil {
				timeout = time.Duration(stored.Timeout)
			}
		})
	}
	return int(min(max(100*time.Since(start)/max(timeout, 1), 0), 100))
}

// recentAttempts returns a worker's most recently finished attempts. It searches only the newest
// tasks whose last worker it is.
func (h *Handler) recentAttempts(ctx context.Context, worker string) (out []finishedAttempt, hasOlder bool, err error) {
	const searchedTasks, shownAttempts = 4 * pageSize, 25
	tasks, err := h.newestTasks(ctx, "worker="+worker, searchedTasks)
	for _, t := range tasks {
		for _, e := range t.GetEnded() {
			if e.GetWorkerId() == worker {
				took := formatDuration(e.GetEndTime().AsTime().Sub(e.GetStartTime().AsTime()))
				out = append(out, finishedAttempt{e, t.GetId(), t.GetSpec().GetQueue(), t.GetSpec().GetKind(), took})
			}
		}
	}
	slices.SortFunc(out, func(a, b finishedAttempt) int { return b.GetEndTime().AsTime().Compare(a.GetEndTime().AsTime()) })
	hasOlder = len(out) > shownAttempts || len(tasks) == searchedTasks
	return out[:min(len(out), shownAttempts)], hasOlder, err
}
