package rpc

import (
	"context"
	"errors"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/events"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxEventWait  = time.Minute
	maxEventBatch = 500             // events in one message of a stream
	maxEventBytes = 3 << 20         // in one answer; the event with which it has more is its last
	eventQuiet    = 2 * time.Second // a stream that sends nothing for longer is dead
	// eventScan is how long a page may look for events that match.
	eventScan = time.Second

	sinceOldest, sinceNow, sinceInherited = "oldest", "now", "before-restore"
)

// eventQuery is what both requests have in common.
type eventQuery interface {
	GetSince() string
	GetTask() uint64
	GetQueue() string
	GetWorkerId() string
	GetBatch() uint64
	GetTypes() []string
	GetMinIndex() uint64
}

// events checks a query.
func (v *violations) events(q eventQuery) (cluster.EventsFrom, events.Filter) {
	var from cluster.EventsFrom
	switch q.GetSince() {
	case "", sinceOldest:
		from.Oldest = true
	case sinceInherited:
		from.Oldest, from.Inherited = true, true
	case sinceNow:
		from.Now = true
	default:
		c, err := events.ParseCursor(q.GetSince())
		if err != nil {
			v.add("since", "got %s, want INDEX, INDEX.SUB, oldest or now", quoted(q.GetSince()))
		}
		from.Cursor, from.Issued = c, strings.Contains(q.GetSince(), ".")
	}
	f := events.Filter{Task: q.GetTask(), Queue: q.GetQueue(), Worker: q.GetWorkerId(), Batch: q.GetBatch()}
	if f.Queue != "" {
		v.queue("queue", f.Queue)
	}
	if f.Worker != "" {
		v.workerID("worker_id", f.Worker)
	}
	for _, list := range q.GetTypes() { // in a URL, one value may have several
		for name := range strings.SplitSeq(list, ",") {
			t := events.ParseType(name)
			if t == 0 {
				v.add("types", "got %s, want some of %s%s", quoted(name), strings.Join(events.TypeNames(), ", "), meant(name, events.TypeNames()))
				return from, f
			}
			f.Want(t)
		}
	}
	return from, f
}

// feed returns this master's events once it has applied an entry.
func (s *Server) feed(ctx context.Context, from cluster.EventsFrom, filter events.Filter, minIndex uint64) (*cluster.Feed, error) {
	if !s.node.CaughtUp() { // its events would end too early, and "now" would be in the past
		if err := s.catchUp(ctx); err != nil {
			return nil, err
		}
	}
	if minIndex > 0 {
		if _, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale, MinIndex: minIndex}, func(*fsm.Machine) {}); err != nil {
			return nil, err
		}
	}
	return s.node.Feed(ctx, from, filter)
}

// ListEvents returns a page of this master's events.
func (s *Server) ListEvents(ctx context.Context, req *taskraftv1.ListEventsRequest) (*taskraftv1.ListEventsResponse, error) {
	var v violations
	from, filter := v.events(req)
	size := v.pageSize(req.GetPageSize())
	wait := v.duration("wait", req.GetWait(), 0, maxEventWait)
	if err := v.err(); err != nil {
		return nil, err
	}
	feed, err := s.feed(ctx, from, filter, req.GetMinIndex())
	if err != nil {
		return nil, s.statusOf(err)
	}
	defer feed.Close()
	out, page := &taskraftv1.ListEventsResponse{}, eventPage{most: size, mine: seenBy(ctx, rights.Watch)}
	waiting, cancel := context.WithTimeout(ctx, time.Duration(wait))
	defer cancel()
	for began := time.Now(); !page.full(); {
		if _, last := feed.Range(); feed.Cursor().Index > last && (len(out.Events) > 0 || wait == 0) {
			break
		}
		switch err := feed.More(waiting); {
		case err != nil && ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded):
			return s.endEvents(out, feed), nil
		case err != nil:
			return nil, s.statusOf(err)
		}
		if err := page.collect(feed); err != nil {
			return nil, s.statusOf(err)
		}
		out.Events = page.events
		if len(out.Events) == 0 && time.Since(began) > max(eventScan, time.Duration(wait)) {
			break
		}
	}
	return s.endEvents(out, feed), nil
}

func (s *Server) endEvents(out *taskraftv1.ListEventsResponse, feed *cluster.Feed) *taskraftv1.ListEventsResponse {
	out.Next, out.Position = feed.Format(feed.Cursor()), s.position(s.node.Position())
	out.OldestIndex, _ = feed.Range()
	return out
}

// eventPage is the events of one answer.
type eventPage struct {
	mine        seen
	events      []*taskraftv1.Event
	most, bytes int
}

// full reports whether the answer has as many events as it may, or large ones.
func (p *eventPage) full() bool { return len(p.events) >= p.most || p.bytes > maxEventBytes }

