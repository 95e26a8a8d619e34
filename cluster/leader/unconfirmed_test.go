package leader

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// submitShortTask submits a task that has one attempt of one second.
func (r *rig) submitShortTask() uint64 {
	r.t.Helper()
	c := submitTo("q", 1)
	spec := c.GetSubmit().GetTasks()[0]
	spec.Timeout = new(int64(time.Second))
	spec.MaxAttempts = new(uint32(1))
	res, _, err := r.e.Propose(r.t.Context(), c)
	if err != nil {
		r.t.Fatal(err)
	}
	return res.IDs[0]
}

func TestUnacknowledgedTimeoutIsNoFailure(t *testing.T) {
	cases := map[string]struct {
		ttl          time.Duration
		noPromise    bool // the worker acknowledges nothing
		acknowledges bool // the worker acknowledges the assignment, and is silent from then on
		wantDead     bool
	}{
		"its session expires first": {ttl: 10 * time.Second},
		"the stop grace ends first": {ttl: time.Minute},
		"its session is short":      {ttl: 2 * time.Second},
		"its handler blocks it":     {ttl: 10 * time.Second, acknowledges: true, wantDead: true},
		"it has an earlier SDK":     {ttl: 10 * time.Second, noPromise: true, wantDead: true},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t, &Config{SessionTTL: c.ttl})
				defer r.close()
				s := r.attach(hello("w", "b", 1, "q"))
				defer s.Close()
				if !c.noPromise {
					s.Acknowledge()
				}
				time.Sleep(time.Millisecond)
				id := r.submitShortTask()
				if c.acknowledges {
					r.next(s)
					s.Acknowledge()
				}
				r.checkAfterStopGrace(id, c.wantDead)
			})
		})
	}
}

// checkAfterStopGrace checks that a task of submitShortTask is dead, or else has had one crash.
func (r *rig) checkAfterStopGrace(id uint64, wantDead bool) {
	r.t.Helper()
	time.Sleep(11500 * time.Millisecond)
	got := r.task(id)
	if wantDead {
		if got.State != fsm.Dead || got.Reason != fsm.ReasonTimedOut {
			r.t.Errorf("got %v (%s), want a timeout", got.State, got.Reason)
		}
	} else if got.State.Terminal() || got.Failures != 0 || got.Crashes != 1 {
		r.t.Errorf("got %v with %d failures and %d crashes, want one crash", got.State, got.Failures, got.Crashes)
	}
}

func TestHeartbeatAcknowledgesOnlyAPoll(t *testing.T) {
	cases := map[string]struct{ stream, promises, beats, wantDead bool }{
		"a poller is gone":             {promises: true},
		"a poller's handler blocks it": {promises: true, beats: true, wantDead: true},
		"a poller has an earlier SDK":  {wantDead: true},
		"a stream is dead":             {stream: true, beats: true},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t, &Config{SessionTTL: 10 * time.Second})
				defer r.close()
				r.raiseFeatureLevel()
				if c.stream {
					s := r.attach(hello("w", "b", 1, "q"))
					defer s.Close()
					s.Acknowledge()
				} else {
					p := newPoll("w", 1, 5*time.Second)
					p.Acknowledges = c.promises
					go r.poll(p)
				}
				time.Sleep(50 * time.Millisecond)
				id := r.submitShortTask()
				time.Sleep(50 * time.Millisecond)
				if c.beats {
					if _, _, err := r.e.Heartbeat(t.Context(), "w", "b", nil); err != nil {
						t.Fatal(err)
					}
				}
				r.checkAfterStopGrace(id, c.wantDead)
			})
		})
	}
}

// silentPushHost answers no calls once it is silent, like a machine without power.
type silentPushHost struct {
	*fakePushHost
	silent atomic.Bool
}

func (h *silentPushHost) Dial(string) (PushWorker, error) {
	if h.silent.Load() {
		return nil, context.DeadlineExceeded
	}
	return h, nil
}

func (h *silentPushHost) Check(ctx context.Context, from PushCaller, boot string, outcomes []TaskOutcome) (PushState, error) {
	if h.silent.Load() {
		<-ctx.Done()
		return PushState{}, ctx.Err()
	}
	return h.fakePushHost.Check(ctx, from, boot, outcomes)
}

func TestPushWorkerIsAskedForAnAcknowledgement(t *testing.T) {
	for _, receives := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			host := &silentPushHost{fakePushHost: newFakePushHost("a")}
			r := newPushRigWith(t, &Config{PushDialer: host, SessionTTL: 10 * time.Second})
			defer r.close()
			r.raiseFeatureLevel()
			time.Sleep(50 * time.Millisecond)
			host.silent.Store(!receives)
			id := r.submitShortTask()
			time.Sleep(50 * time.Millisecond)
			host.silent.Store(true)
			r.checkAfterStopGrace(id, receives)
		})
	}
}
