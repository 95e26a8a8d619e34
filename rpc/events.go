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
	maxEventBatch = 500     // events per stream message
	maxEventBytes = 3 << 20 // per response; the event that exceeds the limit is the last one included
	// eventKeepaliveInterval is how often an idle event stream gets an empty message. A client can
	// therefore treat a stream that is silent for longer as dead.
	eventKeepaliveInterval = 2 * time.Second
	// eventScanTimeout is how long ListEvents may scan for a first matching event.
	eventScanTimeout = time.Second

	sinceOldest, sinceNow, sinceBeforeRestore = "oldest", "now", "before-restore"
)

// eventQuery has the fields that ListEventsRequest and WatchEventsRequest share.
type eventQuery interface {
	GetSince() string
	GetTask() uint64
	GetQueue() string
	GetWorkerId() string
	GetBatch() uint64
	GetTypes() []string
	GetMinIndex() uint64
}

// parseEventQuery validates a query, and returns its start position and its filter.
func (v *violations) parseEventQuery(q eventQuery) (cluster.EventsFrom, events.Filter) {
	var from cluster.EventsFrom
	switch q.GetSince() {
	case "", sinceOldest:
		from.Oldest = true
	case sinceBeforeRestore:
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
		v.checkQueueName("queue", f.Queue)
	}
	if f.Worker != "" {
		v.checkWorkerID("worker_id", f.Worker)
	}
	for _, list := range q.GetTypes() { // in a URL, one value may list several types
		for name := range strings.SplitSeq(list, ",") {
			t := events.ParseType(name)
			if t == 0 {
				v.add("types", "got %s, want some of %s%s", quoted(name), strings.Join(events.TypeNames(), ", "), didYouMean(name, events.TypeNames()))
				return from, f
			}
			f.Want(t)
		}
	}
	return from, f
}

// openFeed returns a feed of this master's events, once the master has applied the entry minIndex.
func (s *Server) openFeed(ctx context.Context, from cluster.EventsFrom, filter events.Filter, minIndex uint64) (*cluster.Feed, error) {
	if !s.node.CaughtUp() { // otherwise the feed would end too early, and "now" would be in the past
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
	from, filter := v.parseEventQuery(req)
	size := v.parsePageSize(req.GetPageSize())
	wait := v.duration("wait", req.GetWait(), 0, maxEventWait)
	if err := v.err(); err != nil {
		return nil, err
	}
	feed, err := s.openFeed(ctx, from, filter, req.GetMinIndex())
	if err != nil {
		return nil, s.toStatus(err)
	}
	defer feed.Close()
	out := &taskraftv1.ListEventsResponse{}
	page := eventPage{limit: size, visible: newRowFilter(ctx, rights.Watch)}
	waiting, cancel := context.WithTimeout(ctx, time.Duration(wait))
	defer cancel()
	for start := time.Now(); !page.isFull(); {
		if _, last := feed.Range(); feed.Cursor().Index > last && (len(out.Events) > 0 || wait == 0) {
			break
		}
		switch err := feed.More(waiting); {
		case err != nil && ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded):
			return s.finishEventPage(out, feed), nil
		case err != nil:
			return nil, s.toStatus(err)
		}
		if err := page.collect(feed); err != nil {
			return nil, s.toStatus(err)
		}
		out.Events = page.events
		if len(out.Events) == 0 && time.Since(start) > max(eventScanTimeout, time.Duration(wait)) {
			break
		}
	}
	return s.finishEventPage(out, feed), nil
}

func (s *Server) finishEventPage(out *taskraftv1.ListEventsResponse, feed *cluster.Feed) *taskraftv1.ListEventsResponse {
	out.Next, out.Position = feed.Format(feed.Cursor()), s.position(s.node.Position())
	out.OldestIndex, _ = feed.Range()
	return out
}

// eventPage collects the events of one response.
type eventPage struct {
	visible      rowFilter
	events       []*taskraftv1.Event
	limit, bytes int
}

// isFull reports whether the page has reached its limit on the number or the size of events.
func (p *eventPage) isFull() bool { return len(p.events) >= p.limit || p.bytes > maxEventBytes }

