package kindtext

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Incomplete explains the field incomplete of a ListKindsResponse.
const Incomplete = "Some attempts may be missing, because the cluster has too many active queues and kinds to track them all."

// Queue returns the name of a row's queue, or a placeholder if the row adds up several queues.
func Queue(k *taskraftv1.KindStats) string { return cmp.Or(k.GetQueue(), "(other queues)") }

// Kind returns the name of a row's kind, or a placeholder if the row has none.
func Kind(k *taskraftv1.KindStats) string {
	if k.GetOther() {
		return "(other kinds)"
	}
	return cmp.Or(k.GetKind(), "(no kind)")
}

// Share returns a row's share of the run time, as in "42%".
func Share(k *taskraftv1.KindStats) string {
	percent := 100 * k.GetShare()
	if percent > 0 && percent < 1 {
		return "<1%"
	}
	return fmt.Sprintf("%.0f%%", percent)
}

// Rate returns a row's rate of attempts per second, minute or hour, as in "2.5/min". It uses the
// shortest of these periods that has at least one attempt.
func Rate(k *taskraftv1.KindStats) string {
	switch perSecond := k.GetRate(); {
	case perSecond == 0:
		return "0"
	case perSecond >= 100:
		return fmt.Sprintf("%.0f/s", perSecond)
	case perSecond >= 1:
		return fmt.Sprintf("%.1f/s", perSecond)
	case perSecond*60 >= 1:
		return fmt.Sprintf("%.1f/min", perSecond*60)
	default:
		return fmt.Sprintf("%.1f/h", perSecond*3600)
	}
}

// Coverage returns a sentence about the time that a report covers.
func Coverage(report *taskraftv1.ListKindsResponse) string {
	covered := report.GetCovered().AsDuration()
	window := report.GetWindow().AsDuration()
	coveredText := quantity.FormatApproxDuration(max(covered.Round(time.Second), time.Second))
	if covered >= window {
		return fmt.Sprintf("Covers the last %s.", coveredText)
	}
	return fmt.Sprintf("Covers only the last %s of %s: this master has no earlier statistics.", coveredText, quantity.FormatDuration(window))
}

// Limit describes the limits of a row's kind, as in "3 at once, 10/s". It returns "" if there are none.
func Limit(k *taskraftv1.KindStats) string { return describeLimit(k.GetMaxRunning(), k.GetRateLimit()) }

// WorkerLimits describes each limit that a worker has announced for a kind or a queue.
func WorkerLimits(w *taskraftv1.Worker) (limits []string) {
	for _, l := range w.GetLimits() {
		limits = append(limits, fmt.Sprintf("kind %s: %s", l.GetKind(), describeLimit(l.GetMaxRunning(), l.GetRate())))
	}
	for _, q := range w.GetQueues() {
		if q.GetSlots() != 0 {
			limits = append(limits, fmt.Sprintf("queue %s: %d of its slots", q.GetQueue(), q.GetSlots()))
		}
	}
	return limits
}

func describeLimit(maxRunning uint32, rate *taskraftv1.RateLimit) string {
	var parts []string
	if maxRunning != 0 {
		parts = append(parts, fmt.Sprintf("%d at once", maxRunning))
	}
	if rate != nil {
		parts = append(parts, quantity.FormatRate(rate.GetTokens(), rate.GetPeriod().AsDuration()))
	}
	if rate.GetBurst() > 1 {
		parts = append(parts, fmt.Sprintf("burst %d", rate.GetBurst()))
	}
	return strings.Join(parts, ", ")
}
