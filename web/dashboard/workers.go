package dashboard

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// workerList is one page of workers.
type workerList struct {
	Workers     []workerView
	Gone        bool // those without a session are there, too
	First, Next string
	Save        downloadLinks
}

// workerView is a worker with what its page and the list say in words.
type workerView struct{ *taskraftv1.Worker }

// Status is its state, as in "draining".
func (w workerView) Status() string {
	return strings.ToLower(strings.TrimPrefix(w.GetState().String(), "WORKER_"))
}

// Load is how many percent of its slots are in use.
func (w workerView) Load() uint32 { return min(100*w.GetHeld()/max(w.GetSlots(), 1), 100) }

// LabelTexts are the labels as KEY=VALUE.
func (w workerView) LabelTexts() []string { return keyValuePairs(w.GetLabels()) }

// keyValuePairs are the entries of a map as KEY=VALUE, by key.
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
	if q.Get("page") != "" {
		p.First = pageURL("ui/workers", filter)
	}
	if next := resp.GetNextPageToken(); next != "" {
		filter.Set("page", next)
		p.Next = pageURL("ui/workers", filter)
	}
	return "Workers", p, err
}

// workerPage is one worker, what it runs and what it ran.
type workerPage struct {
	workerView
	Runs []runningAttempt
	Ran  []finishedAttempt // the newest first
}

// finishedAttempt is an attempt that has ended here.
type finishedAttempt struct {
	*taskraftv1.EndedAttempt
	Task        uint64
	Queue, Kind string
	Took        string
}

// runningAttempt is an attempt with how much of its time it has used.
type runningAttempt struct {
	*taskraftv1.HeldTask
	Used int // percent
}

func (h *Handler) loadWorkerPage(r *http.Request) (string, any, error) {
	id := r.PathValue("id")
	resp, err := h.workers.GetWorker(r.Context(), &taskraftv1.GetWorkerRequest{WorkerId: id, Consistency: stale})
	if err != nil {
		return "", nil, err
	}
	p := &workerPage{workerView: workerView{resp.GetWorker()}}
	for _, t := range resp.GetWorker().GetTasks() {
		start, deadline := t.GetStartTime().AsTime(), t.GetDeadline().AsTime()
		used := 100 * time.Since(start) / max(deadline.Sub(start), 1)
		p.Runs = append(p.Runs, runningAttempt{t, int(min(max(used, 0), 100))})
	}
	p.Ran, err = h.recentAttempts(r.Context(), id)
	return "Worker " + id, p, err
}

// recentAttempts returns what has ended at a worker lately, among the newest tasks that it held last.
func (h *Handler) recentAttempts(ctx context.Context, worker string) (out []finishedAttempt, err error) {
	tasks, err := h.newestTasks(ctx, "worker="+worker, 4*pageSize)
	for _, t := range tasks {
		for _, e := range t.GetEnded() {
			if e.GetWorkerId() == worker {
				took := formatDuration(e.GetEndTime().AsTime().Sub(e.GetStartTime().AsTime()))
				out = append(out, finishedAttempt{e, t.GetId(), t.GetSpec().GetQueue(), t.GetSpec().GetKind(), took})
			}
		}
	}
	slices.SortFunc(out, func(a, b finishedAttempt) int { return b.GetEndTime().AsTime().Compare(a.GetEndTime().AsTime()) })
	return out[:min(len(out), 25)], err
}
