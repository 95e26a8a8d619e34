package dashboard

import (
	"context"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/erasure"
	"github.com/taskraft/taskraft/cluster/store/events"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/server/web/timeseries"
)

// fakeNode implements Node with a state machine and no Raft.
type fakeNode struct {
	m         *fsm.Machine
	index     uint64
	age       time.Duration
	peerIndex uint64 // the applied index of the other master
	endings   []cluster.AttemptStats
	erased    erasure.Set
	noLeader  bool
}

func (n *fakeNode) ClusterID() string             { return "c1" }
func (n *fakeNode) Erased() *erasure.Set          { return &n.erased }
func (n *fakeNode) CaughtUp() bool                { return true }
func (n *fakeNode) CatchUp(context.Context) error { return nil }
func (n *fakeNode) Status() cluster.Status        { return cluster.Status{} }
func (n *fakeNode) Position() leader.Position {
	return leader.Position{Term: 1, Index: n.index, Age: n.age}
}

func (n *fakeNode) Leader() (leader.Leader, <-chan struct{}) {
	if n.noLeader {
		return leader.Leader{}, nil
	}
	return leader.Leader{Name: "n1"}, nil
}

func (n *fakeNode) Members(context.Context) []cluster.Member {
	return []cluster.Member{{Name: "n1", Reachable: true, AppliedIndex: n.index}, {Name: "n2", Reachable: true, AppliedIndex: n.peerIndex}}
}

func (n *fakeNode) Read(_ context.Context, _ leader.ReadOptions, f func(*fsm.Machine)) (leader.Position, error) {
	f(n.m)
	return n.Position(), nil
}

func (n *fakeNode) Events(cluster.EventsFrom, events.Filter) (*events.Stream, error) { return nil, nil }
func (n *fakeNode) MoreEvents(context.Context, *events.Stream) error                 { return nil }
func (n *fakeNode) EventRange() (oldest, last uint64)                                { return 0, 0 }

func (n *fakeNode) TakeAttemptStats() []cluster.AttemptStats {
	list := n.endings
	n.endings = nil
	return list
}

// apply applies a command, and fails the test unless it is accepted.
func (n *fakeNode) apply(tb testing.TB, c *fsmpb.Command) {
	tb.Helper()
	n.index++
	a := n.m.Apply(n.index, 1, &fsm.Entry{Level: 1, Term: 1, Now: time.Now().UnixNano(), Commands: []*fsmpb.Command{c}})
	if got := a.Results[0].Outcome; got != fsm.Accepted {
		tb.Fatalf("%v: %v", c, got)
	}
}

func (n *fakeNode) submit(tb testing.TB, queues ...string) {
	var specs []*fsmpb.TaskSpec
	for _, q := range queues {
		specs = append(specs, &fsmpb.TaskSpec{Queue: q, Kind: "send"})
	}
	n.apply(tb, &fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: specs}}})
}

// newFakeNode returns a node that has one worker with free slots for the queues.
func newFakeNode(tb testing.TB, queues ...string) *fakeNode {
	n := &fakeNode{m: fsm.New()}
	var served []*fsmpb.QueueWeight
	for _, q := range queues {
		served = append(served, &fsmpb.QueueWeight{Queue: q, Weight: 1})
	}
	n.apply(tb, &fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: fsm.MaxSlots, Queues: served}}})
	return n
}

// assign starts the given number of tasks on the worker.
func (n *fakeNode) assign(tb testing.TB, tasks uint32) {
	n.apply(tb, &fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: 1, N: tasks}}})
}

// rootViewer may see everything.
var rootViewer = viewer{caller: new(auth.Caller)}

func newTestHandler(tb testing.TB, n Node) *Handler {
	h := &Handler{cfg: Config{Node: n}, seriesStore: timeseries.Open("", slog.New(slog.DiscardHandler)), sparklines: newSparklineStore(), health: newHealthMonitor()}
	tb.Cleanup(h.seriesStore.Close)
	return h
}

