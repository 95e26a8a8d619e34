package app

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/worker"
)

// ArchiveChoices are the values of --archive, in the order of client.Archiving.
var ArchiveChoices = []string{"all", "failed", "none"}

// backoffValue parses BASE or BASE,MAX.
type backoffValue struct{ p *[]time.Duration }

// BackoffValue returns a flag value that parses BASE or BASE,MAX into p.
func BackoffValue(p *[]time.Duration) settings.Value { return backoffValue{p} }

func (b backoffValue) Set(texts []string) error {
	if len(texts) > 2 {
		return &settings.Invalid{Problem: "more than two durations", Want: "BASE or BASE,MAX"}
	}
	pair := make([]time.Duration, len(texts))
	for i, s := range texts {
		if err := settings.Duration(&pair[i], tasklimit.MinBackoff, tasklimit.MaxBackoff).Set([]string{s}); err != nil {
			return err
		}
	}
	if len(pair) == 2 && pair[1] < pair[0] {
		return &settings.Invalid{Problem: "the maximum is less than the base", Want: "BASE,MAX with MAX ≥ BASE"}
	}
	*b.p = pair
	return nil
}

func (b backoffValue) String() string {
	var out []string
	for _, d := range *b.p {
		out = append(out, settings.ShortDuration(d))
	}
	return strings.Join(out, ",")
}

// DelayValue parses the delay until a task starts. A delay of zero or less means now, just like a
// start time in the past, because scripts compute such delays for overdue reminders.
type DelayValue struct {
	P   *time.Duration
	Now *bool // optional; set to true if the delay means now
}

// Set implements settings.Value.
func (v DelayValue) Set(texts []string) error {
	magnitude, negative := strings.CutPrefix(texts[0], "-")
	delay, err := quantity.ParseDuration(magnitude)
	if err != nil || delay < 0 || (!negative && delay >= time.Millisecond) {
		return settings.Duration(v.P, 0, tasklimit.MaxDelay).Set(texts)
	}
	*v.P = 0
	if v.Now != nil {
		*v.Now = true
	}
	return nil
}

func (v DelayValue) String() string { return settings.Duration(v.P, 0, tasklimit.MaxDelay).String() }

// WaitRow returns the --for flag, which limits how long a command waits.
func WaitRow(p *time.Duration) *settings.Row {
	return &settings.Row{
		Flag: "for", Arg: "DURATION", Value: settings.Duration(p, time.Millisecond, 1000*time.Hour),
		Doc: "maximum time to wait (default no limit)", Example: "10m",
	}
}

// WithWaitLimit returns a context that expires after d, the value of [WaitRow]. Zero means no
// limit.
func WithWaitLimit(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if d == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, d)
}

// TimeOrAgoValue parses a time, or a duration that counts back from now.
type TimeOrAgoValue struct{ P *time.Time }

// Set implements settings.Value.
func (v TimeOrAgoValue) Set(texts []string) error {
	t, err := quantity.ParseTimeOrAgo(texts[0], time.Now(), time.Local)
	if err != nil {
		return settings.FromQuantityError(err)
	}
	*v.P = t
	return nil
}

func (v TimeOrAgoValue) String() string {
	if v.P.IsZero() {
		return ""
	}
	return v.P.Format(time.RFC3339Nano)
}

// QueueWeightsValue parses a list of queues, each as NAME or NAME=WEIGHT.
type QueueWeightsValue struct{ P *[]worker.Queue }

// Set implements settings.Value.
func (v QueueWeightsValue) Set(texts []string) error {
	var queues []worker.Queue
	seen := make(map[string]bool)
	for _, s := range settings.TrimTrailingEmpty(texts) {
		name, weight, weighted := strings.Cut(s, "=")
		q := worker.Queue{Name: name, Weight: 1}
		if err := CheckQueue(name); err != nil {
			return fmt.Errorf("%q: %w", s, err)
		}
		if weighted {
			if err := settings.Int(&q.Weight, 1, 1000, nil).Set([]string{weight}); err != nil {
				return fmt.Errorf("%q: weight: %w", s, err)
			}
		}
		if seen[name] {
			return fmt.Errorf("%q: %w", s, &settings.Invalid{Problem: "listed twice", Want: "each queue once"})
		}
		seen[name] = true
		queues = append(queues, q)
	}
	*v.P = queues
	return nil
}

func (v QueueWeightsValue) String() string {
	var out []string
	for _, q := range *v.P {
		s := q.Name
		if q.Weight > 1 {
			s += "=" + strconv.Itoa(q.Weight)
		}
		out = append(out, s)
	}
	return strings.Join(out, ",")
}
