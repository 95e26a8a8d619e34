package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Starting points for EventQuery.Since, as alternatives to a cursor.
const (
	Oldest = "oldest" // the oldest event that the master retains
	Now    = "now"    // only new events
	// BeforeRestore selects the events of the original cluster, if this cluster was restored from a
	// backup.
	BeforeRestore = "before-restore"
)

const (
	// eventStreamIdleTimeout is how long an event stream may deliver nothing, not even an empty
	// message, before the reader switches to another master.
	eventStreamIdleTimeout = 6 * time.Second
	// maxEventStaleness is how long a master may have had no contact with a leader, before a reader
	// that follows the log switches to another master.
	maxEventStaleness = 5 * time.Second
)

// EventQuery selects events. An empty field matches all events.
type EventQuery struct {
	// Since is the starting point. It is an event's Cursor (start after that event), a log index
	// (start with that entry), [Oldest] or [Now]. The default is Oldest.
	Since  string
	Follow bool // keep streaming new events; otherwise stop at the newest event as of the call
	Limit  int  // stop after this many events; 0 means no limit

	Task   uint64
	Queue  string
	Worker string
	Batch  uint64
	Types  []string // values of Event.type
}

// CompactedError reports that no reachable master still retains the events after a cursor. To
// recover, read the current state of the tasks, and then read events from the log index of that
// response.
type CompactedError struct {
	Since  string
	Oldest uint64 // the oldest log entry whose events some master retains
	// Restored is true if the cluster was restored or replaced after Since. Its state may then lack
	// changes whose events you have already seen.
	Restored bool
	err      error
}

func (e *CompactedError) Error() string {
	if e.Restored {
		return fmt.Sprintf("read events: the cluster was restored or replaced after %s, and has different events", e.Since)
	}
	return fmt.Sprintf("read events: events after %s are no longer retained; the oldest entry is %d", e.Since, e.Oldest)
}

// Unwrap returns the last master's response, an [*Error].
func (e *CompactedError) Unwrap() error { return e.err }

