package dashboard

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// settingRow is the name and formatted value of a setting.
type settingRow struct{ Name, Value string }

// queuePage is the page of one queue, with its newest tasks.
type queuePage struct {
	*taskraftv1.Queue
	Tasks        []*taskraftv1.Task
	Workers      []string // a page of the workers that serve the queue
	WorkersRange listRange
	StuckSlots   int // of the workers that serve the queue
	Options      []settingRow
	Kinds        *kindTable
	Charts       *chartPanel
	Errors       *errorList
}

func (h *Handler) loadQueuePage(r *http.Request) (string, any, error) {
	name := r.PathValue("name")
	resp, err := h.queues.GetQueue(r.Context(), &taskraftv1.GetQueueRequest{Name: name, Consistency: stale})
	if err != nil {
		return "", nil, err
	}
	kinds, err := h.listKinds(r, name, defaultKindWindow)
	if err != nil {
		return "", nil, err
	}
	tasks, err := h.newestTasks(r.Context(), "queue="+name, 20)
	p := &queuePage{Queue: resp.GetQueue(), Tasks: tasks, Options: describeQueueSettings(resp.GetQueue().GetSettings())}
	paging := newListPaging(r, pageSize)
	paging.anchor = "#workers"
	var workers []string
	workers, p.StuckSlots = h.workersOfQueue(r.Context(), name)
	p.Workers, p.WorkersRange = paginate(workers, paging, "workers")
	p.Kinds = newKindTable(r, kinds, defaultKindWindow, kindPreviewRows)
	p.Charts, p.Errors = h.loadCharts(r, name), h.newErrorList(r, name, causeOrders[0], 0, errorPreviewCount)
	return "Queue " + name, p, err
}

// BlockedKeysExcerpt tells how many of the blocked keys the page lists.
func (p *queuePage) BlockedKeysExcerpt() listExcerpt {
	return listExcerpt{Noun: "keys", Shown: len(p.GetBlockedKeys()), All: int(p.GetBlockedKeyCount())}
}

// MayHaveMoreUnserved reports whether the API may have left out groups of tasks that no worker can
// run.
func (p *queuePage) MayHaveMoreUnserved() bool { return len(p.GetUnserved()) >= fsm.MaxUnserved }

// workersOfQueue returns the sorted ids of the workers that serve a queue, and the number of their
// stuck slots.
func (h *Handler) workersOfQueue(ctx context.Context, queue string) (ids []string, stuckSlots int) {
	h.readState(ctx, func(m stateview.View) {
		for s := range m.Sessions() {
			if slices.ContainsFunc(s.Queues, func(w fsm.QueueWeight) bool { return w.Queue == queue }) {
				ids = append(ids, s.Worker)
			}
		}
		slices.Sort(ids)
		for _, handler := range m.StuckHandlers(time.Now().UnixNano()) {
			if _, serves := slices.BinarySearch(ids, handler.Worker); serves {
				stuckSlots++
			}
		}
	})
	return ids, stuckSlots
}

// describeQueueSettings returns the settings in which a queue overrides the cluster's defaults.
func describeQueueSettings(s *taskraftv1.QueueSettings) (out []settingRow) {
	addCount := func(name string, set bool, n any) {
		if set {
			out = append(out, settingRow{name, formatNumber(n)})
		}
	}
	addDuration := func(name string, d *durationpb.Duration) {
		if d != nil {
			out = append(out, settingRow{name, formatProtoDuration(d)})
		}
	}
	if s == nil {
		return nil
	}
	addCount("Concurrency limit", s.MaxRunning != nil, s.GetMaxRunning())
	addCount("Concurrency limit per key", s.MaxRunningPerKey != nil, s.GetMaxRunningPerKey())
	addRate := func(name string, r *taskraftv1.RateLimit) {
		if r == nil {
			return
		}
		text := fmt.Sprintf("%s per %s", formatNumber(r.GetTokens()), formatProtoDuration(r.GetPeriod()))
		if r.GetBurst() > 1 {
			text += ", in bursts of up to " + formatNumber(r.GetBurst())
		}
		out = append(out, settingRow{name, text})
	}
	addRate("Rate limit", s.GetRate())
	addRate("Rate limit per key", s.GetRatePerKey())
	if s.GetShare() {
		out = append(out, settingRow{"Fair scheduling", formatWeights(s.GetWeights())})
	}
	addCount("Maximum tasks", s.MaxTasks != nil, s.GetMaxTasks())
	addCount("Maximum bytes", s.MaxBytes != nil, s.GetMaxBytes())
	addCount("Priority", s.Priority != nil, s.GetPriority())
	addCount("Attempts", s.MaxAttempts != nil, s.GetMaxAttempts())
	addDuration("Timeout", s.GetTimeout())
	addDuration("Ageing", s.GetAgeing())
	addDuration("Retention time", s.GetRetain())
	addCount("Retention count", s.RetainCount != nil, s.GetRetainCount())
	addDuration("Stop grace", s.GetStopGrace())
	addDuration("Idempotency window", s.GetIdempotencyWindow())
	addDuration("Dead letter retention time", s.GetRetainDead())
	addCount("Dead letter retention count", s.RetainDeadCount != nil, s.GetRetainDeadCount())
	addCount("Stored output per attempt, in bytes", s.KeepOutput != nil, s.GetKeepOutput())
	addCount("Dead letter retention bytes", s.RetainDeadBytes != nil, s.GetRetainDeadBytes())
	switch s.GetOrdered() {
	case taskraftv1.Ordering_ORDERING_ON:
		out = append(out, settingRow{"Ordered", "by concurrency key; a dead task lets the next one start"})
	case taskraftv1.Ordering_ORDERING_STRICT:
		out = append(out, settingRow{"Ordered", "strictly, by concurrency key; a dead task blocks its key"})
	}
	if s.Archive != nil {
		out = append(out, settingRow{"Archive", formatEnumName(strings.TrimPrefix(s.GetArchive().String(), "ARCHIVING_"))})
	}
	if s.ArchivePayloads != nil && !s.GetArchivePayloads() {
		out = append(out, settingRow{"Archived payloads", "not kept"})
	}
	if s.GetRequireSignalRole() {
		out = append(out, settingRow{"Signals", "only from tokens with the role signal or admin"})
	}
	if len(s.GetKeyLimits()) > 0 {
		out = append(out, settingRow{"Keys with their own limit", formatLargest(s.GetKeyLimits())})
	}
	if s.GetKeepSteps() {
		out = append(out, settingRow{"Step results", "kept after a success"})
	}
	if s.GetSelfFence() {
		out = append(out, settingRow{"Self-fencing", "on"})
	}
	return out
}

// formatWeights describes the fair scheduling weights of concurrency keys, the largest first.
func formatWeights(weights map[string]uint32) string {
	if len(weights) == 0 {
		return "equal weights"
	}
	return formatLargest(weights) + ", others 1"
}

// formatLargest lists the concurrency keys with the largest values, and counts the other keys.
func formatLargest(valueByKey map[string]uint32) string {
	keys, more := quantity.Heaviest(valueByKey)
	var parts []string
	for _, key := range keys {
		parts = append(parts, revealInvisible(key)+" "+formatNumber(valueByKey[key]))
	}
	if more > 0 {
		parts = append(parts, formatNumber(more)+" more")
	}
	return strings.Join(parts, ", ")
}
