package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A task's record must stay small, but a blob for each small step result would cost far more space
// and downloads than the results justify. So when a workflow's history has no space for another
// step, its inline results move into one blob, which is called a bundle.
//
// Below feature level 6, that step would have been rejected. Workers without blob support can
// therefore still run every workflow that they could run at those levels.

// maxAlwaysInlineResultBytes is the size of the largest step result that is never moved into a
// blob. A reference to the blob would take more space than such a result.
const maxAlwaysInlineResultBytes = 32

// bundleResults concatenates the inline results of a history's steps into the bytes of one blob (a
// bundle). It returns those bytes, and a copy of the steps that refers to the blob instead.
func bundleResults(s *Steps) (done []Step, bundle []byte) {
	done = slices.Clone(s.Done)
	var moved []*Step
	for i := range done {
		if d := &done[i]; d.Kind == StepRun && len(d.Result) > maxAlwaysInlineResultBytes {
			d.Blob = record.BlobRef(d.Result)
			d.BundleOffset = uint32(len(bundle))
			bundle = append(bundle, d.Result...)
			d.Result = nil
			moved = append(moved, d)
		}
	}
	ref := record.BlobRef(bundle)
	for _, d := range moved {
		d.Bundle = ref
	}
	return done, bundle
}

// moveStepResultsToBlob moves the inline results of t's steps into one blob, and reports whether that
// frees enough space for another step. t must be a copy of the stored task, which the caller must
// discard if the result is false.
func (m *Machine) moveStepResultsToBlob(t *Task) bool {
	before := t.Steps()
	done, bundle := bundleResults(before)
	if m.historyUsage(before).bytesWithInlineResults-len(bundle) > m.historyByteLimit() {
		return false
	}
	if len(bundle) == 0 {
		return true
	}
	t.RewriteSteps(done)
	m.storeBundle(t.Queue, bundle)
	return true
}

// storeBundle stores data as a blob. The caller must make a task refer to that blob within the same
// command.
func (m *Machine) storeBundle(queue string, data []byte) {
	ref := record.BlobRef(data)
	if m.blobs.byRef[ref] != nil {
		return
	}
	m.blobs.lastUpload++
	size := uint32(len(data))
	b := &fsmpb.BlobRecord{Upload: m.blobs.lastUpload, Blob: ref, Size: size, Written: size, Tokens: []uint64{m.callerToken()}, Queue: queue}
	for offset := uint32(0); offset < size; offset += BlobChunk {
		id := chunkID(b.Upload, offset)
		m.blobs.chunks.Set(id, &blobChunk{id, slices.Clone(data[offset:min(offset+BlobChunk, size)])})
	}
	m.blobs.put(nil, b)
}
