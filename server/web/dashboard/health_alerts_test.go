package dashboard

import (
	"fmt"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/rpc/auth"
)

// TestRetriedFailuresRaiseAnAlert has no dead task. The errors come from the failed attempts that
// the sampler has recorded.
func TestRetriedFailuresRaiseAnAlert(t *testing.T) {
	n := newFakeNode(t, "mail")
	h := newTestHandler(t, n)
	fail := func(queue, text string, ago time.Duration) {
		f := cluster.Failure{At: time.Now().Add(-ago).UnixNano(), Error: text, Count: 1}
		n.endings = append(n.endings, cluster.AttemptStats{Queue: queue, Failures: []cluster.Failure{f}})
	}
	fail("mail", "mailbox ada@example.com is full", 3*24*time.Hour)
	fail("mail", "mailbox bob@example.com is full", time.Minute) // not new
	fail("mail", "resolved hours ago", 5*time.Hour)
	fail("mail", "no template", 10*time.Minute)
	fail("mail", "KeyError: 'name'", 5*time.Minute)
	fail("bill", "KeyError: 'price'", 4*time.Minute)
	(&sampler{h: h}).takeSample(t.Context(), time.Now())
	var got []any
	for _, a := range visibleAlerts(&healthSnapshot{alerts: h.findAlerts(auth.NewContext(t.Context(), rootViewer.caller))}, rootViewer) {
		got = append(got, a.Fact, a.Detail, a.Others)
	}
	if want := "[New error KeyError 1]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}