// Events iterates over the event log in order. Any master can serve it. If that master dies, hangs
// or is partitioned, the iteration resumes on another master without gaps or duplicates. It stops
// after the first error.
func (c *Client) Events(ctx context.Context, q EventQuery) iter.Seq2[*taskraftv1.Event, error] {
	const op = "read events"
	return func(yield func(*taskraftv1.Event, error) bool) {
		bad := checkText(nil, "since", q.Since, "queue", q.Queue, "worker_id", q.Worker)
		for _, t := range q.Types {
			bad = checkText(bad, "types", t)
		}
		if bad != nil {
			yield(nil, invalidArgument(op, bad...))
			return
		}
		r := eventReader{c: c, yield: yield, follow: q.Follow, mastersMissingEvent: make(map[grpc.ClientConnInterface]bool), req: &taskraftv1.WatchEventsRequest{
			Since: q.Since, Task: q.Task, Queue: q.Queue, WorkerId: q.Worker, Batch: q.Batch, Types: q.Types, Limit: int64(q.Limit), Once: !q.Follow,
		}}
		if !q.Follow && c.CatchUp(ctx) {
			r.req.MinIndex = c.leaderConn.Position().Index
		}
		err := wrapError(op, c.leaderConn.DoAny(ctx, r.stream), false)
		if r.compacted != nil {
			r.compacted.err = wrapError(op, r.lastErr, false)
			err = r.compacted
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// leaderIndexTimeout limits the search for a leader in fetchLeaderIndex. Without a leader, any
// master serves the events that it has.
const leaderIndexTimeout = 2 * time.Second

// fetchLeaderIndex makes a linearizable read, and returns its log index. Everything that was
// acknowledged before the call is at or below that index. It returns 0 if no leader responds within
// leaderIndexTimeout.
func (c *Client) fetchLeaderIndex(ctx context.Context) uint64 {
	ctx, cancel := context.WithTimeout(ctx, leaderIndexTimeout)
	defer cancel()
	resp, err := read(ctx, c, "find the latest event", readOptions{consistency: taskraftv1.Consistency_LINEARIZABLE}, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.ListQueuesResponse, error) {
		return taskraftv1.NewQueueServiceClient(conn).ListQueues(ctx, &taskraftv1.ListQueuesRequest{PageSize: 1, Consistency: taskraftv1.Consistency_LINEARIZABLE})
	})
	if err != nil {
		// No leader has responded. Events then still yields the events that a master already has.
		return 0
	}
	return resp.GetPosition().GetIndex()
}

// eventReader holds the state of one Events iteration, which may span several streams and masters.
type eventReader struct {
	c         *Client
	yield     func(*taskraftv1.Event, error) bool
	follow    bool
	req       *taskraftv1.WatchEventsRequest // advanced after each event, so that a new stream resumes there
	clusterID string

	mastersMissingEvent map[grpc.ClientConnInterface]bool // masters that no longer retain the next event
	// oldestIndex is the lowest log index that any master in mastersMissingEvent still retains.
	oldestIndex uint64
	lastErr     error
	compacted   *CompactedError
}

// stream is a leaderconn.Call that yields the events of one master. It returns nil if all events
// have been yielded, if the caller has stopped the iteration, or if no master retains the next
// event.
func (r *eventReader) stream(ctx context.Context, conn grpc.ClientConnInterface) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	idleTimer := time.AfterFunc(eventStreamIdleTimeout, cancel)
	defer idleTimer.Stop()
	s, err := taskraftv1.NewEventServiceClient(conn).WatchEvents(ctx, r.req)
	for err == nil {
		var m *taskraftv1.WatchEventsResponse
		if m, err = s.Recv(); err != nil {
			break
		}
		idleTimer.Reset(eventStreamIdleTimeout)
		if done, err := r.yieldEvents(m); done || err != nil {
			return err
		}
	}
	switch {
	case errors.Is(err, io.EOF) && !r.follow:
		return nil
	case errors.Is(err, io.EOF):
		return status.Error(codes.Unavailable, "the stream of events ended")
	case leaderconn.Reason(err) == reason.Compacted:
		return r.handleCompacted(conn, err)
	}
	return err
}

// yieldEvents yields the events of one stream message, and advances the cursor. It reports whether
// the stream should be closed.
func (r *eventReader) yieldEvents(m *taskraftv1.WatchEventsResponse) (done bool, err error) {
	id := m.GetPosition().GetClusterId()
	if r.clusterID != "" && id != r.clusterID {
		r.lastErr = status.Error(codes.FailedPrecondition, "the masters now belong to a different cluster, with different events")
		r.compacted = &CompactedError{Since: r.req.Since, Oldest: m.GetOldestIndex(), Restored: true}
		return true, nil
	}
	r.clusterID = id
	for _, e := range m.GetEvents() {
		clear(r.mastersMissingEvent)
		r.req.Since = e.GetCursor()
		if !r.yield(e, nil) {
			return true, nil
		}
		if r.req.Limit > 0 {
			r.req.Limit--
			if r.req.Limit == 0 {
				return true, nil
			}
		}
	}
	r.req.Since = m.GetCursor()
	if r.follow && m.GetPosition().GetAge().AsDuration() > maxEventStaleness {
		return true, leaderconn.ErrStaleResponse // another master may be in contact with the leader
	}
	return false, nil
}

// handleCompacted handles a master's response that it no longer retains the next event. Normally it
// returns an error that makes the reader try another master. It gives up instead, by setting
// r.compacted and returning nil, in these cases:
//   - The cluster was restored from a backup.
//   - There is only one master.
//   - This master has already reported the same event as missing, so the other masters have been
//     tried in between.
func (r *eventReader) handleCompacted(conn grpc.ClientConnInterface, err error) error {
	e, _ := errors.AsType[*Error](wrapError("", err, false))
	oldest, _ := strconv.ParseUint(e.Metadata[reason.MetaOldest], 10, 64)
	if len(r.mastersMissingEvent) == 0 || oldest < r.oldestIndex {
		r.oldestIndex = oldest
	}
	r.lastErr = err
	if restored := e.Metadata[reason.MetaRestored] != ""; restored || r.mastersMissingEvent[conn] || len(r.c.leaderConn.Masters()) == 1 {
		r.compacted = &CompactedError{Since: r.req.Since, Oldest: r.oldestIndex, Restored: restored}
		return nil
	}
	r.mastersMissingEvent[conn] = true
	return leaderconn.ErrStaleResponse
}
