package taskview

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// SpecFields returns alternating labels and values for all options of a task. An option that is not
// set has an empty value.
func SpecFields(spec *taskraftv1.TaskSpec) []string {
	if spec == nil {
		return nil
	}
	start := phrase.Timestamp(spec.GetRunAt())
	if spec.GetDelay() != nil {
		start = FormatDuration(spec.GetDelay()) + " after its submit"
	}
	priority := ""
	attempts := ""
	backoff := ""
	if spec.Priority != nil {
		priority = strconv.Itoa(int(spec.GetPriority()))
	}
	if spec.MaxAttempts != nil {
		attempts = strconv.Itoa(int(spec.GetMaxAttempts()))
	}
	if b := spec.GetBackoff(); b != nil {
		backoff = fmt.Sprintf("%s, at most %s", b.GetBase().AsDuration(), b.GetMax().AsDuration())
	}
	output := ""
	if spec.GetCompleteOutput() {
		output = "complete"
	}
	fields := []string{
		"queue", spec.GetQueue(),
		"kind", show.Clean(spec.GetKind()),
		"program", show.Clean(spec.GetCmd()),
		"priority", priority,
		"starts", start,
		"timeout", FormatDuration(spec.GetTimeout()),
		"max attempts", attempts,
		"backoff", backoff,
		"expires in", FormatDuration(spec.GetExpiresIn()),
		"time limit", FormatDuration(spec.GetDeadline()),
		"kept for", FormatDuration(spec.GetRetain()),
		"output", output,
		"request id", show.Clean(spec.GetRequestId()),
		"labels", show.Clean(LabelsText(spec.GetLabels())),
		"requires", show.Clean(LabelsText(spec.GetRequire())),
		"needs", show.Clean(strings.Join(quantity.FormatAmounts(spec.GetNeeds()), ",")),
		"unique key", describeUniqueKey(spec),
		"concurrency key", show.Clean(spec.GetConcurrencyKey()),
		"after", describeParents(spec),
		"for every worker", describeBroadcastSpec(spec.GetBroadcast()),
		"trace", show.Clean(traceID(spec.GetTraceparent())),
		"trace state", show.Clean(spec.GetTracestate()),
	}
	for _, end := range []struct {
		when  string
		specs []*taskraftv1.TaskSpec
	}{{"succeeded", spec.GetOnSuccess()}, {"dead", spec.GetOnDead()}, {"finished", spec.GetFollowUp()}} {
		for _, s := range end.specs {
			fields = append(fields, "then", "when "+end.when+": "+describeFollowUp(s))
		}
	}
	return append(fields,
		"content type", show.Clean(spec.GetContentType()),
		"payload", DescribeBytes(spec.GetPayload(), spec.GetContentType())+DescribeBlobs(spec.GetPayloadBlob()),
		"attachments", DescribeBlobs(spec.GetAttachments()...),
	)
}

// FormatDuration formats d, or returns "" if d is nil.
func FormatDuration(d *durationpb.Duration) string {
	if d == nil {
		return ""
	}
	return d.AsDuration().String()
}

func describeUniqueKey(spec *taskraftv1.TaskSpec) string {
	key := show.Clean(spec.GetUniqueKey())
	if key != "" && spec.GetUniqueUntil() == taskraftv1.UniqueUntil_UNIQUE_UNTIL_START {
		key += " (until it starts)"
	}
	if key != "" && spec.GetUniqueUntil() == taskraftv1.UniqueUntil_UNIQUE_UNTIL_RESOLVED {
		key += " (kept while it is DEAD)"
	}
	if key != "" && spec.GetOnExisting() == taskraftv1.OnExisting_ON_EXISTING_REPLACE {
		key += ", replaces a waiting task"
	}
	if spec.GetAtLatest() != nil {
		key += ", starts at the latest " + FormatDuration(spec.GetAtLatest()) + " after the first submit"
	}
	return key
}

// describeBroadcastSpec describes which workers a broadcast is for, and how many of them must
// acknowledge it.
func describeBroadcastSpec(b *taskraftv1.BroadcastSpec) string {
	if b == nil {
		return ""
	}
	out := "all"
	if len(b.GetSelector()) > 0 {
		out = "with " + show.Clean(LabelsText(b.GetSelector()))
	}
	if b.GetRequire() > 0 {
		out += fmt.Sprintf(", %d must acknowledge", b.GetRequire())
	}
	if b.GetDeadline() != nil {
		out += ", within " + FormatDuration(b.GetDeadline())
	}
	if b.GetLateJoiners() {
		out += ", including workers that join later"
	}
	return out
}

// removeField removes a label and its value from a list of alternating labels and values.
func removeField(fields []string, label string) []string {
	if i := slices.Index(fields, label); i >= 0 {
		return slices.Delete(fields, i, i+2)
	}
	return fields
}

// describeFollowUp describes a follow-up task in one line.
func describeFollowUp(spec *taskraftv1.TaskSpec) string {
	out := []string{strings.TrimRight(spec.GetQueue()+" "+show.Clean(spec.GetKind()), " ")}
	fields := removeField(removeField(SpecFields(spec), "queue"), "kind")
	for i := 0; i+1 < len(fields); i += 2 {
		if fields[i+1] != "" {
			out = append(out, fields[i]+" "+fields[i+1])
		}
	}
	return strings.Join(out, ", ")
}
