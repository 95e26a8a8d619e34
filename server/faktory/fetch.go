package faktory

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxFetchQueues is the maximum number of queues in one FETCH.
const maxFetchQueues = 1000

// fetch handles FETCH and writes the reply. It returns false if the client has disconnected.
func (c *conn) fetch(ctx context.Context, queues []string) bool {
	if len(queues) > maxFetchQueues {
		return c.writeReply(errorReply(fmt.Sprintf("FETCH: got %d queues, want at most %d", len(queues), maxFetchQueues)))
	}
	queues = uniqueQueueNames(queues)
	// The API checks permissions only for the queues in a poll, and this many queues do not fit
	// into one poll. Check them all here.
	if len(queues) > maxPollQueues {
		for _, q := range queues {
			if err := c.authorize(rights.Work, q); err != nil {
				return c.writeReply(c.replyForError(err))
			}
		}
	}
	// The client has sent no process id in HELLO, so it is not a regular worker process and sends
	// no BEAT. Give it a random id.
	if c.process == nil {
		b := make([]byte, 8)
		rand.Read(b)
		c.hello.WID = "client-" + hex.EncodeToString(b)
		c.process = c.s.acquireProcess(c)
	}
	fetchCtx, stop := c.watchDisconnect(ctx)
	got := c.process.fetch(fetchCtx, c.caller, queues)
	disconnected := stop()
	switch {
	case got.err != nil:
		return c.writeReply(c.replyForError(got.err))
	case got.assignment == nil:
		return c.writeReply(nullReply)
	}
	r, err := c.jobReply(ctx, got.assignment)
	if remaining, ok := errors.AsType[notDueError](err); ok {
		c.process.fail(c.caller, got.assignment, &taskraftv1.Failure{Snooze: true, RetryAfter: durationpb.New(min(time.Duration(remaining), maxTaskDelay))})
		return c.writeReply(nullReply)
	}
	if err == nil && !disconnected && c.writeReply(r) {
		return true
	}
	if err != nil {
		c.s.cfg.Logger.Warn("failed to deliver task to Faktory client", "task", got.GetTask(), "err", err)
	}
	// The task cannot be converted to a job, so fail the attempt. Releasing it would put it back at
	// the front of its queue, and the next FETCH would get it again.
	if message := clientErrorText(err); message != "" {
		c.process.fail(c.caller, got.assignment, &taskraftv1.Failure{Error: message})
		return c.writeReply(nullReply)
	}
	c.process.release(c.caller, []*assignment{got.assignment})
	return c.writeReply(nullReply)
}

// notDueError reports that a fetched job is not due yet. Its value is the remaining time. This
// happens to a job that is scheduled further ahead than a task can be (see maxTaskDelay).
type notDueError time.Duration

func (d notDueError) Error() string { return "the job is due in " + time.Duration(d).String() }

// uniqueQueueNames converts Faktory queue names to Taskraft's and removes duplicates. An empty list
// selects the default queue.
func uniqueQueueNames(queues []string) []string {
	var out []string
	for _, q := range queues {
		q = queueName(q)
		if !slices.Contains(out, q) {
			out = append(out, q)
		}
	}
	if out == nil {
		return []string{defaultQueue}
	}
	return out
}

// jobReply encodes an assigned task as the reply to FETCH: the job as it was pushed, updated with
// its enqueue time and its last failure. It also adds the attempt to the cache of recent attempts.
func (c *conn) jobReply(ctx context.Context, a *assignment) (reply, error) {
	t, err := c.s.readAssignedTask(ctx, c.caller.scope(rights.Work), a)
	if err != nil {
		return nil, err
	}
	fields, err := decodeJobFields(t)
	if err != nil {
		return nil, err
	}
	set := func(name string, v any) {
		if b, marshalErr := json.Marshal(v); marshalErr != nil {
			err = cmp.Or(err, marshalErr)
		} else {
			fields[name] = b
		}
	}
	// A task that was pushed as a job keeps its original jid and queue name, even if they had to be
	// mapped.
	if jid := jsonString(fields["jid"]); jid == "" || jidKey(jid) != taskJID(t) {
		set("jid", taskJID(t))
	} else if at, _ := parseTime("at", jsonString(fields["at"])); time.Until(at) > time.Minute && t.Failures == 0 && t.EligibleAt-t.SubmittedAt > int64(maxTaskDelay-time.Hour) {
		return nil, notDueError(time.Until(at))
	}
	if queue := jsonString(fields["queue"]); queue == "" || queueName(queue) != t.Queue {
		set("queue", faktoryQueueName(t.Queue))
	}
	for name, v := range map[string]any{"jobtype": t.Kind, "created_at": formatTime(t.SubmittedAt), "reserve_for": t.Timeout / int64(time.Second), "retry": t.MaxAttempts - 1} {
		if fields[name] == nil || string(fields[name]) == "null" {
			set(name, v)
		}
	}
	set("enqueued_at", formatTime(max(t.EligibleAt, t.SubmittedAt)))
	if t.Failures > 0 {
		set("failure", newJobFailure(t))
	}
	if err != nil {
		return nil, err
	}
	c.s.recent.add(reservation{c.process.key, taskJID(t)}, &attempt{task: t.ID, fence: a.GetFence(), worker: a.worker, boot: a.boot})
	return jsonReply(fields)
}

