package rpc

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/codec/grpccodec"
	"github.com/taskraft/taskraft/internal/codec/slab"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxBatchBytes = 1 << 20

	maxFollowUpBytes = 128 << 10
)

// parseSpec validates one TaskSpec and converts it to its log form. prefix is the spec's path in
// the request, such as "" or "tasks[17].", and is prepended to the field names of violations.
func (s *Server) parseSpec(v *violations, prefix string, in *taskraftv1.TaskSpec) *fsmpb.TaskSpec {
	before := len(v.listed)
	out := s.parseSpecInto(new(fsmpb.TaskSpec), v, in)
	for _, f := range v.listed[before:] {
		f.Field = prefix + f.Field
	}
	return out
}

// parseSpecInto is parseSpec with a destination, out, which must be empty. It names fields without
// a prefix, because building a prefixed name for every field would cost more than the checks.
func (s *Server) parseSpecInto(out *fsmpb.TaskSpec, v *violations, in *taskraftv1.TaskSpec) *fsmpb.TaskSpec {
	if in == nil {
		v.add("task", "missing")
		return nil
	}
	out.Queue, out.Payload = in.GetQueue(), in.GetPayload()
	if out.Queue == "" {
		out.Queue = fsm.DefaultQueue
	}
	v.checkQueueName("queue", out.Queue)
	s.plainOptions(v, in, out)
	if in.GetCmd() != "" {
		v.parseCommandLine("cmd", in, out)
	}
	out.PayloadBlob = in.GetPayloadBlob()
	out.Attachments = in.GetAttachments()
	if in.GetBroadcast() == nil || s.checkNoBlobs(v, "", "a broadcast", in) {
		s.checkValue(v, "payload", out.Payload, out.PayloadBlob, s.cfg.MaxPayload)
		s.checkBlobRefs(v, "attachments", out.Attachments...)
	}
	v.parseUniqueUntil(in, out)
	out.Require = v.parseLabels("require", in.GetRequire())
	out.Labels = v.parseLabels("labels", in.GetLabels())
	out.Needs = v.parseResources("needs", in.GetNeeds())
	out.Priority = v.checkPriority("priority", in.Priority)
	switch start := in.GetStart().(type) {
	case *taskraftv1.TaskSpec_Delay:
		out.Delay = v.parseDelay("delay", start.Delay)
	case *taskraftv1.TaskSpec_RunAt:
		out.RunAt = v.parseRunAt("run_at", start.RunAt)
	}
	out.BackoffBase, out.BackoffMax = v.parseBackoff("backoff", in.GetBackoff())
	v.parseDependencies(in, out)
	out.OnSuccess = s.parseFollowUps(v, "on_success", in.GetOnSuccess())
	out.OnDead = s.parseFollowUps(v, "on_dead", in.GetOnDead())
	out.FollowUp = s.parseFollowUps(v, "follow_up", in.GetFollowUp())
	out.Broadcast = v.parseBroadcast("broadcast", in.GetBroadcast())
	if out.Broadcast != nil && (len(out.Require)+len(out.Needs) > 0 || out.ConcurrencyKey != "") {
		v.add("broadcast", "cannot be combined with require, needs or concurrency_key: its selector chooses the workers, and each runs it once")
	}
	v.parseOnExisting(in, out)
	if out.Broadcast != nil && in.GetDeadline() != nil {
		v.add("deadline", "cannot be combined with broadcast, which has a deadline of its own")
	}
	if out.ExpiresIn|out.Deadline != 0 {
		v.checkStartBeforeLimits(out)
	}
	if out.RequestId != "" {
		out.ContentDigest = specDigest(appendContent, out)
	}
	// It comes after the digest, because the same submit may be repeated from elsewhere.
	if in.GetSubmittedBy() != 0 && out.UniqueKey != "" && !s.isBelowLevel(v, feature.Successors) {
		out.SubmittedBy = in.GetSubmittedBy()
	}
	return out
}

// finalizeSpecs adds the parts of task specs that depend on the cluster. For a command task, it
// records the program to run, so that the task goes only to a worker that can run it. It also
// converts start times to the cluster's clock.
//
// Call it after computing the digests of the specs' contents, because a retried call must produce
// the same digests.
func (s *Server) finalizeSpecs(specs ...*fsmpb.TaskSpec) {
	setCommandPrograms(specs)
	s.node.ConvertStartTimes(specs)
}

