package faktory

import (
	"cmp"
	"context"
	"encoding/json"
	"net/url"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// jobReport is the argument of ACK or FAIL. An ACK has only the JID.
type jobReport struct {
	JID       string          `json:"jid"`
	Type      string          `json:"errtype"`
	Message   string          `json:"message"`
	Backtrace json.RawMessage `json:"backtrace"`
}

// Limits on the stored details of a failure. All but maxBacktraceBytes are Faktory's own.
const (
	maxErrorTypeBytes = 100
	maxBacktraceLines = 50
	maxBacktraceBytes = 16 << 10
)

// ack handles ACK, which completes a job.
func (c *conn) ack(ctx context.Context, arg string) (reply, error) {
	return c.report(ctx, arg, fsm.Succeeded, func(a *attempt, _ *jobReport) (string, proto.Message) {
		return "complete", &taskraftv1.CompleteTaskRequest{BootId: a.boot, Completion: &taskraftv1.Completion{Task: a.task, Fence: a.fence}}
	})
}

// fail handles FAIL, which fails a job's attempt. Whether the job is retried depends on the
// settings that it got when it was pushed.
func (c *conn) fail(ctx context.Context, arg string) (reply, error) {
	return c.report(ctx, arg, fsm.Dead, func(a *attempt, r *jobReport) (string, proto.Message) {
		f := &taskraftv1.Failure{Task: a.task, Fence: a.fence, Error: clipOrUnknown(r.Type, maxErrorTypeBytes) + ": " + clipOrUnknown(r.Message, fsm.MaxError)}
		if trace := formatBacktrace(r.Backtrace); trace != "" {
			f.Result, f.ContentType = []byte(trace), "text/plain"
		}
		return "fail", &taskraftv1.FailTaskRequest{BootId: a.boot, Failure: f}
	})
}

func clipOrUnknown(text string, maxBytes int) string {
	return cmp.Or(fsm.Clip(strings.TrimSpace(text), maxBytes), "unknown")
}

// report finds the running attempt of the job in arg, and finishes it with the call that newRequest
// builds. If the job is already in finalState, the report is a duplicate and succeeds.
func (c *conn) report(ctx context.Context, arg string, finalState fsm.State, newRequest func(*attempt, *jobReport) (verb string, in proto.Message)) (reply, error) {
	r := new(jobReport)
	if err := json.Unmarshal([]byte(arg), r); err != nil || r.JID == "" {
		return nil, clientError(`want {"jid": …}, the id of a job`)
	}
	if err := c.authorize(rights.Work, auth.AnyQueue); err != nil {
		return nil, err
	}
	r.JID = jidKey(r.JID)
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	a, t, err := c.findAttempt(ctx, r.JID)
	switch {
	case err != nil:
		return nil, err
	case a != nil:
	case t == nil && finalState == fsm.Succeeded: // as in Faktory, this is no error: the job may have been flushed
		return okReply, nil
	case t == nil:
		return nil, clientError("no job has the jid " + r.JID)
	case t.State == finalState:
		return okReply, nil
	default:
		return nil, clientError("job " + r.JID + " is " + t.State.String() + ": nobody works on it, its time has passed or it was taken from its worker")
	}
	verb, in := newRequest(a, r)
	// This type also decodes the response to a "fail" call, which has the same fields.
	out := new(taskraftv1.CompleteTaskResponse)
	if err := c.s.call(ctx, c.caller, newAPIRequest("POST", "/v1/workers/"+url.PathEscape(a.worker)+":"+verb, in, out)); err != nil {
		return nil, err
	}
	switch o := out.GetOutcome(); o {
	case taskraftv1.Outcome_ACCEPTED, taskraftv1.Outcome_DUPLICATE:
		return okReply, nil
	default:
		return nil, clientError("the report on job " + r.JID + " does not count: " + o.String())
	}
}

// formatBacktrace joins the first lines of a backtrace, and truncates the result.
func formatBacktrace(list json.RawMessage) string {
	lines, _, _ := decodeListPrefix[string](list, maxBacktraceLines) // an invalid backtrace does not invalidate the FAIL
	return fsm.Clip(strings.Join(lines, "\n"), maxBacktraceBytes)
}
