package worker

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The lease expires 0.99 TTL − 500 ms after the newest acknowledged heartbeat was sent, regardless
// of when the acknowledgement arrived.
func TestSelfFenceLease(t *testing.T) {
	const ttl, length = 10 * time.Second, 9400 * time.Millisecond
	for _, tt := range []struct {
		name string
		play func(l *selfFenceLease)
		want time.Duration // time until the lease expires; 0 means never
	}{
		{"no stream", func(*selfFenceLease) {}, 0},
		{"no answer but the attach", func(l *selfFenceLease) { l.onAttached(time.Now(), ttl); l.onHeartbeatSent() }, length},
		{"a late attach", func(l *selfFenceLease) {
			sent := time.Now()
			time.Sleep(3 * time.Second)
			l.onAttached(sent, ttl)
		}, length},
		{"answers", func(l *selfFenceLease) {
			l.onAttached(time.Now(), ttl)
			for seq := range uint64(3) {
				time.Sleep(2 * time.Second)
				l.onHeartbeatSent()
				time.Sleep(time.Second)
				l.onHeartbeatAcked(seq + 1)
			}
		}, 8*time.Second + length},
		{"one answer for three", func(l *selfFenceLease) {
			l.onAttached(time.Now(), ttl)
			for range 3 {
				time.Sleep(time.Second)
				l.onHeartbeatSent()
			}
			l.onHeartbeatAcked(2)
			l.onHeartbeatAcked(1)
			l.onHeartbeatAcked(9)
		}, 2*time.Second + length},
		{"another stream", func(l *selfFenceLease) {
			l.onAttached(time.Now(), ttl)
			l.onHeartbeatSent()
			time.Sleep(5 * time.Second)
			l.onAttached(time.Now(), ttl)
			l.onHeartbeatAcked(1) // acknowledges a heartbeat of the previous stream
		}, 5*time.Second + length},
		{"a shorter TTL", func(l *selfFenceLease) { l.onAttached(time.Now(), time.Second) }, 490 * time.Millisecond},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began, ended := time.Now(), time.Duration(0)
				l := &selfFenceLease{expire: func() { ended = time.Since(began) }}
				tt.play(l)
				time.Sleep(time.Minute)
				synctest.Wait()
				if ended != tt.want || l.isExpired() != (tt.want != 0) {
					t.Errorf("ended after %v, expired %v, want %v", ended, l.isExpired(), tt.want)
				}
				l.stop()
			})
		})
	}
}

// While no master responds, attempts with self-fencing are cancelled and released before the
// session expires. Other attempts continue.
func TestSelfFenceReleasesAttemptsBeforeSessionExpires(t *testing.T) {
	ms := newFakeMasters(t, 1)
	const ttl = time.Second
	begun := make(chan struct{}, 2)
	causes, release := make(chan error, 1), make(chan struct{})
	r := startWorker(t, ms, Config{Slots: 2, Handlers: map[string]Handler{
		"fenced": func(ctx context.Context, _ *Task) (Result, error) {
			begun <- struct{}{}
			<-ctx.Done()
			causes <- context.Cause(ctx)
			return Result{}, ctx.Err()
		},
		"free": func(ctx context.Context, task *Task) (Result, error) {
			begun <- struct{}{}
			select {
			case <-release:
				return echoHandler(ctx, task)
			case <-ctx.Done():
				return Result{}, context.Cause(ctx)
			}
		},
	}})
	sv := ms.nextStream()
	sv.send(&taskraftv1.MasterMessage{Attached: &taskraftv1.Attached{Session: 1, Ttl: durationpb.New(ttl), HeartbeatEvery: durationpb.New(time.Minute)}})
	sv.send(&taskraftv1.MasterMessage{Assignments: []*taskraftv1.Assignment{
		{Task: 1, Fence: 101, Queue: "q", Kind: "fenced", Attempt: 1, SelfFence: true},
		{Task: 2, Fence: 102, Queue: "q", Kind: "free", Attempt: 1, Payload: []byte("work")},
		{Task: 3, Fence: 103, Queue: "q", Kind: "fenced", Attempt: 1, SelfFence: true}, // finds no slot
	}})
	<-begun
	<-begun
	if cause := <-causes; !errors.Is(cause, ErrSelfFenced) || !errors.Is(cause, ErrLost) {
		t.Fatalf("the context ended with %v", cause)
	}
	close(release)
	want := []sentReport{{Task: 1, Verb: VerbRelease}, {Task: 2, Verb: VerbComplete, Text: "work"}, {Task: 3, Verb: VerbRelease}}
	if diff := cmp.Diff(want, sv.collectReports(3)); diff != "" {
		t.Fatal(diff)
	}
	// An assignment that arrives after the lease has expired is not started.
	sv.send(&taskraftv1.MasterMessage{Assignments: []*taskraftv1.Assignment{{Task: 4, Fence: 104, Queue: "q", Kind: "fenced", Attempt: 1, SelfFence: true}}})
	if diff := cmp.Diff([]sentReport{{Task: 4, Verb: VerbRelease}}, sv.collectReports(1)); diff != "" {
		t.Fatal(diff)
	}
	sv.sendOutcomes(taskraftv1.Outcome_ACCEPTED, 1, 2, 3, 4)
	r.stopCleanly(sv)
}
