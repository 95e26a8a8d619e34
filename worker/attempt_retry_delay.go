package worker

import (
	"errors"
	"time"

	"github.com/taskraft/taskraft/internal/input/retryafter"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

type retryError struct {
	error
	after time.Duration
}

func (e retryError) Unwrap() error { return e.error }

func (e retryError) outranks(other retryError) bool { return e.after > other.after }

// RetryAfter wraps err so that the task is retried after d instead of after its usual backoff. A
// negative d, such as the time until a past date, means one second. The attempt fails even if
// err is nil.
func RetryAfter(err error, d time.Duration) error {
	return retryError{ensureError(err, "RetryAfter"), retryafter.Clamp(d)}
}

// RetryAfterHeader is like [RetryAfter], but takes the value of the HTTP header Retry-After, which
// is a number of seconds or a date. If the value is missing or invalid, the task's backoff applies.
// The attempt fails even if err is nil, because an HTTP client returns no error for a response with
// status 429.
func RetryAfterHeader(err error, value string) error {
	if err == nil {
		err = errors.New("a server has asked for a later retry")
	}
	if d, ok := retryafter.Parse(value, time.Now()); ok {
		return RetryAfter(err, d)
	}
	return err
}

type snoozeError struct {
	d    time.Duration
	hold taskraftv1.HoldScope
}

func (e snoozeError) Error() string { return "snoozed for " + e.d.String() }

// outranks prefers the wider hold, and then the longer delay.
func (e snoozeError) outranks(other snoozeError) bool {
	if e.hold == other.hold {
		return e.d > other.d
	}
	return e.hold == taskraftv1.HoldScope_HOLD_QUEUE || other.hold == 0
}

// strongest is like [errors.AsType]. If several joined errors have a T, it returns the one that
// outranks the others, so that the order in which goroutines have failed does not matter.
func strongest[T error](err error, outranks func(T, T) bool) (best T, found bool) {
	switch e := err.(type) {
	case T:
		return e, true
	case sharedCallError:
		return strongest(e.cause, outranks)
	case interface{ Unwrap() []error }:
		for _, member := range e.Unwrap() {
			if one, ok := strongest(member, outranks); ok && (!found || outranks(one, best)) {
				best, found = one, true
			}
		}
	case interface{ Unwrap() error }:
		best, found = strongest(e.Unwrap(), outranks)
	}
	if found {
		return best, true
	}
	return errors.AsType[T](err) // some libraries expose their members only through an As method
}

// Snooze returns an error that postpones the task by d without using an attempt. A negative d means
// one second.
func Snooze(d time.Duration) error { return snoozeError{d: retryafter.Clamp(d)} }

// SnoozeHeader is like [Snooze], but takes the value of the HTTP header Retry-After. If the value
// is missing or invalid, the task is postponed by 10 s.
func SnoozeHeader(value string) error { return Snooze(headerDelay(value)) }

// HoldQueue is like [Snooze], but no other task of the queue starts during d either, on any worker.
// Return it when a provider that all tasks of the queue call responds with 429. Running tasks
// continue. The hold lasts an hour at most, and never shortens an earlier one.
func HoldQueue(d time.Duration) error {
	return snoozeError{retryafter.Clamp(d), taskraftv1.HoldScope_HOLD_QUEUE}
}

// HoldKey is like [HoldQueue], but holds only the tasks that have the same concurrency key. For a task
// without a key, it is the same as [HoldQueue].
func HoldKey(d time.Duration) error {
	return snoozeError{retryafter.Clamp(d), taskraftv1.HoldScope_HOLD_KEY}
}

// HoldQueueHeader is like [HoldQueue], but takes the delay as [SnoozeHeader] does.
func HoldQueueHeader(value string) error { return HoldQueue(headerDelay(value)) }

// HoldKeyHeader is like [HoldKey], but takes the delay as [SnoozeHeader] does.
func HoldKeyHeader(value string) error { return HoldKey(headerDelay(value)) }

// headerDelay returns the delay of a snooze for a value of the header Retry-After.
func headerDelay(value string) time.Duration {
	if d, ok := retryafter.Parse(value, time.Now()); ok {
		return d
	}
	return retryafter.DefaultSnooze
}
