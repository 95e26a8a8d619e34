package dashboard

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/traceback"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// batchList is one page of batches.
type batchList struct {
	cursorLinks
	Batches []batchView
	Save    downloadLinks
}

// batchView is a batch with a bar that shows its tasks by state.
type batchView struct {
	*taskraftv1.Batch
	Parts []barSegment
}

// barSegment is one state's part of a stacked bar. Left and Width are in thousandths of the bar.
type barSegment struct {
	State       string
	Count       uint64
	Left, Width uint64
}

// layOutBar sets Left and Width from the counts. A segment with a nonzero count gets a minimum
// width, so that it is visible.
func layOutBar(parts []barSegment) []barSegment {
	total := uint64(0)
	for _, p := range parts {
		total += p.Count
	}
	left := uint64(0)
	for i := range parts {
		p := &parts[i]
		p.Left = left
		if p.Count > 0 {
			p.Width = max(1000*p.Count/total, 6)
		}
		left += p.Width
	}
	return parts
}

func newBatchView(b *taskraftv1.Batch) batchView {
	return batchView{b, layOutBar([]barSegment{
		{State: "succeeded", Count: b.GetSucceeded()},
		{State: "dead", Count: b.GetDead()},
		{State: "cancelled", Count: b.GetCancelled()},
		{State: "stopping", Count: b.GetStopping()},
		{State: "running", Count: b.GetRunning()},
		{State: "ready", Count: b.GetReady()},
		{State: "scheduled", Count: b.GetScheduled()},
	})}
}

// Status returns the batch's state in lower case, such as "running".
func (b batchView) Status() string {
	if b.GetCancelTime() != nil {
		return "cancelled"
	}
	return strings.ToLower(strings.TrimPrefix(b.GetState().String(), "BATCH_"))
}

// LastTask returns the highest id of the batch's tasks.
func (b batchView) LastTask() uint64 { return b.GetFirstTask() + b.GetTotal() - 1 }

// Ended returns the number of finished tasks.
func (b batchView) Ended() uint64 { return b.GetSucceeded() + b.GetDead() + b.GetCancelled() }

// Percent returns the percentage of finished tasks. It is 100 only when all have finished.
func (b batchView) Percent() uint64 {
	if b.GetTotal() == 0 {
		return 100
	}
	return 100 * b.Ended() / b.GetTotal()
}

// Left estimates the remaining time from the batch's average rate so far. It returns "" if there is
// no estimate.
func (b batchView) Left() string {
	ended, open := b.Ended(), b.GetTotal()-min(b.Ended(), b.GetTotal())
	if ended < 10 || open == 0 || b.GetFinishTime() != nil {
		return ""
	}
	passed := time.Since(b.GetSubmitTime().AsTime()).Seconds()
	return formatCoarseDuration(time.Duration(passed * float64(open) / float64(ended) * float64(time.Second)))
}

func (h *Handler) loadBatchList(r *http.Request) (string, any, error) {
	token := r.URL.Query().Get("page")
	resp, err := h.batches.ListBatches(r.Context(), &taskraftv1.ListBatchesRequest{PageSize: pageSize, PageToken: token, Consistency: stale})
	p := &batchList{cursorLinks: newCursorLinks(r, nil, resp.GetNextPageToken()), Save: newDownloadLinks("batches", nil)}
	for _, b := range resp.GetBatches() {
		p.Batches = append(p.Batches, newBatchView(b))
	}
	return "Batches", p, err
}

// batchPage is the page of one batch.
type batchPage struct {
	batchView
	Own bool // the viewer's token created the batch, and so may cancel it
	// RetryTargets has the filters of the dead tasks that the viewer may retry.
	RetryTargets []string

	Failed      []batchFailure
	FailedRange listRange
	// Cut is set if the batch has too many dead tasks to scan, so that the counts in the field
	// Failed are incomplete.
	Cut    bool
	After  []batchCallback
	Newest []*taskraftv1.Task

	// Searching is set while the scan for the batch's callbacks is incomplete. The field After may
	// then lack the callbacks that were submitted before the batch was retried.
	Searching bool
}

// NewestExcerpt tells how many of the batch's tasks the field Newest has.
func (p *batchPage) NewestExcerpt() listExcerpt {
	return listExcerpt{Noun: "tasks", Shown: len(p.Newest), All: int(p.GetTotal())}
}

// batchFailure is a group of a batch's dead tasks that have the same queue, kind and error title.
type batchFailure struct {
	Queue, Kind, Error string
	Count              int
	Example            uint64
}

// To returns the URL of the error's page.
func (f batchFailure) To() string { return newCauseID(f.Kind, f.Error).To() }

// maxScannedTasks limits the tasks that a page scans for information that has no index.
const maxScannedTasks = 2000

func (h *Handler) loadBatchPage(r *http.Request) (string, any, error) {
	// An invalid id yields 0, which the API rejects with a helpful message.
	id, _ := strconv.ParseUint(r.PathValue("id"), 10, 64)
	resp, err := h.batches.GetBatch(r.Context(), &taskraftv1.GetBatchRequest{Id: id, Consistency: stale})
	if err != nil {
		return "", nil, err
	}
	p := &batchPage{batchView: newBatchView(resp.GetBatch())}
	failures, cut := h.batchFailures(r, id)
	p.Cut = cut
	who := requestViewer(r)
	h.readState(r.Context(), func(m stateview.View) {
		b := m.Batch(id)
		p.Own = b != nil && who.created(b.Maker)
	})
	p.RetryTargets = batchRetryTargets(who, id, failures)
	p.Failed, p.FailedRange = paginate(failures, newListPaging(r, 20), "errors")
	p.After, p.Searching = h.findCallbacks(r.Context(), id)
	p.Newest, err = h.newestTasks(r.Context(), "batch="+strconv.FormatUint(id, 10), 20)
	return "Batch " + strconv.FormatUint(id, 10), p, err
}

// batchRetryTargets returns filters for the dead tasks of a batch that a viewer may retry. A viewer
// who may operate only some queues must name the queue in each filter.
func batchRetryTargets(who viewer, id uint64, failures []batchFailure) (targets []string) {
	all := fmt.Sprintf("batch=%d state=DEAD", id)
	if who.May("operate", auth.AllQueues) {
		return []string{all}
	}
	for _, f := range failures {
		if who.May("operate", f.Queue) {
			targets = append(targets, all+" queue="+f.Queue)
		}
	}
	slices.Sort(targets)
	return slices.Compact(targets)
}

// batchFailures groups the newest dead tasks of a batch, the largest group first. A viewer
// who may not read errors sees only the counts.
func (h *Handler) batchFailures(r *http.Request, id uint64) (out []batchFailure, truncated bool) {
	scanned := 0
	groups := make(map[batchFailure]*batchFailure)
	h.readState(r.Context(), func(m stateview.View) {
		for t := range m.Find(&fsmpb.TaskFilter{Batch: id, States: []uint32{uint32(fsm.Dead)}}, 0) {
			scanned++
			if scanned > maxScannedTasks {
				truncated = true
				return
			}
			key := batchFailure{Queue: t.Queue, Kind: t.Kind, Error: traceback.Title(cmp.Or(t.Error, t.Reason))}
			if groups[key] == nil {
				groups[key] = &batchFailure{Queue: t.Queue, Kind: t.Kind, Error: key.Error, Example: t.ID}
			}
			groups[key].Count++
		}
	})
	for _, g := range groups {
		out = append(out, *g)
	}
	slices.SortFunc(out, func(a, b batchFailure) int { return cmp.Or(b.Count-a.Count, cmp.Compare(b.Example, a.Example)) })
	return out, truncated
}
