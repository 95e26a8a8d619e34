package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A task's record must stay small, but a blob for each small result would cost far more space and
// downloads than the results justify. So when a history has no space for another step, its inline
// results move into one blob, a bundle. That happens only where a step would have been rejected
// below level 6, so workers without blob support can still run every history that they could run at
// those levels.

// maxUnbundledBytes is the size up to which a result stays in its step, where it is smaller than a
// reference.
const maxUnbundledBytes = 32

// bundleResults returns a copy of a history whose inline results are in a bundle, and the bytes of that bundle.
func bundleResults(s *Steps) (done []Step, bundle []byte) {
	done = slices.Clone(s.Done)
	var moved []*Step
	for i := range done {
		if d := &done[i]; d.Kind == StepRun && len(d.Result) > maxUnbundledBytes {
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

// bundleToFitStep bundles the results of the draft t, and reports whether that frees enough space
// for a step. If not, the caller must discard t.
func (m *Machine) bundleToFitStep(t *Task) bool {
	before := t.Steps()
	done, bundle := bundleResults(before)
	if m.historyUsage(before).inline-len(bundle) > m.historyByteLimit() {
		return false
	}
	if len(bundle) == 0 {
		return true
	}
	t.RewriteSteps(done)
	m.storeBundle(t.Queue, bundle)
	return true
}

// storeBundle stores data as a blob, which must get an owner within the same command.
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
