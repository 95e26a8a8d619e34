package rpc

import (
	"context"
	"strconv"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxStepNameBytes   = 128
	maxStepResultBytes = 64 << 10
	stepOverheadBytes  = 64 // a step's approximate size in a message, excluding its data
)

// RecordSteps records the steps that running attempts have completed.
func (s *Server) RecordSteps(ctx context.Context, req *taskraftv1.RecordStepsRequest) (*taskraftv1.RecordStepsResponse, error) {
	var v violations
	v.checkWorkerAndBoot(req.GetWorkerId(), req.GetBootId())
	if n := len(req.GetSteps()); n == 0 || n > fsm.MaxSlots {
		v.add("steps", "got %d, want 1 to %d", n, fsm.MaxSlots)
	}
	c := &fsmpb.Checkpoint{Worker: req.GetWorkerId(), Boot: req.GetBootId()}
	for i, step := range req.GetSteps() {
		at := "steps[" + strconv.Itoa(i) + "]."
		v.checkStepName(at+"name", step.GetName())
		s.checkValue(&v, at+"result", step.GetResult(), step.GetResultBlob(), maxStepResultBytes)
		v.text(at+"content_type", step.GetContentType(), tasklimit.MaxContentType)
		if step.GetIndex() != 0 && step.GetError() == "" {
			v.add(at+"index", "given without an error")
		}
		v.checkPublishFields(at, step)
		c.Items = append(c.Items, &fsmpb.StepDone{
			Task: step.GetTask(), Fence: step.GetFence(), Name: step.GetName(), Result: step.GetResult(), ResultBlob: step.GetResultBlob(), ContentType: step.GetContentType(),
			Error: fsm.Clip(step.GetError(), fsm.MaxError), Index: step.GetIndex(), ConcurrentFailures: step.GetConcurrentFailures(),
			Publish: step.GetPublish(), Nested: step.GetNested(), Answers: step.GetAnswers(), Elapsed: parseStepElapsed(step.GetElapsed()),
			Binding: step.GetBinding(),
		})
	}
	if err := v.err(); err != nil {
		return nil, err
	}
	outcomes, pos, err := s.proposeCheckpoint(ctx, c)
	if err != nil {
		return nil, err
	}
	out := &taskraftv1.RecordStepsResponse{Position: pos}
	for _, o := range outcomes {
		out.Outcomes = append(out.Outcomes, toAPIStepOutcome(o))
	}
	return out, nil
}

// checkPublishFields validates the fields of two special kinds of step. One records a value that
// the workflow publishes for clients to read. The other records the workflow's answer to a client's
// request.
func (v *violations) checkPublishFields(prefix string, step *taskraftv1.StepDone) {
	v.text(prefix+"answers", step.GetAnswers(), tasklimit.MaxRequestID)
	switch {
	case step.GetNested() && step.GetPublish() == 0:
		v.add(prefix+"nested", "given without publish")
	case step.GetBinding() && step.GetAnswers() == "":
		v.add(prefix+"binding", "given without answers")
	case step.GetPublish() > 0 && step.GetAnswers()+step.GetError() != "":
		v.add(prefix+"publish", "cannot be combined with answers or error")
	case step.GetAnswers() != "" && step.GetError() != "" && len(step.GetResult())+len(step.GetResultBlob()) > 0:
		v.add(prefix+"error", "a rejection cannot have a result")
	}
}

// proposeCheckpoint proposes steps or waits, and returns the outcome of each.
func (s *Server) proposeCheckpoint(ctx context.Context, c *fsmpb.Checkpoint) ([]fsm.Outcome, *taskraftv1.Position, error) {
	res, pos, err := s.node.Propose(ctx, &fsmpb.Command{
		Principal: workerPrincipal(ctx, c.GetWorker()), Kind: &fsmpb.Command_Checkpoint{Checkpoint: c},
	})
	switch {
	case err != nil:
		return nil, nil, s.toStatus(err)
	case len(res.Outcomes) != len(c.Items):
		return nil, nil, outcomeError(res.Outcome, nil)
	}
	return res.Outcomes, s.position(pos), nil
}

func toAPIStepOutcome(o fsm.Outcome) taskraftv1.StepOutcome {
	switch o {
	case fsm.Accepted, fsm.Duplicate, fsm.Deferred:
		return taskraftv1.StepOutcome_STEP_RECORDED
	case fsm.Conflict:
		return taskraftv1.StepOutcome_STEP_OTHER
	case fsm.StepsFull:
		return taskraftv1.StepOutcome_STEP_FULL
	case fsm.NoBlob:
		return taskraftv1.StepOutcome_STEP_NO_BLOB
	}
	return taskraftv1.StepOutcome_STEP_VOID
}

// checkStepName validates the name of a step, a wait or a signal.
func (v *violations) checkStepName(field, name string) {
	if name == "" {
		v.add(field, "missing")
	}
	v.text(field, name, maxStepNameBytes)
}

// toAPISteps converts a task's history, in the order in which its handler saw the steps.
func toAPISteps(t *fsm.Task, withResults bool) (out []*taskraftv1.Step) {
	answered := collectAnswers(t.Steps().Done)
	for d := range t.Steps().InReplayOrder(0) {
		converted := toAPIStep(d, withResults)
		answered.describe(d, converted)
		out = append(out, converted)
	}
	return out
}

