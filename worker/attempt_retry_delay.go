package worker

import (
	"errors"
	"time"

	"github.com/taskraft/taskraft/internal/input/retryafter"
)

// defaultSnoozeDelay is the delay of SnoozeHeader if the header is missing or invalid.
const defaultSnoozeDelay = 10 * time.Second

type retryError struct {
	error
	after time.Duration
}

func (e retryError) Unwrap() error { return e.error }

// RetryAfter wraps err so that the task is retried after d instead of after its usual backoff. A
// negative d, such as the time until a past date, means one second. RetryAfter returns nil if err
// is nil.
func RetryAfter(err error, d time.Duration) error {
	if err == nil {
		return nil
	}
	return retryError{err, retryafter.Clamp(d)}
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

type snoozeError struct{ d time.Duration }

func (e snoozeError) Error() string { return "snoozed for " + e.d.String() }

// Snooze returns an error that postpones the task by d without using an attempt. A negative d means
// one second.
func Snooze(d time.Duration) error { return snoozeError{retryafter.Clamp(d)} }

// SnoozeHeader is like [Snooze], but takes the value of the HTTP header Retry-After. If the value
// is missing or invalid, the task is postponed by 10 s.
func SnoozeHeader(value string) error {
	if d, ok := retryafter.Parse(value, time.Now()); ok {
		return Snooze(d)
	}
	return Snooze(defaultSnoozeDelay)
}
