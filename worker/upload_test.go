package worker

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// uploadRig is one attempt, and masters that answer its uploads once they are told to.
type uploadRig struct {
	*attempt
	answer chan struct{}
	got    received
}

func newUploadRig(t *testing.T, complete bool, limit uint64) *uploadRig {
	r := &uploadRig{
		attempt: &attempt{buffer: newOutputBuffer(1), completeOutput: complete, task: Task{ID: 1, Fence: 1}},
		answer:  make(chan struct{}), got: received{t: t, fence: 1},
	}
	r.ctx.base = t.Context()
	t.Cleanup(r.buffer.startUploads(t.Context(), func(ctx context.Context, chunks []*taskraftv1.OutputChunk) []*taskraftv1.OutputLimit {
		select {
		case <-r.answer:
		case <-ctx.Done():
			return nil
		}
		r.got.take(&taskraftv1.WorkerMessage{Output: chunks})
		return []*taskraftv1.OutputLimit{{Fence: 1, Offset: limit}}
	}))
	return r
}

// run writes some output and completes. The channel gets the report.
func (r *uploadRig) run(data []byte, result string) chan report {
	done := make(chan report, 1)
	go func() {
		o := r.output()
		o.write(taskraftv1.OutputStream_STDOUT, data)
		final := o.flush(&r.task, report{complete: &taskraftv1.Completion{Result: []byte(result)}})
		r.buffer.end(o)
		done <- final
	}()
	return done
}

// sendLast takes in what the stream sends with the report.
func (r *uploadRig) sendLast() {
	chunks, _ := r.buffer.appendLast(r.output(), nil)
	r.got.take(&taskraftv1.WorkerMessage{Output: chunks})
}

var muchOutput = bytes.Repeat([]byte("0123456"), 1<<20)

func TestCompleteOutputWaitsForTheMasters(t *testing.T) {
	for _, data := range [][]byte{muchOutput, muchOutput[:5]} {
		synctest.Test(t, func(t *testing.T) {
			r := newUploadRig(t, true, 1<<30)
			done := r.run(data, "")
			time.Sleep(time.Hour)
			if synctest.Wait(); len(done) > 0 || r.output().next > maxUpload+uploadChunk {
				t.Fatalf("%d reports and %d bytes without an answer", len(done), r.output().next)
			}
			close(r.answer)
			if final := <-done; final.complete == nil || !bytes.Equal(r.got.output, data) || !r.got.ended || r.buffer.uploads.bytes != 0 {
				t.Errorf("%v after %d of %d bytes, ended %v", final.verb(), len(r.got.output), len(data), r.got.ended)
			}
		})
	}
}

func TestUnansweredUploads(t *testing.T) {
	for complete, want := range map[bool]Verb{true: VerbRelease, false: VerbComplete} {
		synctest.Test(t, func(t *testing.T) {
			r := newUploadRig(t, complete, 1<<30)
			done := r.run(muchOutput, "")
			if time.Sleep(time.Minute); complete {
				r.ctx.end(ErrDraining)
			}
			final := <-done
			if r.sendLast(); final.verb() != want || len(r.got.output) == 0 || r.got.next != uint64(len(muchOutput)) || !r.got.ended {
				t.Errorf("complete %v: %v, with %d bytes up to %d", complete, final.verb(), len(r.got.output), r.got.next)
			}
		})
	}
}

func TestUploadStopsAtTheLimit(t *testing.T) {
	for _, streamless := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := newUploadRig(t, true, 1000)
			r.buffer.streamless = streamless
			close(r.answer)
			final := <-r.run(muchOutput, "")
			if !streamless {
				r.sendLast()
			}
			if final.complete == nil || r.got.bytes > uploadBytes+2*maxKeep || r.got.next != uint64(len(muchOutput)) || !r.got.ended {
				t.Errorf("push %v: %v, with %d bytes up to %d", streamless, final.verb(), r.got.bytes, r.got.next)
			}
		})
	}
}

func TestOutputInTheResultNeedsNoCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newUploadRig(t, true, 1<<30)
		r.task.Kind = "command"
		close(r.answer)
		<-r.run([]byte("hi"), `{"stdout":"hi","stderr":""}`)
		time.Sleep(time.Minute)
		synctest.Wait()
		uploaded := r.got.bytes
		if r.sendLast(); uploaded > 0 || string(r.got.output) != "hi" || !r.got.ended {
			t.Errorf("%d bytes were uploaded, and %q arrived", uploaded, r.got.output)
		}
	})
}

func TestOutputWithoutCreditIsUploaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newUploadRig(t, false, 1<<20)
		r.buffer.credit = 0
		close(r.answer)
		<-r.run([]byte("hi"), "")
		if r.sendLast(); string(r.got.output) != "hi" || !r.got.ended {
			t.Errorf("%q arrived, ended %v", r.got.output, r.got.ended)
		}
	})
}