// addHistory adds a task's steps and waits to its assignment. For each child task, it includes the
// digest of the child's input. Only workers get these digests, because other readers could use a
// digest to guess a payload.
func addHistory(a *taskraftv1.Assignment, t *fsm.Task) {
	s := t.Steps()
	answered := collectAnswers(s.AddedSince(a.Resumes))
	for d := range s.InReplayOrder(a.Resumes) {
		if d.IsPublished() {
			if a.Resumes == 0 && d.Ordinal > 0 && s.ReplayedValue(d.Name) == d {
				a.Published = append(a.Published, &taskraftv1.Published{Name: d.Name, Count: d.Ordinal, Position: uint32(len(a.Steps))})
			}
			continue
		}
		converted := toAPIStep(d, true)
		answered.describe(d, converted)
		if d.Ends != nil {
			converted.InputDigest = d.Ends.InputDigest
		}
		a.Steps = append(a.Steps, converted)
	}
	a.Waits = toAPIOpenWaits(t, true)
	for i, w := range s.Calls {
		a.Waits[len(s.Waits)+i].InputDigest = w.InputDigest
	}
	if t.Saga == fsm.SagaOpen {
		a.Waits = append(a.Waits, toAPIStepWait(&fsm.Wait{StepKey: fsm.CancellationKey, Since: t.SubmittedAt}))
	}
}

// toAPIStep converts one step of a history.
func toAPIStep(d *fsm.Step, withResult bool) *taskraftv1.Step {
	out := &taskraftv1.Step{
		Kind: taskraftv1.StepKind(d.Kind), Name: d.Name, Index: d.Index, ContentType: d.ContentType, Error: d.Error,
		Time: toTimestamp(d.At), Fence: d.Fence, Task: d.Task, Sender: d.Sender, Omitted: d.Omitted, Unreceived: d.Unreceived,
		PassesOn: d.PassesOn,
	}
	if d.Kind == fsm.StepSignal || d.Kind == fsm.StepAnswer {
		out.RequestId = d.RequestID
	}
	if d.Kind == fsm.StepSignal && d.Index > 0 {
		out.Kind = taskraftv1.StepKind_STEP_REPEATED_SIGNAL
	}
	// Mark a child task's large result as omitted. Workers get it from ListInputs, whether the blob
	// belongs to the child or to the workflow.
	if d.Kind == fsm.StepCall && d.Blob != "" {
		out.Omitted, out.ContentType = true, ""
	}
	// Also set an error, so that older workers do not mistake the omitted result for an empty one.
	if d.Kind == fsm.StepCall && out.Omitted && d.Error == "" && withResult {
		out.Error = fsm.ErrorTooLarge
	}
	if d.Ends != nil {
		out.Since = toTimestamp(d.Ends.Since)
	}
	if withResult {
		out.Result, out.ResultBlob = d.Result, d.Blob
		out.Bundle, out.BundleOffset = d.Bundle, d.BundleOffset
	}
	return out
}

// answerSet holds a history's answers, keyed by signal name and request id.
type answerSet map[[2]string]*fsm.Step

func collectAnswers(done []fsm.Step) (set answerSet) {
	for i := range done {
		if d := &done[i]; d.Kind == fsm.StepAnswer {
			if set == nil {
				set = make(answerSet)
			}
			set[[2]string{d.Name, d.RequestID}] = d
		}
	}
	return set
}

// describe records in out whether the workflow has answered the signal d, and how. It does nothing
// if d is another kind of step.
func (set answerSet) describe(d *fsm.Step, out *taskraftv1.Step) {
	if !d.IsSignal() {
		return
	}
	answer, verdict := set[[2]string{d.Name, d.RequestID}], d.Verdict
	if answer != nil {
		verdict = answer.Verdict
	}
	out.Answered = d.Answered || answer != nil
	out.OutcomeBinding = verdict == fsm.VerdictAnswered || verdict == fsm.VerdictRejected
	isOlderAnswer := answer != nil && verdict == fsm.NoVerdict
	switch {
	case verdict == fsm.VerdictRejected || (isOlderAnswer && answer.Error != ""):
		out.Outcome = taskraftv1.RequestOutcome_REQUEST_REJECTED
	case verdict == fsm.VerdictAnswered || isOlderAnswer:
		out.Outcome = taskraftv1.RequestOutcome_REQUEST_ANSWERED
	}
}

// maxListedWaits limits the waits that a list shows for each task.
const maxListedWaits = 16

// toAPIOpenWaits converts the timers, signals and child tasks that a workflow still waits for.
// Unless all is set, it returns at most maxListedWaits of them.
func toAPIOpenWaits(t *fsm.Task, all bool) (out []*taskraftv1.StepWait) {
	for w := range t.Steps().Open() {
		if !all && len(out) == maxListedWaits {
			break
		}
		out = append(out, toAPIStepWait(w))
	}
	return out
}

func toAPIStepWait(w *fsm.Wait) *taskraftv1.StepWait {
	if w == nil {
		return nil
	}
	return &taskraftv1.StepWait{
		Kind: taskraftv1.StepKind(w.Kind), Name: w.Name, Index: w.Index, Since: toTimestamp(w.Since), Until: toTimestamp(w.Until), Task: w.Task,
	}
}

// clearStepContent removes from steps the data that handlers have recorded and that senders of
// signals have supplied.
func clearStepContent(all []*taskraftv1.Step) {
	for _, s := range all {
		s.Result = nil
		s.ResultBlob = ""
		s.Error = ""
		s.Bundle, s.BundleOffset = "", 0
		s.RequestId = ""
	}
}
