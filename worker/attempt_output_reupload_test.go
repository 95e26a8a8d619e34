package worker

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A leader acknowledges an upload and crashes. The next leader receives that output again, however
// much is written during the failover.
func TestUploadedOutputIsResentToNewLeader(t *testing.T) {
	for name, tt := range map[string]struct {
		lines, size, during int
		streamless          bool
	}{
		"short lines on both streams":   {300, 8, 0, false},
		"long lines":                    {10, 5000, 0, false},
		"much output during a failover": {300, 8, 5000, false},
		"a push worker":                 {3, 8, 1, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newOutputBuffer(1)
				b.hasNoStream = tt.streamless
				var got []*taskraftv1.OutputChunk
				term := uint64(1)
				t.Cleanup(b.startUploads(t.Context(), func(_ context.Context, chunks []*taskraftv1.OutputChunk) []*taskraftv1.OutputLimit {
					got = append(got, chunks...)
					if tt.streamless {
						b.observeLeaderTerm("c1", term)
					}
					return []*taskraftv1.OutputLimit{{Fence: 1, Offset: 1 << 20}}
				}))
				o := (&attempt{buffer: b, task: Task{ID: 1, Fence: 1}}).output()
				write := func(lines int) {
					for i := range lines {
						o.write(taskraftv1.OutputStream_STDOUT+taskraftv1.OutputStream(i%2), make([]byte, tt.size))
					}
					<-time.After(time.Second)
					synctest.Wait()
				}
				write(tt.lines)
				got, term = nil, 2
				if !tt.streamless {
					b.resendAll()
				}
				write(tt.during)
				var m taskraftv1.WorkerMessage
				b.collect(&m)
				m.Output = append(m.Output, got...)
				slices.SortFunc(m.Output, func(a, b *taskraftv1.OutputChunk) int { return int(a.Offset) - int(b.Offset) })
				all := outputCollector{t: t, fence: 1}
				all.add(&m)
				if len(all.output) != (tt.lines+tt.during)*tt.size {
					t.Errorf("the new leader has %d of %d bytes", len(all.output), o.nextOffset)
				}
			})
		})
	}
}

func TestRetainedAckedOutputIsBounded(t *testing.T) {
	o := (&attempt{buffer: newOutputBuffer(4096)}).output()
	for i := range uint64(3) {
		o.retainAcked([]*taskraftv1.OutputChunk{{Offset: i * maxUploadChunkBytes, Data: make([]byte, maxUploadChunkBytes)}})
	}
	if r := o.upload.recentlyAcked; len(r) != 1 || len(r[0].Data) != minTailBytes || chunkEnd(r[0]) != 3*maxUploadChunkBytes {
		t.Errorf("%d chunks, the first of %d bytes up to %d", len(r), len(r[0].Data), chunkEnd(r[0]))
	}
}