// checkStartBeforeLimits rejects a task that would expire, or reach its deadline, before it is due.
func (v *violations) checkStartBeforeLimits(spec *fsmpb.TaskSpec) {
	wait, start := time.Duration(spec.Delay), "the delay of %v"
	if spec.RunAt != 0 {
		// The limits of a follow-up count from a later submit, whose time is unknown.
		if v.inFollowUp {
			return
		}
		wait, start = time.Until(time.Unix(0, spec.RunAt)), "the %v until run_at"
	}
	for _, limit := range [...]struct {
		field string
		value int64
	}{{"expires_in", spec.ExpiresIn}, {"deadline", spec.Deadline}} {
		if d := time.Duration(limit.value); d != 0 && d <= wait {
			v.add(limit.field, "got %v, want more than "+start+": it counts from the submit, so the task would never run", d, wait.Round(time.Millisecond))
		}
	}
}

// parseDependencies validates a task's dependencies and their policy, and copies them to out.
func (v *violations) parseDependencies(in *taskraftv1.TaskSpec, out *fsmpb.TaskSpec) {
	out.After, out.AfterItems = in.GetAfter(), in.GetAfterItems()
	if n := len(out.After) + len(out.AfterItems); n > fsm.MaxParents {
		v.add("after", "got %d parents, want at most %d", n, fsm.MaxParents)
	}
	if slices.Contains(out.After, 0) {
		v.add("after", "got 0, want task ids of 1 or more")
	}
	switch p := in.GetAfterPolicy(); p {
	case taskraftv1.AfterPolicy_AFTER_POLICY_UNSPECIFIED, taskraftv1.AfterPolicy_AFTER_CANCEL:
	case taskraftv1.AfterPolicy_AFTER_RUN:
		out.AfterRun = true
	default:
		v.add("after_policy", "unknown value %d, want AFTER_CANCEL or AFTER_RUN", p)
	}
}

// parseFollowUps validates and converts tasks that are submitted when another task or a batch
// finishes. Their submit cannot be rejected at that point, so anything that could cause a rejection
// is rejected here.
func (s *Server) parseFollowUps(v *violations, field string, in []*taskraftv1.TaskSpec) []*fsmpb.TaskSpec {
	for i, spec := range in {
		at := field + "[" + strconv.Itoa(i) + "]."
		if name := firstCallbackOption(spec); name != "" {
			v.add(at+name, "a follow-up cannot have follow-ups of its own")
			return nil
		}
		if !s.checkNoBlobs(v, at, "a follow-up", spec) {
			return nil
		}
	}
	wasInFollowUp := v.inFollowUp
	v.inFollowUp = true
	defer func() { v.inFollowUp = wasInFollowUp }()
	return s.parseSpawned(v, field, in)
}

// firstCallbackOption returns the name of the first option in which a spec has callbacks, or "".
func firstCallbackOption(spec *taskraftv1.TaskSpec) string {
	switch {
	case len(spec.GetOnSuccess()) > 0:
		return "on_success"
	case len(spec.GetOnDead()) > 0:
		return "on_dead"
	case len(spec.GetFollowUp()) > 0:
		return "follow_up"
	}
	return ""
}

// parseSpawned validates and converts tasks that another task submits: follow-ups (submitted when a
// task or batch finishes) and the child tasks of workflows. Such a task cannot have a request id, a
// unique key or dependencies.
func (s *Server) parseSpawned(v *violations, field string, in []*taskraftv1.TaskSpec) []*fsmpb.TaskSpec {
	if len(in) == 0 {
		return nil
	}
	if len(in) > fsm.MaxFollowUps {
		v.add(field, "got %d tasks, want at most %d", len(in), fsm.MaxFollowUps)
		return nil
	}
	size := 0
	out := make([]*fsmpb.TaskSpec, len(in))
	for i, spec := range in {
		at := fmt.Sprintf("%s[%d].", field, i)
		switch {
		case spec.GetRequestId() != "":
			v.add(at+"request_id", "not allowed in a follow-up, which is submitted exactly once")
		case spec.GetUniqueKey() != "":
			v.add(at+"unique_key", "not allowed in a follow-up, whose submit cannot be rejected")
		case len(spec.GetAfter())+len(spec.GetAfterItems()) > 0:
			v.add(at+"after", "a follow-up cannot have dependencies")
		default:
			size += proto.Size(spec)
			out[i] = s.parseSpec(v, at, spec)
		}
	}
	if size > maxFollowUpBytes {
		v.add(field, "got %d bytes, want at most %d", size, maxFollowUpBytes)
	}
	return out
}

