package fsm

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// sendSteps sends steps of a running task, and returns the outcome of the last one.
func (w workflowTest) sendSteps(id uint64, steps ...*fsmpb.StepDone) Outcome {
	for _, s := range steps {
		s.Task, s.Fence = id, w.task(id).Fence
	}
	return w.do(stepCmd("w01", steps...)).Outcomes[len(steps)-1]
}

func askCmd(key, requestID string) *fsmpb.Command {
	signal := &fsmpb.Signal{UniqueKey: key, Queue: "default", Kind: new(""), Name: "add", RequestId: requestID, Ask: true}
	return &fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{{UniqueKey: key}}, Signal: signal}}}
}

func (w workflowTest) ask(key, requestID string) Result { return w.do(askCmd(key, requestID)) }

func (w workflowTest) readResult(step *Step) []byte {
	if step.Blob != "" {
		return w.m.ReadBlob(step.Blob, 0)
	}
	return step.Result
}

func TestValuesNeverFillAHistory(t *testing.T) {
	w := newWorkflowTest(t)
	id := w.submit(&fsmpb.TaskSpec{MaxAttempts: new(uint32(5))})
	w.startAttempt(id)
	w.sendSteps(id, &fsmpb.StepDone{Name: "status", Publish: 1}, &fsmpb.StepDone{Name: "charge"})
	var batch []*fsmpb.StepDone
	for n := uint32(2); n <= 2*MaxSteps; n++ {
		batch = append(batch, &fsmpb.StepDone{Name: "status", Publish: n, Result: fmt.Append(nil, n)})
		if n%4000 == 0 {
			if o := w.sendSteps(id, batch...); o != Accepted {
				t.Fatalf("value %d: %v", n, o)
			}
			batch = nil
		}
	}
	s := w.task(id).Steps()
	if got := s.Value("status"); s.Len() > 1000 || got.Index != 2*MaxSteps {
		t.Errorf("%d steps, and the version %d", s.Len(), got.Index)
	}
	if o := w.sendSteps(id, &fsmpb.StepDone{Name: "status", Publish: 7}); o != Duplicate {
		t.Errorf("a delayed value: %v", o)
	}

	// After a failure, the replay skips only the values before the last step, however many were
	// pruned since.
	w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: w.task(id).Fence, Error: "no"}))
	s = w.task(id).Steps()
	if got := s.ReplayedValue("status"); got == nil || got.Ordinal != 1 || string(s.Value("status").Result) != "40000" {
		t.Errorf("a replay skips %+v, and readers get %s", got, s.Value("status").Result)
	}
}

func TestLargeValuesNeedNoBlobsOfAWorker(t *testing.T) {
	w := newWorkflowTest(t)
	id := w.submit(&fsmpb.TaskSpec{})
	w.startAttempt(id)
	for n := range 8 {
		w.sendSteps(id, &fsmpb.StepDone{Name: fmt.Sprint(n), Publish: 1, Result: bytes.Repeat([]byte{byte(n)}, 60<<10)})
	}
	if w.task(id).Steps().Value("7").Blob == "" {
		t.Fatal("the last value is no blob")
	}
	var snapshot bytes.Buffer
	if _, err := w.m.Snapshot().WriteTo(&snapshot); err != nil {
		t.Fatal(err)
	}
	restored, err := Restore(&snapshot)
	if err != nil {
		t.Fatal(err)
	}
	if loaded, _ := restored.Task(id); w.task(id).HasBlobs || loaded.HasBlobs {
		t.Errorf("it needs blobs: %t, and after a snapshot: %t (C1)", w.task(id).HasBlobs, loaded.HasBlobs)
	}
}

func TestLimitOfValueNames(t *testing.T) {
	w := newWorkflowTest(t)
	id := w.submit(&fsmpb.TaskSpec{})
	w.startAttempt(id)
	var all []*fsmpb.StepDone
	for n := range MaxValueNames {
		all = append(all, &fsmpb.StepDone{Name: fmt.Sprint(n), Publish: 1})
	}
	got := []Outcome{
		w.sendSteps(id, all...), w.sendSteps(id, &fsmpb.StepDone{Name: "another", Publish: 1}),
		w.sendSteps(id, &fsmpb.StepDone{Name: "0", Publish: 2}), w.sendSteps(id, &fsmpb.StepDone{Name: "a step"}),
	}
	if want := []Outcome{Accepted, StepsFull, Accepted, Accepted}; fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestOldAnswersDoNotPileUp(t *testing.T) {
	const requests = KeptAnswers + maxSurplusAnswers + 10
	answerTo := func(n int) []byte { return append(bytes.Repeat([]byte("x"), 2000), fmt.Sprint(n)...) }
	w := newWorkflowTest(t)
	id := w.ask("cart", "0").IDs[0]
	w.startAttempt(id)
	for n := range requests {
		w.ask("cart", fmt.Sprint(n))
		w.sendSteps(id, &fsmpb.StepDone{Name: "add", Answers: fmt.Sprint(n), Result: answerTo(n), Binding: true})
	}
	check := func(when string) {
		t.Helper()
		task := w.task(id)
		if use := task.Steps().Published(); use.Answers > KeptAnswers+maxSurplusAnswers || use.Inline > 2*maxInlineValueAndAnswerBytes {
			t.Errorf("%s: %+v", when, use)
		}
		for n := requests - KeptAnswers; n < requests; n++ {
			if got, _ := (ValueQuery{Name: "add", RequestID: fmt.Sprint(n)}).Find(task); got == nil || !bytes.Equal(w.readResult(got), answerTo(n)) {
				t.Fatalf("%s: request %d has the answer %+v (S55)", when, n, got)
			}
		}
	}
	check("before the restart")
	if oldest := w.task(id).Steps().FindRequest("add", "0"); !oldest.Answered || oldest.Verdict != VerdictAnswered {
		t.Errorf("the oldest request has lost its verdict with its answer: %+v (S57)", oldest)
	}
	if got, final := (ValueQuery{Name: "add", RequestID: "0"}).Find(w.task(id)); got != nil || !final {
		t.Errorf("the oldest request has the answer %+v, final: %t", got, final)
	}
	if o := w.sendSteps(id, &fsmpb.StepDone{Name: "add", Answers: "0"}); o != Duplicate {
		t.Errorf("a second answer to the oldest request: %v (S55)", o)
	}
	restart := &fsmpb.Restart{Received: []*fsmpb.Amount{{Name: "add", Amount: requests}}}
	w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: w.task(id).Fence, Restart: restart}))
	check("after the restart")
	w.succeed(id, "")
	check("after the success")
}

