package fsm

import (
	"fmt"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// TestRequestIDsExpireInOrder: where an entry's budget ends among request ids of one instant, all masters
// and all versions have dropped the same ones: the oldest, and of those the first in the alphabet.
func TestRequestIDsExpireInOrder(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	const each = MaxTransitions * 3 / 4
	name := func(instant, i int) string { return fmt.Sprintf("%d-%05d", 9-instant, i) }
	w := newTable(t)
	for instant := range 2 {
		for from := each; from > 0; from -= 512 {
			var specs []*fsmpb.TaskSpec
			var ids []uint64
			for i := range 512 {
				specs = append(specs, &fsmpb.TaskSpec{RequestId: name(instant, from-1-i), Retain: new(int64(1000 * Hour))})
				ids = append(ids, w.m.lastTask+uint64(i)+1)
			}
			w.apply(submitCmd(specs...))
			w.apply(cancelCmd("", ids...))
		}
		w.now++
	}
	packAll(w.m)
	w.now += KeepRequestID
	for _, m := range []*Machine{restored(t, snapshotBytes(t, w.m)), new(fakeDisk).restore(t, w.m, 0), w.m} {
		other := *w
		other.m = m
		other.apply(tickCmd())
		for i := range 2 * each {
			if id := name(i/each, i%each); (m.TaskOfRequest(id) == 0) != (i < MaxTransitions) {
				t.Fatalf("%s, number %d in the order, stands for task %d", id, i, m.TaskOfRequest(id))
			}
		}
		check(t, m)
	}
}
