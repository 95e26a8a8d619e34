package healthcheck_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/internal/explain/healthcheck"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestEvictedDeadLetters(t *testing.T) {
	ago := func(d time.Duration) *timestamppb.Timestamp { return timestamppb.New(time.Now().Add(-d)) }
	var l healthcheck.List
	l.CheckQueues([]*taskraftv1.Queue{
		{Name: "never"},
		{Name: "friday", DeadEvictedTotal: 2, DeadEvictedTime: ago(60 * time.Hour)},
		{Name: "long-ago", DeadEvictedTotal: 2, DeadEvictedTime: ago(100 * time.Hour)},
		{Name: "keeps-none", DeadEvictedTotal: 2, DeadEvictedTime: ago(0), Settings: &taskraftv1.QueueSettings{RetainDeadCount: new(uint64(0))}},
	})
	var got []string
	for _, f := range l.Findings {
		got = append(got, f.Check+" "+f.Queue)
	}
	if want := []string{"dead_letters friday"}; !slices.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
}

func TestLoweredLimitIsNotCalledFull(t *testing.T) {
	var l healthcheck.List
	l.CheckQueues([]*taskraftv1.Queue{{
		Name: "q", DeadEvictedTotal: 2, DeadEvictedTime: timestamppb.Now(), Settings: &taskraftv1.QueueSettings{RetainDeadCount: new(uint64(5))},
	}})
	if got := fmt.Sprint(l.Findings); !strings.Contains(got, "within the configured limits") {
		t.Error(got)
	}
}
