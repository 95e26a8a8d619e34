package worker

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// outputCollector reassembles the output and progress that a worker sends for one attempt.
type outputCollector struct {
	t          *testing.T
	fence      uint64
	output     []byte // the received bytes, without gaps or duplicates
	missing    uint64
	nextOffset uint64
	ended      bool
	progress   []string
	totalBytes int // including duplicates
}

func (oc *outputCollector) add(m *taskraftv1.WorkerMessage) {
	oc.t.Helper()
	for _, p := range m.GetProgress() {
		if p.GetFence() == oc.fence {
			oc.progress = append(oc.progress, fmt.Sprintf("%.2f %d/%d %s", p.GetFraction(), p.GetDone(), p.GetTotal(), p.GetMessage()))
		}
	}
	for _, c := range m.GetOutput() {
		if c.GetFence() != oc.fence {
			continue
		}
		oc.totalBytes += len(c.GetData())
		if c.GetOffset() > oc.nextOffset {
			oc.missing += c.GetOffset() - oc.nextOffset
			oc.nextOffset = c.GetOffset()
		}
		if again := oc.nextOffset - c.GetOffset(); again < uint64(len(c.GetData())) {
			oc.output = append(oc.output, c.GetData()[again:]...)
			oc.nextOffset = c.GetOffset() + uint64(len(c.GetData()))
		}
		if c.GetEnd() {
			oc.ended = true
		}
	}
}

// receiveUntil collects messages until ok returns true, and acknowledges heartbeats. It fails only
// after testTimeout without new output, because the time that a handler needs to write a lot of
// output depends on the machine.
func (oc *outputCollector) receiveUntil(sv *masterStream, what string, ok func(*taskraftv1.WorkerMessage) bool) {
	oc.t.Helper()
	limit := time.NewTimer(testTimeout)
	defer limit.Stop()
	for {
		select {
		case m, open := <-sv.in:
			if !open {
				oc.t.Fatalf("the stream ended before %s", what)
			}
			if b := m.GetHeartbeat(); b != nil {
				sv.send(&taskraftv1.MasterMessage{Heartbeat: &taskraftv1.HeartbeatAck{Seq: b.GetSeq()}})
			}
			before := oc.nextOffset
			oc.add(m)
			if ok(m) {
				return
			}
			if oc.nextOffset > before {
				limit.Reset(testTimeout)
			}
		case <-limit.C:
			oc.t.Fatalf("not in time: %s", what)
		}
	}
}

func hasCompletion(m *taskraftv1.WorkerMessage) bool { return len(m.GetCompletions()) > 0 }

// A handler's output arrives in order and before its result, followed by an end marker.
func TestOutputAndProgress(t *testing.T) {
	ms := newFakeMasters(t, 1)
	step := make(chan struct{})
	r := startWorker(t, ms, Config{Default: func(ctx context.Context, _ *Task) (Result, error) {
		fmt.Fprint(Output(ctx, Stdout), "one ")
		if err := Progress(ctx, 0.25, "a\nline"); err != nil {
			t.Error(err)
		}
		<-step
		fmt.Fprint(Output(ctx, Stderr), "two ")
		fmt.Fprint(Output(ctx, Stdout), "three")
		if err := ProgressOf(ctx, 3, 4, strings.Repeat("é", 200)); err != nil {
			t.Error(err)
		}
		return Result{}, nil
	}})
	sv := ms.accept()
	sv.assign("k", 1)
	h := &outputCollector{t: t, fence: 101}
	h.receiveUntil(sv, "the first output", func(*taskraftv1.WorkerMessage) bool { return string(h.output) == "one " && len(h.progress) == 1 })
	close(step)
	h.receiveUntil(sv, "the completion", hasCompletion)
	if string(h.output) != "one two three" || h.missing != 0 || !h.ended {
		t.Errorf("output %q, %d missing, ended %v", h.output, h.missing, h.ended)
	}
	if h.progress[0] != "0.25 0/0 a line" {
		t.Errorf("progress %q", h.progress)
	}
	sv.sendOutcomes(taskraftv1.Outcome_ACCEPTED, 1)
	r.stopCleanly(sv)
}