// parseSubmitTasks validates a SubmitTasks request as a whole, and then validates and converts each
// task. The converted specs are allocated from storage.
func (s *Server) parseSubmitTasks(v *violations, storage *slab.Slab[fsmpb.TaskSpec], req *taskraftv1.SubmitTasksRequest) []*fsmpb.TaskSpec {
	in := req.GetTasks()
	if n := len(in); n == 0 || n > fsm.MaxBatch {
		v.add("tasks", "got %d tasks, want 1 to %d in one call", n, fsm.MaxBatch)
		return nil
	}
	if !grpccodec.Fits(req, maxBatchBytes) {
		v.add("tasks", "got %d bytes, want at most %d in one call", proto.Size(req), maxBatchBytes)
		return nil
	}
	out := s.parseSpecs(v, storage.Take(len(in)), 0, in)
	for i, spec := range in {
		for _, item := range spec.GetAfterItems() {
			if int(item) >= len(in) {
				v.add(fmt.Sprintf("tasks[%d].after_items", i), "got %d, want a position in this call, below %d", item, len(in))
			}
		}
	}
	return out
}

// parseSpecs validates the tasks of a call or a batch, and converts them into the elements of
// storage, which must be empty. firstIndex is the index of in[0] within the call or batch.
func (s *Server) parseSpecs(v *violations, storage []fsmpb.TaskSpec, firstIndex int, in []*taskraftv1.TaskSpec) []*fsmpb.TaskSpec {
	out := make([]*fsmpb.TaskSpec, len(in))
	for i, spec := range in {
		before := len(v.listed)
		out[i] = s.parseSpecInto(&storage[i], v, spec)
		for _, f := range v.listed[before:] {
			f.Field = fmt.Sprintf("tasks[%d].%s", firstIndex+i, f.Field)
		}
	}
	return out
}

// text adds a violation if s is longer than maxBytes, or contains a control character.
func (v *violations) text(field, s string, maxBytes int) {
	if len(s) > maxBytes {
		v.add(field, "got %d bytes, want at most %d", len(s), maxBytes)
		return
	}
	if s != "" && strings.ContainsFunc(s, isControl) {
		v.add(field, "got %s, want no control characters", quoted(s))
	}
}

func isControl(r rune) bool { return r < ' ' || r == 0x7f }

// parseUniqueUntil validates and converts the option that sets how long a task holds its unique
// key.
func (v *violations) parseUniqueUntil(in *taskraftv1.TaskSpec, out *fsmpb.TaskSpec) {
	switch until := in.GetUniqueUntil(); {
	case until < 0 || until > taskraftv1.UniqueUntil_UNIQUE_UNTIL_RESOLVED:
		v.add("unique_until", "unknown value %d, want UNIQUE_UNTIL_TERMINAL, UNIQUE_UNTIL_START or UNIQUE_UNTIL_RESOLVED", until)
	case until != 0 && out.UniqueKey == "":
		v.add("unique_until", "given without a unique_key")
	case until == taskraftv1.UniqueUntil_UNIQUE_UNTIL_RESOLVED && in.GetBroadcast() != nil:
		v.add("unique_until", "a broadcast cannot keep its key until it is resolved")
	default:
		out.UniqueUntilStart = until == taskraftv1.UniqueUntil_UNIQUE_UNTIL_START
		out.UniqueUntilResolved = until == taskraftv1.UniqueUntil_UNIQUE_UNTIL_RESOLVED
	}
}

