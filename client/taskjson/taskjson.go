// Package taskjson reads a client.Task from JSON, as people write it. It serves the CLI and the outbox,
// and is not part of the SDK's stable API.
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

// Decode turns a JSON object, as people write it, into a task. What it leaves open it takes
// from base. doubts are about values that can be read in two ways.
func Decode(data []byte, base client.Task) (t client.Task, warnings []string, err error) {
	spec, warnings, err := Parse(data)
	if err != nil {
		return base, nil, err
	}
	return Overlay(base, spec), warnings, nil
}

// Parse is the first half of Decode, and Overlay the second.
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

// checkRepresentable refuses what a client.Task cannot say, for which zero means not set: a master would
// refuse it, too. Not to expire is what expires_in means without a value.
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
		return fmt.Errorf("%sunique_until: got %d, want terminal or start", prefix, spec.GetUniqueUntil())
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
	}{{"on_success", spec.GetOnSuccess()}, {"on_dead", spec.GetOnDead()}} {
		for i, t := range callbacks.tasks {
			if err := checkRepresentable(fmt.Sprintf("%s%s[%d].", prefix, callbacks.key, i), t); err != nil {
				return err
			}
		}
	}
	return nil
}

// Overlay puts the fields of the spec on top of t.
func Overlay(t client.Task, spec *taskraftv1.TaskSpec) client.Task {
	overlayPlain(&t, spec)
	t.Queue = cmp.Or(spec.GetQueue(), t.Queue)
	t.Traceparent, t.Tracestate = spec.GetTraceparent(), spec.GetTracestate()
	if spec.GetUniqueKey() != "" {
		t.UniqueUntilStart = spec.GetUniqueUntil() == taskraftv1.UniqueUntil_UNIQUE_UNTIL_START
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
		t.BackoffBase, t.BackoffMax = b.GetBase().AsDuration(), b.GetMax().AsDuration()
	}
	if len(spec.GetAfter()) > 0 {
		t.After = spec.GetAfter()
	}
	t.AfterItems = spec.GetAfterItems()
	if p := spec.GetAfterPolicy(); p != 0 {
		t.AfterRun = p == taskraftv1.AfterPolicy_AFTER_RUN
	}
	t.OnSuccess, t.OnDead = toCallbacks(spec.GetOnSuccess()), toCallbacks(spec.GetOnDead())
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

// toCallbacks turns the tasks of a key like on_success into the SDK's.
func toCallbacks(specs []*taskraftv1.TaskSpec) (out []client.Task) {
	for _, spec := range specs {
		out = append(out, Overlay(client.Task{}, spec))
	}
	return out
}
