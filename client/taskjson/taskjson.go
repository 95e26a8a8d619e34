// Package taskjson decodes a client.Task from hand-written JSON. The CLI and the outbox use it.
package taskjson

import (
	cmp "cmp"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/input/taskinput"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Decode converts a hand-written JSON object to a task. Options that the object does not set are
// taken from base, as described for [Overlay]. The warnings describe values that are accepted but
// may not mean what the author intended, such as a payload that is read as base64.
func Decode(data []byte, base client.Task) (t client.Task, warnings []string, err error) {
	spec, warnings, err := Parse(data)
	if err != nil {
		return base, nil, err
	}
	return Overlay(base, spec), warnings, nil
}

// Parse decodes and validates a JSON object like [Decode], but returns the API message. Pass the
// message to [Overlay] to get a client.Task.
func Parse(data []byte) (spec *taskraftv1.TaskSpec, warnings []string, err error) {
	if spec, warnings, err = taskinput.ParseTask(data); err != nil {
		return nil, nil, err
	}
	if err := checkRepresentable("", spec); err != nil {
		return nil, nil, err
	}
	if runAt := spec.GetRunAt(); runAt != nil && time.Since(runAt.AsTime()) > time.Minute {
		warnings = append(warnings, "run_at: "+runAt.AsTime().Format(time.RFC3339)+" is in the past: the task can start immediately")
	}
	return spec, warnings, nil
}

// checkRepresentable rejects values that would be lost in a client.Task, where zero means unset. A
// master would reject them too. A zero expires_in is allowed, because it means the same as leaving
// it unset: the task does not expire. prefix is prepended to the field names in errors.
func checkRepresentable(prefix string, spec *taskraftv1.TaskSpec) error {
	if problem := plainZero(spec); problem != "" {
		return errors.New(prefix + problem)
	}
	b := spec.GetBackoff()
	for _, x := range []struct {
		key  string
		d    *durationpb.Duration
		want string
	}{
		{"backoff.base", b.GetBase(), "1ms"},
		{"backoff.max", b.GetMax(), "1ms"},
		{"broadcast.deadline", spec.GetBroadcast().GetDeadline(), "1ms"},
	} {
		if x.d != nil && x.d.AsDuration() == 0 {
			return fmt.Errorf("%s%s: got 0s, want at least %s", prefix, x.key, x.want)
		}
	}
	switch {
	case spec.GetUniqueUntil() != 0 && spec.GetUniqueKey() == "":
		return fmt.Errorf("%sunique_until: given without unique_key", prefix)
	case taskraftv1.UniqueUntil_name[int32(spec.GetUniqueUntil())] == "":
		return fmt.Errorf("%sunique_until: got %d, want terminal, start or resolved", prefix, spec.GetUniqueUntil())
	case taskraftv1.OnExisting_name[int32(spec.GetOnExisting())] == "":
		return fmt.Errorf("%son_existing: got %d, want keep or replace", prefix, spec.GetOnExisting())
	case spec.GetAtLatest() != nil && spec.GetAtLatest().AsDuration() == 0:
		return fmt.Errorf("%sat_latest: got 0s, want at least 1ms", prefix)
	case taskraftv1.AfterPolicy_name[int32(spec.GetAfterPolicy())] == "":
		return fmt.Errorf("%safter_policy: got %d, want cancel or run", prefix, spec.GetAfterPolicy())
	}
	for _, callbacks := range []struct {
		key   string
		tasks []*taskraftv1.TaskSpec
	}{{"on_success", spec.GetOnSuccess()}, {"on_dead", spec.GetOnDead()}, {"follow_up", spec.GetFollowUp()}} {
		for i, t := range callbacks.tasks {
			if err := checkRepresentable(fmt.Sprintf("%s%s[%d].", prefix, callbacks.key, i), t); err != nil {
				return err
			}
		}
	}
	return nil
}

// Overlay returns t with the options that are set in spec. Options that spec does not set keep
// their values from t, with these exceptions:
//   - Traceparent, Tracestate, Attachments, AfterItems and the callbacks always come from spec.
//   - If spec has a unique key, the fields UniqueUntil… come from spec too.
//   - If spec sets one option of a pair, it replaces both. The pairs are Payload and PayloadBlob,
//     Delay and RunAt, and BackoffBase and BackoffMax.
//
// For most options, a zero value in spec counts as not set. For example, "complete_output": false
// does not turn off CompleteOutput in t.
func Overlay(t client.Task, spec *taskraftv1.TaskSpec) client.Task {
	overlayPlain(&t, spec)
	t.Queue = cmp.Or(spec.GetQueue(), t.Queue)
	t.Traceparent = spec.GetTraceparent()
	t.Tracestate = spec.GetTracestate()
	t.SubmittedBy = cmp.Or(spec.GetSubmittedBy(), t.SubmittedBy)
	if spec.GetUniqueKey() != "" {
		t.UniqueUntilStart = spec.GetUniqueUntil() == taskraftv1.UniqueUntil_UNIQUE_UNTIL_START
		t.UniqueUntilResolved = spec.GetUniqueUntil() == taskraftv1.UniqueUntil_UNIQUE_UNTIL_RESOLVED
		t.UniqueUntilTerminal = spec.GetUniqueUntil() == taskraftv1.UniqueUntil_UNIQUE_UNTIL_TERMINAL
	}
	if on := spec.GetOnExisting(); on != 0 {
		t.OnExisting = client.OnExisting(on - taskraftv1.OnExisting_ON_EXISTING_KEEP)
	}
	t.AtLatest = cmp.Or(spec.GetAtLatest().AsDuration(), t.AtLatest)
	if len(spec.GetRequire()) > 0 {
		t.Require = spec.GetRequire()
	}
	if len(spec.GetNeeds()) > 0 {
		t.Needs = spec.GetNeeds()
	}
	if len(spec.GetLabels()) > 0 {
		t.Labels = spec.GetLabels()
	}
	if len(spec.GetPayload()) > 0 || spec.GetPayloadBlob() != "" {
		t.Payload, t.PayloadBlob = spec.GetPayload(), spec.GetPayloadBlob()
	}
	t.Attachments = spec.GetAttachments()
	if spec.Priority != nil {
		t.Priority = spec.Priority
	}
	if b := spec.GetBackoff(); b != nil {
		t.BackoffBase = b.GetBase().AsDuration()
		t.BackoffMax = b.GetMax().AsDuration()
	}
	if len(spec.GetAfter()) > 0 {
		t.After = spec.GetAfter()
	}
	t.AfterItems = spec.GetAfterItems()
	if p := spec.GetAfterPolicy(); p != 0 {
		t.AfterRun = p == taskraftv1.AfterPolicy_AFTER_RUN
	}
	t.OnSuccess, t.OnDead = toCallbacks(spec.GetOnSuccess()), toCallbacks(spec.GetOnDead())
	t.FollowUp = toCallbacks(spec.GetFollowUp())
	if b := spec.GetBroadcast(); b != nil {
		t.Broadcast = &client.Broadcast{
			Selector: b.GetSelector(), Require: int(b.GetRequire()), Deadline: b.GetDeadline().AsDuration(), LateJoiners: b.GetLateJoiners(),
		}
	}
	switch start := spec.GetStart().(type) {
	case *taskraftv1.TaskSpec_Delay:
		t.Delay, t.RunAt = start.Delay.AsDuration(), time.Time{}
	case *taskraftv1.TaskSpec_RunAt:
		t.Delay, t.RunAt = 0, start.RunAt.AsTime()
	}
	return t
}

// toCallbacks converts the specs of callbacks to client tasks.
func toCallbacks(specs []*taskraftv1.TaskSpec) (out []client.Task) {
	for _, spec := range specs {
		out = append(out, Overlay(client.Task{}, spec))
	}
	return out
}