// parseLabels validates labels and returns them sorted by key, so that equal maps have equal
// digests.
func (v *violations) parseLabels(field string, labels map[string]string) []*fsmpb.Label {
	if len(labels) == 0 {
		return nil
	}
	if len(labels) > maxLabels {
		v.add(field, "got %d, want at most %d", len(labels), maxLabels)
	}
	all := make([]fsmpb.Label, len(labels))
	out := make([]*fsmpb.Label, 0, len(labels))
	for key, value := range labels {
		switch {
		case key == "" || len(key) > maxLabelKeyBytes || strings.Contains(key, "\x00"):
			v.add(field, "key %s: want 1 to %d bytes without NUL", quoted(key), maxLabelKeyBytes)
		case len(value) > maxLabelValueBytes || strings.Contains(value, "\x00"):
			v.add(field+"["+key+"]", "want at most %d bytes without NUL", maxLabelValueBytes)
		}
		label := &all[len(out)]
		label.Key, label.Value = key, value
		out = append(out, label)
	}
	slices.SortFunc(out, func(a, b *fsmpb.Label) int { return strings.Compare(a.Key, b.Key) })
	return out
}

func (v *violations) checkPriority(field string, p *int32) *int32 {
	if p != nil && (*p < tasklimit.MinPriority || *p > tasklimit.MaxPriority) {
		v.add(field, "got %d, want %d to %d", *p, tasklimit.MinPriority, tasklimit.MaxPriority)
	}
	return p
}

// positive checks that the optional number n is between lo and hi, and returns it as an unsigned
// number. lo must be above zero. It returns nil if n is unset or invalid.
func (v *violations) positive(field string, n *int32, lo, hi int32) *uint32 {
	if n == nil {
		return nil
	}
	if *n < lo || *n > hi {
		v.add(field, "got %d, want %d to %d", *n, lo, hi)
		return nil
	}
	return new(uint32(*n))
}

// parseRunAt validates a start time and returns it in Unix nanoseconds. A time in the past means
// now.
func (v *violations) parseRunAt(field string, at *timestamppb.Timestamp) int64 {
	if err := at.CheckValid(); err != nil {
		v.add(field, "not a valid timestamp")
		return 0
	}
	if t := at.AsTime(); time.Until(t) > tasklimit.MaxDelay {
		v.add(field, "got %s, want at most 100 years ahead", t.Format(time.RFC3339))
		return 0
	}
	// A time before 1970 can overflow UnixNano, so it becomes the earliest valid time.
	if at.GetSeconds() <= 0 {
		return 1
	}
	return at.AsTime().UnixNano()
}

func (v *violations) parseBackoff(field string, b *taskraftv1.Backoff) (base, limit *int64) {
	if b == nil {
		return nil, nil
	}
	if b.GetBase() != nil {
		base = new(v.duration(field+".base", b.GetBase(), tasklimit.MinBackoff, tasklimit.MaxBackoff))
	}
	if b.GetMax() != nil {
		limit = new(v.duration(field+".max", b.GetMax(), tasklimit.MinBackoff, tasklimit.MaxBackoff))
	}
	if base != nil && limit != nil && *base > *limit {
		v.add(field+".max", "got %v, want at least the base %v", time.Duration(*limit), time.Duration(*base))
	}
	return base, limit
}

// specDigest hashes the encoding of a spec, for example to bind a request id to its content. Specs
// that were sent with equal content have equal digests.
func specDigest(encode func([]byte, *fsmpb.TaskSpec) ([]byte, error), spec *fsmpb.TaskSpec) uint64 {
	buffer := digestBuffers.Get().(*[]byte)
	defer digestBuffers.Put(buffer)
	b, err := encode((*buffer)[:0], spec)
	if err != nil {
		panic(err) // unreachable: the decoder has checked that all strings are UTF-8
	}
	*buffer = b
	return digestParts(b)
}

// appendContent encodes the parts of a spec that must match when a request id is reused. It omits
// complete_output. A client that waits for a task's output sets that option, and must be able to
// repeat an earlier submit that did not set it.
func appendContent(b []byte, spec *fsmpb.TaskSpec) ([]byte, error) {
	complete := spec.CompleteOutput
	spec.CompleteOutput = false
	b, err := fsm.AppendSpec(b, spec)
	spec.CompleteOutput = complete
	return b, err
}

// digestParts returns the first 8 bytes of the SHA-256 of the parts, each preceded by its length.
func digestParts(parts ...[]byte) uint64 {
	h := sha256.New()
	var n [8]byte
	for _, p := range parts {
		binary.BigEndian.PutUint64(n[:], uint64(len(p)))
		h.Write(n[:])
		h.Write(p)
	}
	var sum [sha256.Size]byte
	return binary.BigEndian.Uint64(h.Sum(sum[:0]))
}
