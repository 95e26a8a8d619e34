package transport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestCatchingUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := new(Raft)
		want := func(when string, index uint64) {
			t.Helper()
			if got := r.CatchingUp()["n2"]; got != index {
				t.Errorf("%s: the log must keep entry %d, want %d", when, got, index)
			}
		}
		send := func(after, commit uint64) {
			r.catchUps.recordRequest("n2", &raft.AppendEntriesRequest{PrevLogEntry: after, Entries: make([]*raft.Log, 10), LeaderCommitIndex: commit})
		}
		send(5, 500)
		want("without a snapshot", 0)

		done := r.catchUps.beginTransfer("n2", 100)
		time.Sleep(10 * catchUpIdleTimeout)
		want("during a long transfer", 100)
		done(false)
		want("after a failed transfer", 0)

		r.catchUps.beginTransfer("n2", 100)(true)
		want("after the transfer", 100)
		for after := uint64(110); after <= 140; after += 10 {
			time.Sleep(catchUpIdleTimeout / 2)
			send(after, 500)
			want("during slow progress", after)
		}
		send(490, 500)
		want("when it has caught up", 0)

		r.catchUps.beginTransfer("n2", 600)(true)
		for range 3 {
			time.Sleep(catchUpIdleTimeout / 2)
			send(600, 900)
		}
		want("when the same request keeps failing", 0)

		earlier := r.catchUps.beginTransfer("n2", 700)
		r.catchUps.beginTransfer("n2", 800)
		earlier(false)
		want("when the transfer of an earlier term fails", 800)
	})
}