func TestRetryFromASignalForgetsItsAnswers(t *testing.T) {
	w := newWorkflowTest(t)
	id := w.ask("cart", "a").IDs[0]
	w.recordStep(id, "price")
	w.sendSteps(id, &fsmpb.StepDone{Name: "add", Answers: "a", Result: []byte("5")})
	answer := func() *Step {
		found, _ := ValueQuery{Name: "add", RequestID: "a"}.Find(w.task(id))
		return found
	}
	w.failPermanently(id)
	w.do(retryFromCmd(id, "price"))
	if r := w.ask("cart", "a"); r.Outcome != Duplicate || answer() == nil {
		t.Errorf("a request that has stayed: %v, with the answer %+v (S55)", r.Outcome, answer())
	}
	w.failPermanently(id)
	w.do(retryFromCmd(id, "add"))
	if r := w.ask("cart", "a"); r.Outcome != Accepted || answer() != nil {
		t.Errorf("a request that was undone: %v, with the answer %+v; want it delivered and unanswered", r.Outcome, answer())
	}
}

func TestRepeatedRequestOutlastsItsTask(t *testing.T) {
	w := newWorkflowTest(t)
	var ids []uint64
	for n := range 20 {
		ids = append(ids, w.ask("cart", fmt.Sprint(n)).IDs[0])
		w.succeed(ids[n], "")
	}
	if got := w.m.LatestOfUniqueKey(KeyQuery{Key: "cart"}, func(*Task) bool { return true }); got != ids[19] {
		t.Errorf("the latest task of the key is %d, want %d", got, ids[19])
	}
	holder := w.ask("cart", "new").IDs[0]
	repeat := func(when string, want Outcome, task uint64) {
		t.Helper()
		if r := w.ask("cart", "0"); r.Outcome != want || r.IDs[0] != task {
			t.Errorf("%s: %v of task %v, want %v of task %d (S55)", when, r.Outcome, r.IDs, want, task)
		}
	}
	repeat("after the success", Duplicate, ids[0])
	w.do(queueCmd(&fsmpb.SetQueue{Queue: "default", Settings: &fsmpb.QueueSettings{RetainCount: new(uint64(0))}}))
	w.do(tickCmd())
	if _, kept := w.m.tasks.Get(ids[0]); kept {
		t.Fatal("retention has kept the task")
	}
	repeat("after its removal", Duplicate, ids[0])
	w.now += KeepRequestID
	w.do(tickCmd())
	repeat("after the window", Accepted, holder)
}

func TestAnotherTokenCannotRepeatARequest(t *testing.T) {
	w := newWorkflowTest(t)
	for _, name := range []string{"first", "second"} {
		w.do(tokenCmd(&fsmpb.SetToken{Name: name, Rights: []string{"submit"}, Secrets: []*fsmpb.TokenSecret{newTestSecret(name, 0)}}))
	}
	id := w.do(w.asToken(askCmd("cart", "a"), "first", 0)).IDs[0]
	repeat := func(when string) {
		t.Helper()
		first := w.do(w.asToken(askCmd("cart", "a"), "first", 0)).Outcome
		second := w.do(w.asToken(askCmd("cart", "a"), "second", 0)).Outcome
		if first != Duplicate || second != NotPermitted || w.m.TaskOfAsk(askCmd("cart", "a").GetSubmit().GetSignal()) != id {
			t.Errorf("%s: its sender gets %v and another token %v; want that it reaches no other task (S55)", when, first, second)
		}
	}
	repeat("before the success")
	w.succeed(id, "")
	repeat("after the success")
	w.do(queueCmd(&fsmpb.SetQueue{Queue: "default", Settings: &fsmpb.QueueSettings{RetainCount: new(uint64(0))}}))
	w.do(tickCmd())
	repeat("after the removal")
}

func TestAReaderFollowsARestore(t *testing.T) {
	w := newWorkflowTest(t)
	id := w.submit(&fsmpb.TaskSpec{})
	w.startAttempt(id)
	w.sendSteps(id, &fsmpb.StepDone{Name: "status", Publish: 1}, &fsmpb.StepDone{Name: "status", Publish: 2})
	for version, want := range map[uint32]bool{0: true, 1: true, 2: false, 3: true} {
		if found, _ := (ValueQuery{Name: "status", After: version}).Find(w.task(id)); (found != nil) != want {
			t.Errorf("a reader that has version %d gets %+v", version, found)
		}
	}
}