// The sampler handles late samples, and records nothing while the state is out of date.
func TestSamplerSkipsStaleState(t *testing.T) {
	n := newFakeNode(t, "mail", "bill")
	h := newTestHandler(t, n)
	s := sampler{h: h}
	now := time.Unix(time.Now().Unix()/3600*3600, 0)
	sampleAfter := func(after time.Duration) {
		now = now.Add(after)
		h.members = memberCache{}
		s.takeSample(t.Context(), now)
	}
	settle := func() {
		for range minFreshSamples - 1 {
			sampleAfter(0)
		}
	}
	ended := func(queue string, tasks uint32) {
		n.endings = append(n.endings, cluster.AttemptStats{Queue: queue, Kind: "send", Succeeded: tasks})
	}
	n.noLeader = true // the master is starting
	sampleAfter(0)
	n.noLeader = false
	settle()
	ended("mail", 1000) // from the replay of its log
	sampleAfter(5 * time.Second)
	n.submit(t, "mail", "mail", "bill")
	n.assign(t, 2)
	ended("mail", 10)
	sampleAfter(5 * time.Second)
	ended("bill", 30)
	sampleAfter(15 * time.Second) // late
	n.age = time.Minute
	ended("mail", 1000)
	sampleAfter(5 * time.Second)
	n.age, n.peerIndex = 0, n.index+maxSamplePeerLag+1 // the master is catching up
	ended("mail", 1000)
	sampleAfter(5 * time.Second)
	n.peerIndex = n.index
	settle()
	ended("mail", 1000)
	sampleAfter(5 * time.Second)
	ended("mail", 5)
	sampleAfter(5 * time.Second)

	var got strings.Builder
	first := now.Unix() - 40
	for _, x := range h.seriesStore.Read(first, now.Unix(), 5) {
		fmt.Fprintf(&got, "%d: %d ms, %d submitted, %d ended, %d running\n", x.At-first, x.Watched, x.Submitted, x.Ended(), x.Busy/x.Watched)
	}
	const want = `0: 5000 ms, 3 submitted, 10 ended, 2 running
15: 15000 ms, 0 submitted, 30 ended, 2 running
35: 5000 ms, 0 submitted, 5 ended, 2 running
`
	if got.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &got, want)
	}

	span := &timeSpan{Length: 60, Step: 5}
	line := newSeries(span, first, h.seriesStore.Read(first, now.Unix(), 5)).rateChart().Lines[1]
	if got, want := fmt.Sprint(line.Values), "[2 2 2 2 -1 -1 -1 1 -1 -1 -1 -1]"; got != want {
		t.Errorf("succeeded each second: %s, want %s", got, want)
	}
}

