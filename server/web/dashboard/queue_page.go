package dashboard

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// settingRow is the name and formatted value of a setting.
type settingRow struct{ Name, Value string }

// maxListedWorkers is the number of workers that a queue's page lists.
const maxListedWorkers = 50

func (h *Handler) newQueuePage(ctx context.Context, q *taskraftv1.Queue, tasks []*taskraftv1.Task) *queuePage {
	p := &queuePage{Queue: q, Tasks: tasks, Options: describeQueueSettings(q.GetSettings())}
	h.readState(ctx, func(m stateview.View) {
		for s := range m.Sessions() {
			switch serves := slices.ContainsFunc(s.Queues, func(w fsm.QueueWeight) bool { return w.Queue == q.GetName() }); {
			case serves && len(p.Workers) < maxListedWorkers:
				p.Workers = append(p.Workers, s.Worker)
			case serves:
				p.Others++
			}
		}
	})
	slices.Sort(p.Workers)
	return p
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
		if r != nil {
			out = append(out, settingRow{name, fmt.Sprintf("%s per %s", formatNumber(r.GetTokens()), formatProtoDuration(r.GetPeriod()))})
		}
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
		out = append(out, settingRow{"Keys with their own limit", formatNumber(len(s.GetKeyLimits()))})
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
	keys, more := quantity.Heaviest(weights)
	var out strings.Builder
	for _, key := range keys {
		fmt.Fprintf(&out, "%s %s, ", revealInvisible(key), formatNumber(weights[key]))
	}
	if more > 0 {
		fmt.Fprintf(&out, "%s more, ", formatNumber(more))
	}
	return out.String() + "others 1"
}
