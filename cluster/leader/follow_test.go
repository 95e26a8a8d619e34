package leader

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// A Follow right after a leader change includes the output that the worker resends, and waits no
// longer than the grace period.
func TestFollowOnceAfterLeaderChange(t *testing.T) {
	for name, tt := range map[string]struct {
		ended  time.Duration // how long before the change the attempt ended; 0 if it is running
		again  time.Duration // when the worker resends the output; 0 for never
		begins bool          // the attempt starts under the new leader
		want   string
		waited time.Duration
	}{
		"it runs":                   {again: time.Second, want: "hello", waited: time.Second},
		"it runs and says nothing":  {waited: followGracePeriod},
		"it has just ended":         {ended: time.Second, again: time.Second, want: "hello", waited: time.Second},
		"it has ended long ago":     {ended: time.Minute},
		"it began after the change": {begins: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t, nil)
				defer r.close()
				r.submit("q", 1)
				var task *fsm.Task
				if !tt.begins {
					task = r.poll(newPoll("w", 1, 0)).Tasks[0]
				}
				if tt.ended > 0 {
					r.completeUnary("w", task)
					time.Sleep(tt.ended)
				}
				r.e.End(Leader{})
				r.begin(2)
				if tt.begins {
					task = r.poll(newPoll("w", 1, 0)).Tasks[0]
				}
				if tt.again > 0 {
					time.AfterFunc(tt.again, func() {
						if err := r.e.AddLive(t.Context(), "w", nil, []Output{{Task: task.ID, Fence: task.Fence, Data: []byte("hello")}}); err != nil {
							t.Error(err)
						}
					})
				}
				began := time.Now()
				f, err := r.e.Follow(t.Context(), task.ID, FollowOptions{Once: true})
				if err != nil {
					t.Fatal(err)
				}
				defer f.Close()
				u, _, _, err := f.Next(t.Context())
				if err != nil || !u.Done {
					t.Fatalf("got %+v, %v", u, err)
				}
				var got strings.Builder
				for _, o := range u.Output {
					got.WriteString(string(o.Data))
				}
				if waited := time.Since(began); got.String() != tt.want || waited.Round(100*time.Millisecond) != tt.waited {
					t.Errorf("got %q after %s, want %q after %s", got.String(), waited, tt.want, tt.waited)
				}
			})
		})
	}
}
