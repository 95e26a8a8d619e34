package dashboard

import (
	"fmt"
	"slices"
	"testing"

	"github.com/taskraft/taskraft/fsm"
)

func TestOverviewSumsAllQueuesAndListsTheBusiest(t *testing.T) {
	var loads []fsm.QueueLoad
	for i := range int64(20) {
		q := fsm.QueueLoad{Name: fmt.Sprintf("q%02d", 19-i), SubmittedTotal: 1}
		q.Counts[fsm.Ready], q.Counts[fsm.Stopping], q.OldestReadyAt = i%5, 1, i%5*100
		loads = append(loads, q)
	}
	var o overviewPage
	o.addQueues(slices.Values(loads))
	var names []string
	for _, q := range o.Queues {
		names = append(names, q.GetName())
	}
	if want := []string{"q00", "q05", "q10", "q15", "q01", "q06", "q11", "q16"}; !slices.Equal(names, want) {
		t.Errorf("got the queues %v, want %v", names, want)
	}
	if s := o.Sum; s.GetReady() != 40 || s.GetRunning() != 20 || s.GetSubmittedTotal() != 20 || s.GetOldestReadyTime().GetNanos() != 100 {
		t.Errorf("got the sum %v", s)
	}
}