// collect adds the visible events that the feed has ready, until the page is full.
func (p *eventPage) collect(feed *cluster.Feed) error {
	for !p.isFull() {
		e, err := feed.Event()
		if e == nil || err != nil {
			return err
		}
		if !p.visible.allowsQueue(e.Queue) {
			continue
		}
		row := toAPIEvent(e, feed.Format(e.Cursor()))
		p.events, p.bytes = append(p.events, row), p.bytes+proto.Size(row)
	}
	return nil
}

// WatchEvents streams this master's events until the caller's limit is reached or the call is
// cancelled.
func (s *Server) WatchEvents(req *taskraftv1.WatchEventsRequest, stream grpc.ServerStreamingServer[taskraftv1.WatchEventsResponse]) error {
	var v violations
	from, filter := v.parseEventQuery(req)
	if req.GetLimit() < 0 {
		v.add("limit", "got %d, want 0 or more", req.GetLimit())
	}
	if err := v.err(); err != nil {
		return err
	}
	feed, err := s.openFeed(stream.Context(), from, filter, req.GetMinIndex())
	if err != nil {
		return s.toStatus(err)
	}
	defer feed.Close()
	es := eventStream{s: s, stream: stream, feed: feed, limit: req.GetLimit()}
	if err := es.send(nil); err != nil {
		return err
	}
	if req.GetOnce() {
		_, last := feed.Range()
		es.endIndex = max(feed.Cursor().Index, last+1)
		if feed.Cursor().Index > last+1 { // the cursor is in the future, so wait for its entry
			es.endIndex++
		}
	}
	return es.run(stream.Context())
}

// eventStream is the state of one WatchEvents call.
type eventStream struct {
	s      *Server
	stream grpc.ServerStreamingServer[taskraftv1.WatchEventsResponse]
	feed   *cluster.Feed
	limit  int64 // the maximum number of events; 0 means no limit
	// endIndex is the log index at which the stream stops, or 0 to continue indefinitely.
	endIndex uint64
	numSent  int64
	lastSend time.Time
}

func (es *eventStream) run(ctx context.Context) error {
	for es.endIndex == 0 || es.feed.Cursor().Index < es.endIndex {
		err := es.waitForPage(ctx)
		switch {
		case err == nil:
		case ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded):
			if err := es.send(nil); err != nil {
				return err
			}
			continue
		default:
			return es.s.toStatus(err)
		}
		if done, err := es.sendPage(); done || err != nil {
			return err
		}
	}
	return nil
}

// waitForPage waits for the feed's next page, but only until the next keepalive message is due.
func (es *eventStream) waitForPage(ctx context.Context) error {
	ctx, cancel := context.WithDeadline(ctx, es.lastSend.Add(eventKeepaliveInterval))
	defer cancel()
	return es.feed.More(ctx)
}

// sendPage sends the events of the feed's current page, and reports whether the stream is done.
func (es *eventStream) sendPage() (done bool, err error) {
	for {
		limit := int64(maxEventBatch)
		if es.limit > 0 {
			limit = min(limit, es.limit-es.numSent)
		}
		page := eventPage{limit: int(limit), visible: newRowFilter(es.stream.Context(), rights.Watch)}
		if err := page.collect(es.feed); err != nil {
			return true, es.s.toStatus(err)
		}
		es.numSent += int64(len(page.events))
		if len(page.events) > 0 || time.Since(es.lastSend) > eventKeepaliveInterval {
			if err := es.send(page.events); err != nil {
				return true, err
			}
		}
		if es.limit > 0 && es.numSent == es.limit {
			return true, nil
		}
		if !page.isFull() {
			return false, nil
		}
	}
}

func (es *eventStream) send(list []*taskraftv1.Event) error {
	es.lastSend = time.Now()
	oldest, _ := es.feed.Range()
	return es.stream.Send(&taskraftv1.WatchEventsResponse{
		Events: list, Cursor: es.feed.Format(es.feed.Cursor()), OldestIndex: oldest, Position: es.s.position(es.s.node.Position()),
	})
}

func toAPIEvent(e *events.Event, cursor string) *taskraftv1.Event {
	out := &taskraftv1.Event{
		Cursor: cursor, Index: e.Index, Term: e.Term, Time: toTimestamp(e.Now), Type: e.Type.String(), Principal: e.Principal,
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
