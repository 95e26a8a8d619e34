package model

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From feature level 5 on, a large value is stored as a blob, and tasks hold a reference to it
// (OpenBlob in log.proto).

// Blob is a large value, or an upload in progress.
type Blob struct {
	Upload   uint64
	Ref      string // empty during the upload
	Size     int
	Data     []byte
	Deadline int64

	// queue is the queue for which the blob was uploaded. It is set from feature level 6 on.
	queue    string
	tokens   []uint64 // the tokens that have uploaded the blob
	attempts []Grant  // the attempts that have uploaded the blob
}

// Blobs returns the blobs and uploads, oldest first. The caller must not change them.
func (m *Machine) Blobs() []*Blob { return m.blobs }

// blob returns the blob of a reference, or nil.
func (m *Machine) blob(ref string) *Blob {
	if i := slices.IndexFunc(m.blobs, func(b *Blob) bool { return b.Ref == ref }); i >= 0 && ref != "" {
		return m.blobs[i]
	}
	return nil
}

// collectRefs returns the non-empty strings among values, followed by more.
func collectRefs(more []string, values ...string) (all []string) {
	for _, ref := range values {
		if ref != "" {
			all = append(all, ref)
		}
	}
	return append(all, more...)
}

func specBlobs(specs ...*fsmpb.TaskSpec) (all []string) {
	for _, s := range specs {
		all = append(all, collectRefs(s.GetAttachments(), s.GetPayloadBlob())...)
	}
	return all
}

// newCallBlobs returns the blob references of the requested child tasks that t has not started yet.
func (t *Task) newCallBlobs(waits ...*fsmpb.Park) (all []string) {
	var seen []stepKey
	for _, p := range waits {
		if l := (stepKey{p.GetKind(), p.GetIndex(), p.GetName()}); t.findStep(l) == nil && t.findWait(l) == nil && !slices.Contains(seen, l) {
			all, seen = append(all, specBlobs(p.GetCall())...), append(seen, l)
		}
	}
	return all
}

// blobs returns the references that a task owns.
func (t *Task) blobs() []string {
	all := collectRefs(t.Attachments, t.PayloadBlob, t.ResultBlob)
	for _, s := range t.steps {
		if s.blob != "" && !s.childOwnsBlob {
			all = append(all, s.blob)
		}
	}
	return all
}

// awaitedBlobs returns the blobs of a task's result, values and answers.
func (t *Task) awaitedBlobs() []string {
	all := collectRefs(nil, t.ResultBlob)
	for _, s := range t.steps {
		if s.blob != "" && s.isPublished() {
			all = append(all, s.blob)
		}
	}
	return all
}

// needsBlobs reports whether a worker must download a blob to run the task.
func (t *Task) needsBlobs() bool {
	return t.PayloadBlob != "" || len(t.Attachments) > 0 || slices.ContainsFunc(t.steps, func(s step) bool { return s.blob != "" && !s.isPublished() })
}

// totalBlobSize sums the sizes that are encoded in blob references.
func totalBlobSize(blobs ...string) (n int) {
	for _, ref := range blobs {
		if _, digits, found := strings.Cut(ref, "-"); found {
			size, _ := strconv.Atoi(digits)
			n += size
		}
	}
	return n
}

// isCurrentAttempt reports whether the attempt's task still has the attempt's fencing token.
func (m *Machine) isCurrentAttempt(a Grant) bool {
	return a.Fence != 0 && m.tasks[a.Task] != nil && m.tasks[a.Task].Fence == a.Fence
}

// collectBlobs removes the blobs that have neither an owner nor a future deadline, and checks that
// every referenced blob exists (S49).
func (m *Machine) collectBlobs() {
	if len(m.blobs) == 0 {
		return
	}
	var referenced []string
	for _, t := range m.all {
		referenced = append(referenced, t.blobs()...)
	}
	for _, b := range m.batches {
		for _, c := range b.chunks {
			referenced = append(referenced, specBlobs(c.GetTasks()...)...)
		}
	}
	missing := make(map[string]bool, len(referenced))
	for _, ref := range referenced {
		missing[ref] = true
	}
	m.blobs = slices.DeleteFunc(m.blobs, func(b *Blob) bool {
		owned := missing[b.Ref] || (b.Ref != "" && slices.ContainsFunc(b.attempts, m.isCurrentAttempt))
		delete(missing, b.Ref)
		return !owned && b.Deadline <= m.now
	})
	if len(missing) > 0 {
		violatef("S49", "tasks name blobs that do not exist: %v", slices.Sorted(maps.Keys(missing)))
	}
}

