package mirror

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/segment"
)

// manifestStream is the name of the stream that holds the manifests, which are numbered
// consecutively. A manifest is a JSON file that lists, for each stream, the uploaded ranges that
// the cluster still retains. It is needed to detect lost files: in the file names, a lost file
// looks the same as a range that has expired or that no master had.
const manifestStream = "manifest"

// writeManifest replaces the manifest if it has changed. The manifest omits the ranges whose files
// the prune method is about to delete.
func (u *Uploader) writeManifest(ctx context.Context, retained map[string]segment.Spans, s State) error {
	listed := map[string]segment.Spans{}
	for stream, spans := range retained {
		spans = spans.Intersect(u.currentSpans(stream))
		if len(spans) > 0 {
			listed[stream] = spans
		}
	}
	body, err := json.Marshal(listed)
	if err != nil || bytes.Equal(body, u.lastManifest) {
		return err
	}
	old := u.files[manifestStream]
	n := u.spansWhere(manifestStream, func(*storedFile) bool { return true }).Last() + 1
	if len(listed) > 0 {
		if _, err := u.put(ctx, newFile(u.dir, manifestStream, segment.Span{From: n, To: n}, s), body); err != nil {
			return err
		}
	}
	for _, f := range old {
		f.outdated = true
	}
	u.lastManifest = body
	return nil
}

// Report describes how complete the history in a store is.
type Report struct {
	Listed bool     // Listed is set if the store has a manifest. Without one, losses cannot be detected, and Lost is empty.
	Lost   []string // ranges that were uploaded and are missing, as "STREAM FIRST-LAST"
	Gaps   []string // streams with a gap between their files
}

// Verify compares the files of a cluster's history with its manifest. It retries before it reports
// a loss or an error, because a leader may be replacing files.
func Verify(ctx context.Context, r chain.Repository, cluster string) (report Report, err error) {
	for range 3 {
		report, err = compareWithManifest(ctx, r, cluster)
		if errors.Is(err, chain.ErrUnavailable) || (err == nil && report.Listed && len(report.Lost) == 0) {
			break
		}
	}
	return report, err
}

func compareWithManifest(ctx context.Context, r chain.Repository, cluster string) (report Report, _ error) {
	files, err := r.List(ctx, Dir(cluster))
	if err != nil {
		return report, err
	}
	var newest chain.File
	stored, listed := map[string]segment.Spans{}, map[string]segment.Spans{}
	for _, f := range files {
		if f.Timeline == manifestStream {
			newest, report.Listed = f, true
		} else {
			stored[f.Timeline] = stored[f.Timeline].Plus(fileSpan(f))
		}
	}
	if report.Listed {
		var body bytes.Buffer
		if err = r.Read(ctx, newest, &body); err == nil {
			err = json.Unmarshal(body.Bytes(), &listed)
		}
	}
	for _, stream := range slices.Sorted(maps.Keys(listed)) {
		for _, x := range listed[stream].Minus(stored[stream]) {
			report.Lost = append(report.Lost, fmt.Sprintf("%s %d-%d", stream, x.From, x.To))
		}
	}
	report.Gaps = slices.DeleteFunc(slices.Sorted(maps.Keys(stored)), func(stream string) bool { return len(stored[stream]) == 1 })
	return report, err
}
