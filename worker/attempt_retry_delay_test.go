package worker

import (
	"errors"
	"testing"
	"time"
)

func TestWidestHoldAmongJoinedErrorsWins(t *testing.T) {
	snooze, key, queue := Snooze(time.Hour), HoldKey(time.Minute), HoldQueue(time.Second)
	for _, c := range []struct{ joined, want error }{
		{errors.Join(snooze, key), key},
		{errors.Join(key, snooze), key},
		{errors.Join(snooze, queue, key), queue},
		{sharedCallError{errors.Join(key, Permanent(nil), queue)}, queue},
	} {
		if got, _ := strongest(c.joined, snoozeError.outranks); got != c.want {
			t.Errorf("%q: got %v, want %v", c.joined, got, c.want)
		}
	}
}