// producerUploaded reports whether the caller may refer to the blobs as a producer. They must
// exist, and a caller with a token must have uploaded them.
func (m *Machine) producerUploaded(blobs ...string) bool {
	return !slices.ContainsFunc(blobs, func(ref string) bool {
		b := m.blob(ref)
		return b == nil || (m.caller != nil && !slices.Contains(b.tokens, m.caller.Number))
	})
}

// attemptUploaded reports whether the task's current attempt has uploaded all the blobs.
func (m *Machine) attemptUploaded(t *Task, blobs []string) bool {
	return !slices.ContainsFunc(blobs, func(ref string) bool {
		b := m.blob(ref)
		return b == nil || !slices.Contains(b.attempts, Grant{t.ID, t.Fence})
	})
}

// claimBlobs is the last check of a producer's command. It rejects the command in r if a blob that
// the specs refer to is unavailable. Otherwise it adds those blobs to m.claimedBlobs.
func (m *Machine) claimBlobs(r *Result, specs []*fsmpb.TaskSpec, batched bool, staged ...*fsmpb.TaskSpec) {
	var needed []string
	for _, s := range specs {
		if old := m.findRequest(m.requestKey(s)); batched || old == nil || m.windowEnd(old) <= m.now {
			needed = append(needed, specBlobs(s)...)
		}
	}
	switch {
	case r.Outcome != "ACCEPTED":
	case m.producerUploaded(needed...):
		m.claimedBlobs = append(m.claimedBlobs, needed...)
	case m.exceedsBlobCapacity(slices.Concat(specs, staged)):
		r.Outcome = "BLOBS_FULL"
	default:
		r.Outcome = "NO_BLOB"
	}
}

func (m *Machine) clearDeadlines(blobs ...string) {
	for _, ref := range blobs {
		if b := m.blob(ref); b != nil {
			b.Deadline = 0
		}
	}
}

// failWithoutBlob fails an attempt whose report refers to a blob that the attempt has not uploaded.
func (m *Machine) failWithoutBlob(t *Task, digest uint64) {
	m.failAttempt(t, &fsmpb.Failure{Digest: digest, Error: "the worker has reported a blob that this attempt has not uploaded"})
}

// trimRecord removes a task's record for retention. The blobs of the task's result, published
// values and answers stay until a minute after it finished, so that a waiting producer can download
// them.
func (m *Machine) trimRecord(t *Task) {
	for _, b := range t.awaitedBlobs() {
		if kept := m.blob(b); kept != nil {
			kept.Deadline = max(kept.Deadline, t.Finished+minute)
		}
	}
	m.archive.records[t.ID] = t
	m.dropRecord(t)
}

// nextBlobEviction returns the record to remove next in order to free blobs, or nil. It frees only
// the blobs of tasks for which match returns true.
func (m *Machine) nextBlobEviction(match func(*Task) bool) *Task {
	removableAt := func(t *Task) int64 {
		if len(t.awaitedBlobs()) > 0 {
			return t.Finished + minute
		}
		return t.Finished
	}
	m.computeRecordNeeds()
	records := m.all.sorted(func(t *Task) bool {
		return match(t) && m.isTrimmable(t) && len(t.blobs()) > 0 && removableAt(t) <= m.now
	}, func(a, b *Task) int { return cmp.Or(cmp.Compare(removableAt(a), removableAt(b)), byID(a, b)) })
	ordinary := func(t *Task) bool { return m.isTrimmable(t) && m.recordKind(t) == otherRecord }
	if i := slices.IndexFunc(records, ordinary); i >= 0 {
		return records[i]
	}
	for _, t := range records {
		for t.isChild && m.recordKind(t) == keptForRetryRecord && m.tasks[t.Follows] != nil && m.tasks[t.Follows].State == Cancelled {
			t = m.tasks[t.Follows]
		}
		if ordinary(t) || (m.isTrimmable(t) && m.isOnlyNeededByCancelledBatch(t)) {
			return t
		}
	}
	return nil
}

func (m *Machine) releaseAttachments(c *fsmpb.ReleaseAttachments) Result {
	for _, id := range c.GetTasks() {
		if t := m.tasks[id]; t != nil && t.State == Succeeded && (m.caller.number() == t.Maker || m.caller.hasRole("operate", t.Queue)) {
			m.touch(t)
			t.Attachments = nil
		}
	}
	return Result{Outcome: "ACCEPTED"}
}
