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

// option is a setting of a queue that somebody has made.
type option struct{ Name, Value string }

// workersNamed is how many workers a queue's page names.
const workersNamed = 50

func (h *Handler) queuePage(ctx context.Context, q *taskraftv1.Queue, tasks []*taskraftv1.Task) *queuePage {
	p := &queuePage{Queue: q, Tasks: tasks, Options: options(q.GetSettings())}
	h.table(ctx, func(m stateview.View) {
		for s := range m.Sessions() {
			switch serves := slices.ContainsFunc(s.Queues, func(w fsm.QueueWeight) bool { return w.Queue == q.GetName() }); {
			case serves && len(p.Workers) < workersNamed:
				p.Workers = append(p.Workers, s.Worker)
			case serves:
				p.Others++
			}
		}
	})
	slices.Sort(p.Workers)
	return p
}

// options are the settings that differ from the cluster's, in words.
func options(s *taskraftv1.QueueSettings) (out []option) {
	count := func(name string, set bool, n any) {
		if set {
			out = append(out, option{name, number(n)})
		}
	}
	long := func(name string, d *durationpb.Duration) {
		if d != nil {
			out = append(out, option{name, duration(d)})
		}
	}
	if s == nil {
		return nil
	}
	count("Concurrency limit", s.MaxRunning != nil, s.GetMaxRunning())
	count("Concurrency limit per key", s.MaxRunningPerKey != nil, s.GetMaxRunningPerKey())
	rate := func(name string, r *taskraftv1.RateLimit) {
		if r != nil {
			out = append(out, option{name, fmt.Sprintf("%s per %s", number(r.GetTokens()), duration(r.GetPeriod()))})
		}
	}
	rate("Rate limit", s.GetRate())
	rate("Rate limit per key", s.GetRatePerKey())
	if s.GetShare() {
		out = append(out, option{"Fair scheduling", sharesOf(s.GetWeights())})
	}
	count("Maximum tasks", s.MaxTasks != nil, s.GetMaxTasks())
	count("Maximum bytes", s.MaxBytes != nil, s.GetMaxBytes())
	count("Priority", s.Priority != nil, s.GetPriority())
	count("Attempts", s.MaxAttempts != nil, s.GetMaxAttempts())
	long("Timeout", s.GetTimeout())
	long("Ageing", s.GetAgeing())
	long("Retention time", s.GetRetain())
	count("Retention count", s.RetainCount != nil, s.GetRetainCount())
	long("Idempotency window", s.GetIdempotencyWindow())
	long("Dead letter retention time", s.GetRetainDead())
	count("Dead letter retention count", s.RetainDeadCount != nil, s.GetRetainDeadCount())
	count("Stored output per attempt, in bytes", s.KeepOutput != nil, s.GetKeepOutput())
	count("Dead letter retention bytes", s.RetainDeadBytes != nil, s.GetRetainDeadBytes())
	switch s.GetOrdered() {
	case taskraftv1.Ordering_ORDERING_ON:
		out = append(out, option{"Ordered", "by concurrency key; a dead task lets the next one start"})
	case taskraftv1.Ordering_ORDERING_STRICT:
		out = append(out, option{"Ordered", "strictly, by concurrency key; a dead task blocks its key"})
	}
	if s.Archive != nil {
		out = append(out, option{"Archive", plain(strings.TrimPrefix(s.GetArchive().String(), "ARCHIVING_"))})
	}
	if s.ArchivePayloads != nil && !s.GetArchivePayloads() {
		out = append(out, option{"Archived payloads", "not kept"})
	}
	if s.GetRequireSignalRole() {
		out = append(out, option{"Signals", "only from tokens with the role signal or admin"})
	}
	if len(s.GetKeyLimits()) > 0 {
		out = append(out, option{"Keys with their own limit", number(len(s.GetKeyLimits()))})
	}
	if s.GetKeepSteps() {
		out = append(out, option{"Step results", "kept after a success"})
	}
	if s.GetSelfFence() {
		out = append(out, option{"Self-fencing", "on"})
	}
	return out
}

// sharesOf says by which weights concurrency keys take turns, the greatest first.
func sharesOf(weights map[string]uint32) string {
	if len(weights) == 0 {
		return "equal weights"
	}
	keys, more := quantity.Heaviest(weights)
	var out strings.Builder
	for _, key := range keys {
		fmt.Fprintf(&out, "%s %s, ", visible(key), number(weights[key]))
	}
	if more > 0 {
		fmt.Fprintf(&out, "%s more, ", number(more))
	}
	return out.String() + "others 1"
}
