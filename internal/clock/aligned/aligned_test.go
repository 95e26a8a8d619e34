package aligned

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the fake clock starts at a whole second
		for _, tt := range []struct{ at, every, want time.Duration }{
			{0, 250 * time.Millisecond, 250 * time.Millisecond},
			{10 * time.Millisecond, 250 * time.Millisecond, 240 * time.Millisecond},
			{10 * time.Millisecond, time.Second, 990 * time.Millisecond},
			{240 * time.Millisecond, 250 * time.Millisecond, 260 * time.Millisecond},
			{240 * time.Millisecond, time.Second, 760 * time.Millisecond},
		} {
			time.Sleep(tt.at - time.Since(Epoch)%time.Second)
			if got := Next(tt.every); got != tt.want {
				t.Errorf("%v after a second the next multiple of %v is %v away, want %v", tt.at, tt.every, got, tt.want)
			}
		}
	})
}
