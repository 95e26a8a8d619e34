package worker

import (
	"errors"
	"time"

	"github.com/taskraft/taskraft/internal/input/retryafter"
)

// defaultSnoozeDelay is how long a task snoozes if a provider's response has no readable delay.
const defaultSnoozeDelay = 10 * time.Second

type retryError struct {
	error
	after time.Duration
}

func (e retryError) Unwrap() error { return e.error }

// RetryAfter marks an error whose retry is delayed by d instead of the task's backoff. A negative d, such as the time
// until a past date, waits one second. It returns nil if err is nil.
func RetryAfter(err error, d time.Duration) error {
	if err == nil {
		return nil
	}
	return retryError{err, retryafter.Clamp(d)}
}

// RetryAfterHeader is [RetryAfter] for the value of the HTTP header Retry-After, which is a number of seconds or a date. If
// the value is missing or unreadable, the task's backoff applies. The attempt fails even if err is nil, as it is after a
// response with the status 429.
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

// Snooze returns an error that postpones the task by d without using an attempt. A negative d waits one second.
func Snooze(d time.Duration) error { return snoozeError{retryafter.Clamp(d)} }

// SnoozeHeader is [Snooze] for the value of the HTTP header Retry-After. If the value is missing or unreadable, the task
// waits 10 s.
func SnoozeHeader(value string) error {
	if d, ok := retryafter.Parse(value, time.Now()); ok {
		return Snooze(d)
	}
	return Snooze(defaultSnoozeDelay)
}