// A leader change is recorded when it is observed, and is loaded from the time series store after a
// restart.
func TestLeaderLogRecordsChanges(t *testing.T) {
	h := timeseries.Open("", slog.New(slog.DiscardHandler))
	defer h.Close()
	now := time.Unix(time.Now().Unix()/60*60, 0)
	for i, term := range []uint64{3, 3, 4, 5} {
		h.Put(timeseries.Step{At: now.Unix() + int64(5*i) - 60, Watched: 5000, Term: term, Leader: fmt.Sprint("n", term)})
	}
	var l leaderLog
	l.load(h, now)
	l.observe("", 6, now)
	l.observe("n5", 5, now)
	l.observe("n7", 7, now)
	var got []string
	for _, e := range l.leaders() {
		got = append(got, fmt.Sprint(e.GetMember(), " ", e.GetTime().AsTime().Sub(now)))
	}
	if want := "[n4 -50s n5 -45s n7 0s]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

// A master that restarts or loses contact must not take its own return for the leader's election.
func TestLeaderTenureStartsAtTheElection(t *testing.T) {
	start := time.Now()
	at := func(seconds int) time.Time { return start.Add(time.Duration(seconds) * time.Second) }
	var l leaderLog
	for _, step := range []struct {
		name           string
		term           uint64
		seconds, since int
		seen           bool
	}{
		{"n1", 2, 0, 0, false},
		{"n2", 3, 5, 5, true},
		{"n2", 3, 600, 5, true},
		{"n3", 4, 1200, 1200, false},
	} {
		l.observe("", step.term, at(step.seconds-1))
		l.observe(step.name, step.term, at(step.seconds))
		got := l.correct(leaderTenure{Name: step.name, Term: step.term, Since: at(step.seconds), Seen: true})
		if !got.Since.Equal(at(step.since)) || got.Seen != step.seen {
			t.Errorf("%+v: got the start %v, seen: %t", step, got.Since.Sub(start), got.Seen)
		}
	}
}

// A sparkline ends at the newest step, and idle queues and workers have none.
func TestSparklines(t *testing.T) {
	x := newSparklineStore()
	put := func(at int64, ended uint64, held int) {
		x.add(&timeseries.Step{At: at, Queues: []timeseries.Queue{{Name: "mail", Ended: ended}}}, map[string]int{"w": held})
	}
	put(300, 2, 1)
	put(305, 3, 4)
	put(330, 7, 2)
	put(329, 1, 0) // late
	values, sum, peak := x.values(&x.queues, "mail")
	if got := fmt.Sprint(values[len(values)-3:], sum, peak); got != "[-1 6 7] 13 7" {
		t.Errorf("mail: %s", got)
	}
	values, _, _ = x.values(&x.workers, "w")
	if fmt.Sprint(values[len(values)-2:]) != "[4 2]" {
		t.Errorf("w: %v", values)
	}
	put(330+sparklineStepSeconds*sparklinePoints, 0, 0)
	if len(x.queues.byName)+len(x.workers.byName) > 0 {
		t.Errorf("%d idle queues and workers have a line", len(x.queues.byName)+len(x.workers.byName))
	}
}

// newBusyHandler returns a handler with a thousand busy queues, and their statistics for one
// sample.
func newBusyHandler(b *testing.B) (*Handler, []cluster.AttemptStats) {
	const count = 1000
	var names []string
	for i := range count {
		names = append(names, fmt.Sprint("queue-", i))
	}
	n := newFakeNode(b, names...)
	n.submit(b, names...)
	n.assign(b, count/2)
	endings := make([]cluster.AttemptStats, count)
	for i := range endings {
		endings[i] = cluster.AttemptStats{Queue: names[i], Kind: fmt.Sprint("kind-", i%50), Succeeded: 500}
		for j := range 10 {
			endings[i].Runs[j+i%10] = 50
		}
	}
	return newTestHandler(b, n), endings
}

// BenchmarkSample stores one sample in each round: five seconds of 100,000 tasks a second in a
// thousand queues. BenchmarkAttemptStats in package cluster measures the cost of counting those
// tasks.
func BenchmarkSample(b *testing.B) {
	h, endings := newBusyHandler(b)
	s := sampler{h: h, freshSamples: minFreshSamples}
	now := time.Now()
	before := cpuTime()
	for b.Loop() {
		h.cfg.Node.(*fakeNode).endings = endings
		now = now.Add(timeseries.StepLength)
		s.takeSample(b.Context(), now)
	}
	b.ReportMetric(100*float64(cpuTime()-before)/float64(b.N)/float64(timeseries.StepLength), "%core")
}

// BenchmarkCharts draws all charts of a span that was busy throughout, with an empty cache.
func BenchmarkCharts(b *testing.B) {
	h, endings := newBusyHandler(b)
	s := sampler{h: h, freshSamples: minFreshSamples}
	now := time.Now().Add(-7 * 24 * time.Hour)
	for now.Before(time.Now()) {
		h.cfg.Node.(*fakeNode).endings = endings
		s.takeSample(b.Context(), now)
		now = now.Add(10 * time.Minute)
		if time.Since(now) < time.Hour {
			now = now.Add(timeseries.StepLength - 10*time.Minute)
		}
	}
	for _, span := range timeSpans {
		b.Run(span.Name, func(b *testing.B) {
			size, before := 0, cpuTime()
			for b.Loop() {
				h.chartCache.entries = nil
				c := h.loadCharts(httptest.NewRequestWithContext(auth.NewContext(b.Context(), rootViewer.caller), "GET", "/ui/?span="+span.Name, nil), "")
				size = len(c.Heat)
				for _, l := range c.Lines {
					size += len(l)
				}
			}
			b.ReportMetric(float64(size)/1024, "KiB")
			b.ReportMetric(float64(cpuTime()-before)/float64(b.N)/1e6, "cpu-ms/op")
		})
	}
}

// BenchmarkQueueLines draws the sparklines for a list of a thousand queues.
func BenchmarkQueueLines(b *testing.B) {
	h, endings := newBusyHandler(b)
	s := sampler{h: h, freshSamples: minFreshSamples}
	for i := range 180 {
		h.cfg.Node.(*fakeNode).endings = endings[i%10:]
		s.takeSample(b.Context(), time.Unix(int64(5*i), 0))
	}
	v := &pageView{sparklines: h.sparklines}
	size, before := 0, cpuTime()
	for b.Loop() {
		size = 0
		for i := range endings {
			size += len(v.QueueLine(endings[i].Queue))
		}
	}
	b.ReportMetric(float64(size)/1024, "KiB")
	b.ReportMetric(float64(cpuTime()-before)/float64(b.N)/1e6, "cpu-ms/op")
}

// cpuTime returns the CPU time that the process has used, in nanoseconds.
func cpuTime() int64 {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return u.Utime.Nano() + u.Stime.Nano()
}

// fakeQueueClient always lists the same queues.
type fakeQueueClient struct {
	taskraftv1.QueueServiceClient
	response taskraftv1.ListQueuesResponse
}

func (q *fakeQueueClient) ListQueues(context.Context, *taskraftv1.ListQueuesRequest, ...grpc.CallOption) (*taskraftv1.ListQueuesResponse, error) {
	return &q.response, nil
}

// BenchmarkOverview renders the overview of a master with a thousand busy queues. An open page
// reloads up to three times a second while the state changes, and its charts are redrawn every five
// seconds.
func BenchmarkOverview(b *testing.B) {
	h, endings := newBusyHandler(b)
	s := sampler{h: h, freshSamples: minFreshSamples}
	now := time.Now().Truncate(timeseries.StepLength)
	for at := now.Add(-15 * time.Minute); !at.After(now); at = at.Add(timeseries.StepLength) {
		h.cfg.Node.(*fakeNode).endings = endings
		s.takeSample(b.Context(), at)
	}
	list := new(fakeQueueClient)
	for i := range endings {
		list.response.Queues = append(list.response.Queues, &taskraftv1.Queue{Name: endings[i].Queue, Ready: uint64(i), Running: 1, Succeeded: 500_000})
	}
	h.queues = list
	h.health.publish(new(healthSnapshot))
	page := h.pageHandler("overview", h.loadOverview)
	size := 0
	before := cpuTime()
	n := 0
	for b.Loop() {
		if n%15 == 0 {
			h.chartCache.entries = nil
		}
		n++
		w := httptest.NewRecorder()
		page(w, httptest.NewRequestWithContext(auth.NewContext(b.Context(), rootViewer.caller), "GET", "/ui/", nil))
		size = w.Body.Len()
	}
	cost := float64(cpuTime()-before) / float64(b.N)
	b.ReportMetric(float64(size)/1024, "KiB")
	b.ReportMetric(100*3*cost/1e9, "%core")
}

// The charts of a new master start at its first sample, and use the finest resolution that covers
// them.
func TestTrimSpanForNewMaster(t *testing.T) {
	h := &Handler{seriesStore: timeseries.Open("", slog.New(slog.DiscardHandler))}
	t.Cleanup(h.seriesStore.Close)
	const to = 1_000_000
	for _, x := range []struct{ ago, want int64 }{{10, 60}, {300, 300}, {310, 330}, {3000, 900}} {
		h.seriesStore.Put(timeseries.Step{At: to - x.ago})
		if got := h.trimSpan(timeSpans[0], to).Length; got != x.want {
			t.Errorf("a master that began to watch %d s ago shows %d s, want %d", x.ago, got, x.want)
		}
		if got := h.trimSpan(timeSpans[4], to); got.Length < x.ago || got.Length > x.ago+60 || got.Step > 15 {
			t.Errorf("after %d s, a week is %d s in steps of %d s", x.ago, got.Length, got.Step)
		}
	}
}

func (*fakeNode) HandleCalls(string, cluster.ServiceHandler) {}

func (*fakeNode) CallOthers(context.Context, string, []byte) []byte { return nil }
