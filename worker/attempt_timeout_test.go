package worker

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestPausedTimerExpiresLater(t *testing.T) {
	for _, usedBefore := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			c := &taskContext{base: t.Context(), attempt: new(attempt), timeout: attemptTimer{deadline: start.Add(time.Minute)}}
			defer c.cancelWith(nil)
			if usedBefore {
				_ = c.Err()
			}
			time.Sleep(20 * time.Second)
			c.timeout.pause()
			c.timeout.pause()
			c.timeout.resume()
			time.Sleep(time.Hour)
			if _, ok := c.Deadline(); ok || c.Err() != nil {
				t.Fatalf("a paused context has a deadline, or the error %v", c.Err())
			}
			child, cancel := context.WithCancel(c.materialize())
			defer cancel()
			c.timeout.resume()
			<-child.Done()
			deadline, _ := c.Deadline()
			if want := start.Add(time.Hour + time.Minute); !time.Now().Equal(want) || !deadline.Equal(want) {
				t.Errorf("it has expired after %v, with a deadline after %v", time.Since(start), deadline.Sub(start))
			}
			if child.Err() != context.DeadlineExceeded || context.Cause(child) != ErrTimedOut {
				t.Errorf("got %v with the cause %v", child.Err(), context.Cause(child))
			}
		})
	}
}
