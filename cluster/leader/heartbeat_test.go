package leader

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/clock/aligned"
)

func TestSessionExpiresWhenHeartbeatsStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		s := r.attach(hello("w", "b", 1, "q"))
		r.submit("q", 1)
		held := r.next(s).Assignments
		stop := make(chan struct{})
		go sendHeartbeats(s, stop, func() []uint64 { return sortedFences(held) })
		for range 60 / 2 {
			if b := r.next(s); b.HeartbeatSeq == 0 || b.AttachAgain {
				t.Fatalf("got %+v", b)
			}
		}
		if r.task(held[0].ID).State != fsm.Running {
			t.Fatal("lost in spite of heartbeats")
		}
		close(stop)
		quiet := time.Now()
		if _, err := s.Next(t.Context()); rejectionOutcome(err) != fsm.NoSession {
			t.Errorf("got %v", err)
		}
		if d := time.Since(quiet); d < 9*time.Second || d > 11*time.Second {
			t.Errorf("expired after %v, want about the TTL", d)
		}
		if x := r.task(held[0].ID); x.State != fsm.Ready || x.Crashes != 1 {
			t.Errorf("the task is %v after %d crashes", x.State, x.Crashes)
		}
		h := hello("w", "b", 1, "q") // the same process, which was only partitioned
		h.Held = sortedFences(held)
		r.attach(h)
		if x := r.task(held[0].ID); x.State != fsm.Running || x.Crashes != 0 {
			t.Errorf("taken back: the task is %v after %d crashes", x.State, x.Crashes)
		}
	})
}

// If many heartbeats arrive together, only maxDeferredHeartbeats of them wait for the next session
// check. The others are acknowledged immediately.
func TestDeferredHeartbeatsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		const more = 8
		streams := make([]*Stream, maxDeferredHeartbeats+more)
		for i := range streams {
			streams[i] = r.attach(hello(fmt.Sprint("w", i), "b", 1, "q"))
		}
		time.Sleep(sessionCheckInterval - time.Since(aligned.Epoch)%sessionCheckInterval + time.Millisecond)
		began := time.Now()
		took := make(chan time.Duration, len(streams))
		for _, s := range streams {
			go func() {
				if b, err := s.Next(t.Context()); err != nil || b.HeartbeatSeq != 1 {
					t.Errorf("got %+v, %v", b, err)
				}
				took <- time.Since(began)
			}()
		}
		synctest.Wait()
		for _, s := range streams {
			s.Heartbeat(1, 0, 0)
		}
		waited := 0
		for range streams {
			if <-took > 0 {
				waited++
			}
		}
		if waited != maxDeferredHeartbeats {
			t.Errorf("%d waited for the sweep, want %d", waited, maxDeferredHeartbeats)
		}
	})
}

func TestTwoConsecutiveMismatchesRequestAttach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		s := r.attach(hello("w", "b", 4, "q"))
		r.submit("q", 2)
		held := sortedFences(r.next(s).Assignments)
		say := func(seq uint64, fences ...uint64) Delivery {
			n, hash := heartbeatDigest(fences...)
			s.Heartbeat(seq, n, hash)
			return r.next(s)
		}
		if b := say(1); b.AttachAgain { // the assignments may still have been in transit
			t.Error("attach asked for at once")
		}
		if b := say(2, held...); b.AttachAgain || b.HeartbeatSeq != 2 {
			t.Errorf("in step: got %+v", b)
		}
		if b := say(3, held[0]); b.AttachAgain {
			t.Error("attach asked for after one mismatch")
		}
		if b := say(4, held[0]); !b.AttachAgain {
			t.Error("two mismatches in a row were let pass")
		}
		if b := say(5, held...); b.AttachAgain {
			t.Error("in step again, attach asked for")
		}
	})
}

func TestMismatchIsIgnoredAfterAbort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		h := hello("w", "b", 1, "q")
		h.Held = []uint64{42} // a void fence whose handler is slow to stop
		s := r.attach(h)
		r.next(s)
		for seq := range uint64(5) {
			n, hash := heartbeatDigest(42)
			s.Heartbeat(seq+1, n, hash)
			if r.next(s).AttachAgain {
				t.Fatal("attach asked for")
			}
		}
	})
}
