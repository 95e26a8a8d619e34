package healthcheck_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/internal/explain/healthcheck"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestLongHoldsNameTheirTask(t *testing.T) {
	in := func(d time.Duration) *timestamppb.Timestamp { return timestamppb.New(time.Now().Add(d)) }
	var l healthcheck.List
	l.CheckQueues([]*taskraftv1.Queue{
		{Name: "free"},
		{Name: "brief", HeldSince: in(-time.Minute), HeldUntil: in(time.Minute), HeldByTask: 17},
		{Name: "repeated", HeldSince: in(-time.Hour), HeldUntil: in(time.Second), HeldByTask: 17},
		{Name: "long", HeldKey: "acme", HeldSince: in(0), HeldUntil: in(time.Hour), HeldByTask: 17},
	})
	var got []string
	for _, f := range l.Findings {
		got = append(got, f.Queue)
		if !strings.Contains(f.Text, "task 17") || strings.Contains(f.Text, `key "acme"`) != (f.Queue == "long") {
			t.Errorf("the finding does not name the task and the key: %s", f.Text)
		}
	}
	if want := []string{"repeated", "long"}; !slices.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
}

func TestPausesOfARestoreAreOneFinding(t *testing.T) {
	var l healthcheck.List
	l.CheckQueues([]*taskraftv1.Queue{{Name: "a", Paused: true, RetentionPaused: true}, {Name: "b", Paused: true, RetentionPaused: true}, {Name: "c", Paused: true}})
	if len(l.Findings) != 1 || l.Findings[0].Text != "a restore has paused 2 queues" {
		t.Errorf("got %+v, want one finding about two queues", l.Findings)
	}
}
