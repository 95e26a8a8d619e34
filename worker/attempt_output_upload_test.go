package worker

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// uploadFixture is one attempt, with fake masters that acknowledge its uploads only after respond
// is closed.
type uploadFixture struct {
	*attempt
	respond chan struct{}
	got     outputCollector
}

func newUploadFixture(t *testing.T, complete bool, limit uint64) *uploadFixture {
	r := &uploadFixture{
		attempt: &attempt{buffer: newOutputBuffer(1), completeOutput: complete, task: Task{ID: 1, Fence: 1}},
		respond: make(chan struct{}), got: outputCollector{t: t, fence: 1},
	}
	r.ctx.base = t.Context()
	t.Cleanup(r.buffer.startUploads(t.Context(), func(ctx context.Context, chunks []*taskraftv1.OutputChunk) []*taskraftv1.OutputLimit {
		select {
		case <-r.respond:
		case <-ctx.Done():
			return nil
		}
		r.got.add(&taskraftv1.WorkerMessage{Output: chunks})
		return []*taskraftv1.OutputLimit{{Fence: 1, Offset: limit}}
	}))
	return r
}

// run writes data as output and completes with result, in a new goroutine. The returned channel
// receives the report.
func (r *uploadFixture) run(data []byte, result string) chan report {
	done := make(chan report, 1)
	go func() {
		o := r.output()
		o.write(taskraftv1.OutputStream_STDOUT, data)
		final := o.flush(&r.task, report{complete: &taskraftv1.Completion{Result: []byte(result)}})
		r.buffer.endOutput(o)
		done <- final
	}()
	return done
}

// receiveFinal collects the output that the stream would send with the report.
func (r *uploadFixture) receiveFinal() {
	chunks, _ := r.buffer.appendFinal(r.output(), nil)
	r.got.add(&taskraftv1.WorkerMessage{Output: chunks})
}

var largeOutput = bytes.Repeat([]byte("0123456"), 1<<20)

func TestCompleteOutputWaitsForTheMasters(t *testing.T) {
	for _, data := range [][]byte{largeOutput, largeOutput[:5]} {
		synctest.Test(t, func(t *testing.T) {
			r := newUploadFixture(t, true, 1<<30)
			done := r.run(data, "")
			time.Sleep(time.Hour)
			synctest.Wait()
			if len(done) > 0 || r.output().nextOffset > maxAttemptUploadBytes+maxUploadChunkBytes {
				t.Fatalf("%d reports and %d bytes without an answer", len(done), r.output().nextOffset)
			}
			close(r.respond)
			if final := <-done; final.complete == nil || !bytes.Equal(r.got.output, data) || !r.got.ended || r.buffer.uploads.bytes != 0 {
				t.Errorf("%v after %d of %d bytes, ended %v", final.verb(), len(r.got.output), len(data), r.got.ended)
			}
		})
	}
}

func TestUnacknowledgedUploads(t *testing.T) {
	for complete, want := range map[bool]Verb{true: VerbRelease, false: VerbComplete} {
		synctest.Test(t, func(t *testing.T) {
			r := newUploadFixture(t, complete, 1<<30)
			done := r.run(largeOutput, "")
			time.Sleep(time.Minute)
			if complete {
				r.ctx.cancelWith(ErrDraining)
			}
			final := <-done
			r.receiveFinal()
			if final.verb() != want || len(r.got.output) == 0 || r.got.nextOffset != uint64(len(largeOutput)) || !r.got.ended {
				t.Errorf("complete %v: %v, with %d bytes up to %d", complete, final.verb(), len(r.got.output), r.got.nextOffset)
			}
		})
	}
}

func TestUploadStopsAtTheLimit(t *testing.T) {
	for _, streamless := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := newUploadFixture(t, true, 1000)
			r.buffer.hasNoStream = streamless
			close(r.respond)
			final := <-r.run(largeOutput, "")
			if !streamless {
				r.receiveFinal()
			}
			if final.complete == nil || r.got.totalBytes > maxUploadRequestBytes+2*maxTailBytes || r.got.nextOffset != uint64(len(largeOutput)) || !r.got.ended {
				t.Errorf("push %v: %v, with %d bytes up to %d", streamless, final.verb(), r.got.totalBytes, r.got.nextOffset)
			}
		})
	}
}

func TestOutputInTheResultNeedsNoCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newUploadFixture(t, true, 1<<30)
		r.task.Kind = "command"
		close(r.respond)
		<-r.run([]byte("hi"), `{"stdout":"hi","stderr":""}`)
		time.Sleep(time.Minute)
		synctest.Wait()
		uploaded := r.got.totalBytes
		r.receiveFinal()
		if uploaded > 0 || string(r.got.output) != "hi" || !r.got.ended {
			t.Errorf("%d bytes were uploaded, and %q arrived", uploaded, r.got.output)
		}
	})
}

func TestOutputWithoutCreditIsUploaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newUploadFixture(t, false, 1<<20)
		r.buffer.finalOutputCredit = 0
		close(r.respond)
		<-r.run([]byte("hi"), "")
		r.receiveFinal()
		if string(r.got.output) != "hi" || !r.got.ended {
			t.Errorf("%q arrived, ended %v", r.got.output, r.got.ended)
		}
	})
}
