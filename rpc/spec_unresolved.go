package rpc

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/calls/tracing"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// toAPISpec converts a spec from its log form without filling in defaults. For a task that is
// submitted later, its queue supplies the unset options at that time.
func toAPISpec(t *fsmpb.TaskSpec) *taskraftv1.TaskSpec {
	out := &taskraftv1.TaskSpec{
		Queue: t.GetQueue(), Payload: t.GetPayload(), Priority: t.Priority, Backoff: toAPIBackoff(t.BackoffBase, t.BackoffMax),
		Require: logLabelsToMap(t.GetRequire()), Labels: logLabelsToMap(t.GetLabels()), Needs: logAmountsToMap(t.GetNeeds()),
		PayloadBlob: t.GetPayloadBlob(), Attachments: t.GetAttachments(),
	}
	givenOptions(t, out)
	if t.GetDelay() != 0 {
		out.Start = &taskraftv1.TaskSpec_Delay{Delay: duration(t.GetDelay())}
	}
	if t.GetRunAt() != 0 {
		out.Start = &taskraftv1.TaskSpec_RunAt{RunAt: toTimestamp(t.GetRunAt())}
	}
	if t.GetUniqueUntilStart() {
		out.UniqueUntil = taskraftv1.UniqueUntil_UNIQUE_UNTIL_START
	}
	if t.GetUniqueUntilResolved() {
		out.UniqueUntil = taskraftv1.UniqueUntil_UNIQUE_UNTIL_RESOLVED
	}
	if b := t.GetBroadcast(); b != nil {
		out.Broadcast = &taskraftv1.BroadcastSpec{Selector: logLabelsToMap(b.GetSelector()), Require: b.GetRequire(), LateJoiners: b.GetLate()}
		if b.GetPatience() != 0 {
			out.Broadcast.Deadline = duration(b.GetPatience())
		}
	}
	if len(t.GetTraceparent()) > 0 {
		out.Traceparent, out.Tracestate = tracing.Format(tracing.Unpack(t.GetTraceparent(), t.GetTracestate()))
	}
	return out
}

// logLabelsToMap converts labels from their log form. It returns nil if there are none.
func logLabelsToMap(in []*fsmpb.Label) map[string]string {
	if len(in) == 0 {
		return nil
	}
	out := make(map[string]string, len(in))
	for _, label := range in {
		out[label.GetKey()] = label.GetValue()
	}
	return out
}
