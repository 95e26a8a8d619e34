package rpc

import (
	"context"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/internal/input/cmdline"
	"github.com/taskraft/taskraft/rpc/internal/textsearch"
	"github.com/taskraft/taskraft/rpc/reason"
)

const valuesNotSearchedWarning = "some large payloads or results were not searched, because the archive no longer has them"

// largeValue is a payload or a result that is stored as a blob.
type largeValue struct {
	ref string
	// kind is the task's kind if the blob is a payload, and "" if it is a result.
	kind string
}

// largeValueSearch searches large payloads and results, which are stored as blobs, for a filter's
// text. Reading a blob is too slow to do under the state's lock or inside a scan of the archive.
// The scans therefore only find out which blobs must be read, and largeValueSearch reads them
// afterwards. It reads each blob once.
type largeValueSearch struct {
	filter *taskFilter
	// read returns a value, or nil bytes if the value no longer exists.
	read func(ctx context.Context, task uint64, ref string) ([]byte, error)

	containsText map[largeValue]bool
	// skipped is true if at least one blob could not be searched, because it no longer existed.
	skipped bool
}

// largeValues returns the large values that could make t match the filter.
func (f *taskFilter) largeValues(t *fsm.Task) (values []largeValue) {
	if f.text == nil || t.Blobs() == nil || !f.matchesKeyAndSelection(t) {
		return nil
	}
	if ref := t.Blobs().Payload; ref != "" && t.ContentType != fsm.SealedType {
		values = append(values, largeValue{ref, t.Kind})
	}
	if ref := t.Blobs().Result; ref != "" && t.ResultContentType != fsm.SealedType {
		values = append(values, largeValue{ref: ref})
	}
	return values
}

// candidateMatcher returns a predicate for a scan of the archive. It accepts the tasks that match
// the filter, and also every task that has a blob that might contain the filter's text. Pass the
// scan's results to largeValueSearch.removeNonMatching, which reads those blobs.
func (f *taskFilter) candidateMatcher() func(*fsm.Task) bool {
	match := f.matcher()
	return func(t *fsm.Task) bool { return match(t) || f.largeValues(t) != nil }
}

// valueContains reports whether data contains the text. kind is the task's kind for a payload, and
// "" for a result. A text with a space can span the arguments of a command, so it is also searched
// for in the command line that lists show.
func valueContains(needle *textsearch.Needle, kind string, data []byte) bool {
	return needle.In(data) || (kind != "" && needle.HasSpace() && needle.InString(cmdline.FromPayload(kind, data)))
}

// cachedMatch reports whether any of the values contains the text, using only earlier results.
// known is false if the answer requires reading a value.
func (l *largeValueSearch) cachedMatch(values []largeValue) (matches, known bool) {
	if slices.ContainsFunc(values, func(v largeValue) bool { return l.containsText[v] }) {
		return true, true
	}
	return false, !slices.ContainsFunc(values, func(v largeValue) bool {
		_, searched := l.containsText[v]
		return !searched
	})
}

// matches reports whether any of a task's values contains the text. It reads the values that have
// no cached result.
func (l *largeValueSearch) matches(ctx context.Context, task uint64, values []largeValue) (bool, error) {
	if l.containsText == nil {
		l.containsText = make(map[largeValue]bool)
	}
	for _, v := range values {
		if _, searched := l.containsText[v]; !searched {
			data, err := l.read(ctx, task, v.ref)
			if err != nil {
				return false, err
			}
			l.skipped = l.skipped || data == nil
			l.containsText[v] = valueContains(l.filter.text.Clone(), v.kind, data)
		}
		if l.containsText[v] {
			return true, nil
		}
	}
	return false, nil
}

// removeNonMatching finishes a scan of the archive that used candidateMatcher. It reads the blobs
// of each record that does not match the filter otherwise, and removes the record if none of them
// contains the text. At the deadline, it leaves the remaining records to the next page.
func (l *largeValueSearch) removeNonMatching(ctx context.Context, found *archive.SearchResult, deadline time.Time) error {
	match, candidates := l.filter.matcher(), found.Records
	found.Records = nil
	for i, r := range candidates {
		matches := match(r.Task)
		if !matches && i > 0 && time.Now().After(deadline) {
			found.Low, found.TimedOut = candidates[i-1].ID, true
			return nil
		}
		if !matches {
			var err error
			matches, err = l.matches(ctx, r.ID, l.filter.largeValues(r.Task))
			if err != nil {
				return err
			}
		}
		if matches {
			found.Records = append(found.Records, r)
		}
	}
	return nil
}

// readValue returns a task's blob from the state or the archive, or nil if neither has it.
func (s *Server) readValue(ctx context.Context, task uint64, ref string) ([]byte, error) {
	blob, size := &blobReader{s: s, task: task, ref: ref}, blobref.Size(ref)
	data := make([]byte, 0, size)
	for len(data) < size {
		chunk, err := blob.readChunk(ctx, len(data))
		if errorReason(err) == reason.BlobGone {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		data = append(data, chunk...)
	}
	return data, nil
}
