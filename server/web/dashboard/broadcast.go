package dashboard

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// maxBroadcastScan is how many tasks one page load scans for broadcasts, which have no index.
	// The scan releases the lock on the replicated state after every broadcastScanPerLock tasks.
	maxBroadcastScan     = 50_000
	broadcastScanPerLock = 2000
	broadcastPageSize    = 25
)

// broadcastList is one page of broadcasts, newest first.
type broadcastList struct {
	Broadcasts  []broadcastView
	First, Next string
	Cut         string // tells where the scan stopped, if it hit its limit
}

// broadcastView is a broadcast with a bar that shows its workers' responses.
type broadcastView struct {
	*taskraftv1.Task
	Parts []barSegment
}

// Audience describes the workers that the broadcast selects.
func (b broadcastView) Audience() string {
	if labels := keyValuePairs(b.GetSpec().GetBroadcast().GetSelector()); len(labels) > 0 {
		return strings.Join(labels, " ")
	}
	return "all workers"
}

// Wanted returns the number of acknowledgements that the broadcast needs to succeed, or "all".
func (b broadcastView) Wanted() string {
	if n := b.GetSpec().GetBroadcast().GetRequire(); n > 0 {
		return formatNumber(n)
	}
	return "all"
}

func newBroadcastView(t *taskraftv1.Task) broadcastView {
	b := t.GetBroadcast()
	return broadcastView{t, layOutBar([]barSegment{
		{State: "acked", Count: uint64(b.GetAcked())}, {State: "failed", Count: uint64(b.GetFailed())}, {State: "open", Count: uint64(b.GetOpen())},
	})}
}

func (h *Handler) loadBroadcastList(r *http.Request) (string, any, error) {
	before, _ := strconv.ParseUint(r.URL.Query().Get("before"), 10, 64)
	ids, scannedTo := h.findBroadcasts(r.Context(), before)
	p := &broadcastList{}
	for _, id := range ids {
		resp, err := h.tasks.GetTask(r.Context(), &taskraftv1.GetTaskRequest{Id: id, Consistency: stale})
		if err == nil { // skip a broadcast that was deleted after the scan
			p.Broadcasts = append(p.Broadcasts, newBroadcastView(resp.GetTask()))
		}
	}
	if before != 0 {
		p.First = "ui/broadcasts"
	}
	if scannedTo != 0 {
		p.Next = pageURL("ui/broadcasts", url.Values{"before": {strconv.FormatUint(scannedTo, 10)}})
		if len(ids) < broadcastPageSize {
			p.Cut = "Searched back to task " + strconv.FormatUint(scannedTo, 10) + "."
		}
	}
	return "Broadcasts", p, nil
}

// findBroadcasts returns the newest broadcasts with ids below before. scannedTo is the id at which
// the scan stopped, or 0 if it reached the oldest task.
func (h *Handler) findBroadcasts(ctx context.Context, before uint64) (ids []uint64, scannedTo uint64) {
	for scanned := 0; scanned < maxBroadcastScan; scanned += broadcastScanPerLock {
		more := false
		h.readState(ctx, func(m stateview.View) {
			for t := range takeFirst(m.Sample().TasksBefore(before), broadcastScanPerLock) {
				before, more = t.ID, t.ID > 1
				if t.Extras != nil && t.Extras.Broadcast != nil {
					ids = append(ids, t.ID)
				}
				if len(ids) == broadcastPageSize {
					return
				}
			}
		})
		if !more {
			return ids, 0
		}
		if len(ids) == broadcastPageSize {
			break
		}
	}
	return ids, before
}

// broadcastPage is the page of one broadcast, with the responses of its workers.
type broadcastPage struct {
	broadcastView
	cursorLinks
	Targets []*taskraftv1.Target
}

func (h *Handler) loadBroadcastPage(r *http.Request) (string, any, error) {
	// An invalid id yields 0, which the API rejects with a helpful message.
	id, _ := strconv.ParseUint(r.PathValue("id"), 10, 64)
	token := r.URL.Query().Get("page")
	resp, err := h.tasks.GetBroadcast(r.Context(), &taskraftv1.GetBroadcastRequest{Id: id, PageSize: 4 * pageSize, PageToken: token, Consistency: stale})
	if err != nil {
		return "", nil, err
	}
	p := &broadcastPage{newBroadcastView(resp.GetTask()), newCursorLinks(r, nil, resp.GetNextPageToken()), resp.GetTargets()}
	return "Broadcast " + strconv.FormatUint(id, 10), p, nil
}

// targetStateText returns the state of a broadcast's target in lower case, such as "acked".
func targetStateText(s taskraftv1.TargetState) string {
	return strings.ToLower(strings.TrimPrefix(s.String(), "TARGET_"))
}