// readAssignedTask returns the task of an assignment. This master's state usually has the task
// already, even if it does not show the assignment yet.
func (s *Server) readAssignedTask(ctx context.Context, scope stateview.Scope, a *assignment) (t *fsm.Task, err error) {
	lookup := func(m stateview.View) { t, _ = m.Task(a.GetTask()) }
	if err := s.read(ctx, scope, lookup); err != nil {
		return nil, err
	}
	// Wait for this master to catch up if it lacks the task, or has not yet applied the task's
	// previous attempt.
	if t == nil || t.Attempts+1 < a.GetAttempt() {
		err = s.readMonotonic(ctx, scope, lookup)
	}
	if err == nil && t == nil {
		err = errors.New("task no longer exists")
	}
	return t, err
}

// decodeJobFields returns the fields of the job in a task's payload. If the payload is not a job,
// it becomes the arguments of a new job: a JSON list supplies all arguments, and any other JSON
// value or text is the only argument.
func decodeJobFields(t *fsm.Task) (map[string]json.RawMessage, error) {
	var fields map[string]json.RawMessage
	payload := bytes.TrimSpace(t.Payload)
	if json.Unmarshal(payload, &fields) == nil && isJSONList(fields["args"]) {
		return fields, nil
	}
	var args any
	switch {
	case len(payload) == 0:
		args = []json.RawMessage{}
	case isJSONList(payload) && json.Valid(payload):
		args = json.RawMessage(payload)
	case json.Valid(payload):
		args = []json.RawMessage{payload}
	case utf8.Valid(t.Payload):
		text, err := json.Marshal(string(t.Payload))
		if err != nil {
			return nil, err
		}
		args = []json.RawMessage{text}
	default:
		return nil, clientError("its payload is neither JSON nor text, so it cannot be the arguments of a job")
	}
	b, err := json.Marshal(args)
	return map[string]json.RawMessage{"args": b}, err
}

// jsonString decodes a JSON string. It returns "" for any other value.
func jsonString(b json.RawMessage) (text string) {
	_ = json.Unmarshal(b, &text)
	return text
}

// jobFailure is the "failure" field of a job, which describes its last failed attempt.
type jobFailure struct {
	Retries   uint32   `json:"retry_count"` // 0 after the first failure
	Remaining uint32   `json:"remaining"`
	At        string   `json:"failed_at"`
	Next      string   `json:"next_at"`
	Type      string   `json:"errtype"`
	Message   string   `json:"message"`
	Backtrace []string `json:"backtrace,omitempty"`
}

func newJobFailure(t *fsm.Task) *jobFailure {
	f := &jobFailure{Retries: t.Failures - 1, Remaining: t.MaxAttempts - min(t.Failures, t.MaxAttempts)}
	for _, e := range slices.Backward(t.Ended) {
		if e.Cause == fsm.CauseFailed || e.Cause == fsm.CauseTimedOut {
			f.At, f.Next = formatTime(e.At), formatTime(t.EligibleAt)
			f.Type, f.Message, _ = strings.Cut(e.Error, ": ")
			if e.Cause == fsm.CauseTimedOut {
				f.Type = "ReservationExpired"
				f.Message = "the job ran longer than its reserve_for"
			}
			break
		}
	}
	if len(t.Result) > 0 {
		f.Backtrace = strings.Split(string(t.Result), "\n")
	}
	return f
}

func formatTime(ns int64) string { return time.Unix(0, ns).UTC().Format(time.RFC3339Nano) }