// collect adds what is at hand.
func (p *eventPage) collect(feed *cluster.Feed) error {
	for !p.full() {
		e, err := feed.Event()
		if e == nil || err != nil {
			return err
		}
		if !p.mine.queue(e.Queue) {
			continue
		}
		row := event(e, feed.Format(e.Cursor()))
		p.events, p.bytes = append(p.events, row), p.bytes+proto.Size(row)
	}
	return nil
}

// WatchEvents streams this master's events until the caller's limit or the end of the call.
func (s *Server) WatchEvents(req *taskraftv1.WatchEventsRequest, stream grpc.ServerStreamingServer[taskraftv1.WatchEventsResponse]) error {
	var v violations
	from, filter := v.events(req)
	if req.GetLimit() < 0 {
		v.add("limit", "got %d, want 0 or more", req.GetLimit())
	}
	if err := v.err(); err != nil {
		return err
	}
	feed, err := s.feed(stream.Context(), from, filter, req.GetMinIndex())
	if err != nil {
		return s.statusOf(err)
	}
	defer feed.Close()
	t := eventStream{s: s, stream: stream, feed: feed, limit: req.GetLimit()}
	if err := t.send(nil); err != nil {
		return err
	}
	if req.GetOnce() {
		_, last := feed.Range()
		t.until = max(feed.Cursor().Index, last+1)
		if feed.Cursor().Index > last+1 { // it is in the future: wait for it
			t.until++
		}
	}
	return t.run(stream.Context())
}

// eventStream is one WatchEvents.
type eventStream struct {
	s      *Server
	stream grpc.ServerStreamingServer[taskraftv1.WatchEventsResponse]
	feed   *cluster.Feed
	limit  int64 // 0: none
	until  uint64
	count  int64 // sent
	sent   time.Time
}

func (t *eventStream) run(ctx context.Context) error {
	for t.until == 0 || t.feed.Cursor().Index < t.until {
		err := t.more(ctx)
		switch {
		case err == nil:
		case ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded):
			if err := t.send(nil); err != nil {
				return err
			}
			continue
		default:
			return t.s.statusOf(err)
		}
		if done, err := t.page(); done || err != nil {
			return err
		}
	}
	return nil
}

// more waits for a page, but no longer than a stream may be silent.
func (t *eventStream) more(ctx context.Context) error {
	ctx, cancel := context.WithDeadline(ctx, t.sent.Add(eventQuiet))
	defer cancel()
	return t.feed.More(ctx)
}

// page sends the events of a page of the ring.
func (t *eventStream) page() (done bool, err error) {
	for {
		most := int64(maxEventBatch)
		if t.limit > 0 {
			most = min(most, t.limit-t.count)
		}
		page := eventPage{most: int(most), mine: seenBy(t.stream.Context(), rights.Watch)}
		if err := page.collect(t.feed); err != nil {
			return true, t.s.statusOf(err)
		}
		t.count += int64(len(page.events))
		if len(page.events) > 0 || time.Since(t.sent) > eventQuiet {
			if err := t.send(page.events); err != nil {
				return true, err
			}
		}
		if t.limit > 0 && t.count == t.limit {
			return true, nil
		}
		if !page.full() {
			return false, nil
		}
	}
}

func (t *eventStream) send(list []*taskraftv1.Event) error {
	t.sent = time.Now()
	oldest, _ := t.feed.Range()
	return t.stream.Send(&taskraftv1.WatchEventsResponse{
		Events: list, Cursor: t.feed.Format(t.feed.Cursor()), OldestIndex: oldest, Position: t.s.position(t.s.node.Position()),
	})
}

func event(e *events.Event, cursor string) *taskraftv1.Event {
	out := &taskraftv1.Event{
		Cursor: cursor, Index: e.Index, Term: e.Term, Time: timestamp(e.Now), Type: e.Type.String(), Principal: e.Principal,
		Task: e.Task, Generation: e.Generation, State: taskraftv1.TaskState(e.State), Queue: e.Queue, Kind: e.Kind,
		Attempt: e.Attempt, Fence: e.Fence, Session: e.Session, WorkerId: e.Worker,
		Cause: e.Cause.String(), Error: e.Error, Reason: e.Reason,
		Batch: e.Batch, Schedule: e.Schedule, Member: e.Member, Number: e.Number, Count: e.Count, Detail: e.Detail, Broadcast: e.Broadcast,
		Step: e.Step,
	}
	if e.StepElapsed > 0 {
		out.StepElapsed = duration(e.StepElapsed)
	}
	if e.Outcome != fsm.OutcomeNone {
		out.Outcome = e.Outcome.String()
	}
	return out
}