func TestProgressAndOutputOutsideHandlerDoNothing(t *testing.T) {
	if err := Progress(t.Context(), math.NaN(), ""); err != nil || Output(t.Context(), Stdout) != io.Discard {
		t.Error("something happens outside a handler")
	}
}

// A handler that writes a million lines as fast as it can is not blocked, and uses little memory
// and bandwidth. The tail of its output arrives.
func TestOutputFloodIsBounded(t *testing.T) {
	const lines = 1_000_000
	ms := newFakeMasters(t, 1)
	took := make(chan time.Duration, 1)
	kept := make(chan int, 1)
	r := startWorker(t, ms, Config{Default: func(ctx context.Context, _ *Task) (Result, error) {
		began, out := time.Now(), Output(ctx, Stdout)
		line := []byte("line 0000000\n")
		for i := range lines {
			for at, rest := 11, i; rest > 0; at, rest = at-1, rest/10 { // fmt is slow with the race detector
				line[at] = '0' + byte(rest%10)
			}
			if n, err := out.Write(line); n != len(line) || err != nil {
				t.Errorf("line %d: %d, %v", i, n, err)
			}
		}
		took <- time.Since(began)
		v := attemptFrom(ctx).output()
		kept <- v.bufferedBytes
		return Result{}, nil
	}})
	sv := ms.accept()
	sv.assign("k", 1)
	h := &outputCollector{t: t, fence: 101}
	h.receiveUntil(sv, "the completion", hasCompletion)
	d := <-took
	most := int(d/flushInterval+2)*maxFlushBytes + maxTailBytes
	if h.totalBytes > most {
		t.Errorf("%d bytes were sent in %s, want at most %d", h.totalBytes, d, most)
	}
	if n := <-kept; n > maxTailBytes {
		t.Errorf("%d bytes are kept, want at most %d", n, maxTailBytes)
	}
	if !bytes.HasSuffix(h.output, fmt.Appendf(nil, "line %07d\n", lines-1)) || !h.ended {
		t.Errorf("the end is %.40q", h.output[max(len(h.output)-40, 0):])
	}
	if h.missing+uint64(len(h.output)) != 13*lines {
		t.Errorf("%d bytes received and %d missing, want %d", len(h.output), h.missing, 13*lines)
	}
	t.Logf("%d lines in %s: %d bytes received, %d missing", lines, d, len(h.output), h.missing)
	sv.sendOutcomes(taskraftv1.Outcome_ACCEPTED, 1)
	r.stopCleanly(sv)
}

// A new stream resends the output of a running attempt, of an attempt whose outcome has not
// arrived, and of an attempt whose outcome arrived recently.
func TestOutputIsResentOnNewStream(t *testing.T) {
	ms := newFakeMasters(t, 1)
	hold := make(chan struct{})
	r := startWorker(t, ms, Config{Default: func(ctx context.Context, task *Task) (Result, error) {
		fmt.Fprintf(Output(ctx, Stdout), "output of %d", task.ID)
		_ = Progress(ctx, 0.5, "half")
		if task.ID == 3 {
			<-hold
		}
		return Result{}, nil
	}})
	sv := ms.accept()
	hs := []*outputCollector{{t: t, fence: 101}, {t: t, fence: 102}, {t: t, fence: 103}}
	for i, h := range hs {
		sv.assign("k", uint64(i+1))
		h.receiveUntil(sv, "its output", func(*taskraftv1.WorkerMessage) bool { return len(h.output) > 0 && (i == 2 || h.ended) })
		if i == 0 {
			sv.sendOutcomes(taskraftv1.Outcome_ACCEPTED, 1)
			<-r.settled
		}
	}
	sv.breakStream(nil)
	sv = ms.accept()
	hs = []*outputCollector{{t: t, fence: 101}, {t: t, fence: 102}, {t: t, fence: 103}}
	all := &outputCollector{t: t}
	all.receiveUntil(sv, "all of it", func(m *taskraftv1.WorkerMessage) bool {
		for _, h := range hs {
			h.add(m)
		}
		return hs[0].ended && hs[1].ended && len(hs[2].output) > 0 && len(hs[2].progress) > 0
	})
	for i, h := range hs {
		if want := fmt.Sprintf("output of %d", i+1); string(h.output) != want || h.missing != 0 || h.ended != (i < 2) {
			t.Errorf("%d: %q, %d missing, ended %v", i+1, h.output, h.missing, h.ended)
		}
	}
	close(hold)
	hs[2].receiveUntil(sv, "the end of the last", func(*taskraftv1.WorkerMessage) bool { return hs[2].ended })
	sv.sendOutcomes(taskraftv1.Outcome_ACCEPTED, 2, 3)
	r.stopCleanly(sv)
}

// Many attempts with a lot of output share the worker's limits for buffering and sending.
func TestOutputBufferIsBounded(t *testing.T) {
	const attempts = 600
	l := newOutputBuffer(4096)
	if l.tailBytes != minTailBytes {
		t.Fatalf("keep %d", l.tailBytes)
	}
	newOutput := func(fence uint64) *attemptOutput {
		a := &attempt{buffer: l, task: Task{ID: fence, Fence: fence, Attempt: 1}}
		return a.output()
	}
	out := taskraftv1.OutputStream_STDOUT
	for fence := range uint64(attempts) {
		v := newOutput(fence)
		for range 3 * minTailBytes / 10 { // tiny writes to alternating streams have the most overhead
			v.write(out, []byte("12345"))
			v.write(taskraftv1.OutputStream_STDERR, []byte("67890"))
		}
		if n := len(v.chunks) * chunkOverheadBytes; v.bufferedBytes > minTailBytes || n > minTailBytes {
			t.Fatalf("%d bytes kept in %d chunks", v.bufferedBytes, len(v.chunks))
		}
		v.write(out, make([]byte, 10*minTailBytes))
		if v.bufferedBytes > minTailBytes+chunkOverheadBytes+l.chunkBytes || v.nextOffset != uint64(3*minTailBytes/10*10+10*minTailBytes) {
			t.Fatalf("%d bytes kept, the next at %d", v.bufferedBytes, v.nextOffset)
		}
	}
	var m taskraftv1.WorkerMessage
	l.collect(&m)
	if n := proto.Size(&m); n > maxFlushBytes+maxFlushBytes/4 {
		t.Errorf("a message of %d bytes", n)
	}
	for _, v := range l.attempts {
		l.endOutput(v)
		l.retain(v)
	}
	if l.retainedBytes > maxRetainedBytes || len(l.attempts) != len(l.retained) || len(l.attempts) == attempts {
		t.Errorf("%d bytes of %d attempts are retained", l.retainedBytes, len(l.attempts))
	}
	for range 100 { // evicted output is not sent
		m.Reset()
		l.collect(&m)
	}
	if len(m.GetOutput()) != 0 || len(l.pending) != 0 {
		t.Errorf("%d chunks are left, %d attempts pending", len(m.GetOutput()), len(l.pending))
	}
}

// Without credit, an attempt's final output is dropped, but its end marker is still sent.
func TestFinalOutputIsBoundedByCredit(t *testing.T) {
	began := time.Now()
	l := newOutputBuffer(1)
	sent := 0
	for fence := range uint64(1000) {
		a := &attempt{buffer: l, task: Task{ID: fence, Fence: fence}}
		v := a.output()
		v.write(taskraftv1.OutputStream_STDOUT, make([]byte, maxTailBytes))
		l.endOutput(v)
		out, n := l.appendFinal(v, nil)
		sent += n
		if end := out[len(out)-1]; !end.GetEnd() || end.GetOffset() != maxTailBytes {
			t.Fatalf("the end is %v", end)
		}
	}
	if most := maxCreditBytes + int(time.Since(began).Seconds()*creditBytesPerSecond); sent < maxCreditBytes-2*maxTailBytes || sent > most {
		t.Errorf("%d bytes, want %d to %d", sent, maxCreditBytes-2*maxTailBytes, most)
	}
}

func TestOutputAfterHandlerReturnsIsDropped(t *testing.T) {
	l := newOutputBuffer(1)
	a := &attempt{buffer: l, task: Task{ID: 1, Fence: 1}}
	a.outputEnded.Store(true)
	a.output().write(taskraftv1.OutputStream_STDOUT, []byte("late"))
	if v := a.output(); v.bufferedBytes != 0 || len(l.attempts) != 0 || len(l.pending) != 0 {
		t.Errorf("%d bytes, %d attempts, %d pending", v.bufferedBytes, len(l.attempts), len(l.pending))
	}
}
