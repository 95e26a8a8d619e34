package rpc

import (
	"context"
	"strconv"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxStepName   = 128
	maxStepResult = 64 << 10
	stepOverhead  = 64 // about what a step takes in a message beside its own bytes
)

// RecordSteps records what running attempts have done.
func (s *Server) RecordSteps(ctx context.Context, req *taskraftv1.RecordStepsRequest) (*taskraftv1.RecordStepsResponse, error) {
	var v violations
	v.worker(req.GetWorkerId(), req.GetBootId())
	if n := len(req.GetSteps()); n == 0 || n > fsm.MaxSlots {
		v.add("steps", "got %d, want 1 to %d", n, fsm.MaxSlots)
	}
	c := &fsmpb.Checkpoint{Worker: req.GetWorkerId(), Boot: req.GetBootId()}
	failures, published := false, false
	for i, step := range req.GetSteps() {
		at := "steps[" + strconv.Itoa(i) + "]."
		v.stepName(at+"name", step.GetName())
		s.value(&v, at+"result", step.GetResult(), step.GetResultBlob(), maxStepResult)
		v.text(at+"content_type", step.GetContentType(), tasklimit.MaxContentType)
		if step.GetIndex() != 0 && step.GetError() == "" {
			v.add(at+"index", "given without an error")
		}
		v.published(at, step)
		published = published || step.GetPublish() > 0 || step.GetAnswers() != ""
		failures = failures || step.GetError() != "" || step.GetConcurrentFailures() > 0
		c.Items = append(c.Items, &fsmpb.StepDone{
			Task: step.GetTask(), Fence: step.GetFence(), Name: step.GetName(), Result: step.GetResult(), ResultBlob: step.GetResultBlob(), ContentType: step.GetContentType(),
			Error: fsm.Clip(step.GetError(), fsm.MaxError), Index: step.GetIndex(), ConcurrentFailures: step.GetConcurrentFailures(),
			Publish: step.GetPublish(), Nested: step.GetNested(), Answers: step.GetAnswers(), Elapsed: s.stepElapsed(step.GetElapsed()),
		})
	}
	if err := v.err(); err != nil {
		return nil, err
	}
	if !s.atLevel(ctx, feature.Steps) {
		return nil, tooEarly(feature.Steps, "a step")
	}
	if failures && !s.atLevel(ctx, feature.Workflows) {
		return nil, tooEarly(feature.Workflows, "a step's retry policy")
	}
	if published && !s.atLevel(ctx, feature.Values) {
		return nil, tooEarly(feature.Values, "a published value or an answer")
	}
	outcomes, pos, err := s.checkpoint(ctx, c)
	if err != nil {
		return nil, err
	}
	out := &taskraftv1.RecordStepsResponse{Position: pos}
	for _, o := range outcomes {
		out.Outcomes = append(out.Outcomes, stepOutcome(o))
	}
	return out, nil
}

// published checks the fields that make a step a value or an answer.
func (v *violations) published(at string, step *taskraftv1.StepDone) {
	v.text(at+"answers", step.GetAnswers(), tasklimit.MaxRequestID)
	switch {
	case step.GetNested() && step.GetPublish() == 0:
		v.add(at+"nested", "given without publish")
	case step.GetPublish() > 0 && step.GetAnswers()+step.GetError() != "":
		v.add(at+"publish", "cannot be combined with answers or error")
	case step.GetAnswers() != "" && step.GetError() != "" && len(step.GetResult())+len(step.GetResultBlob()) > 0:
		v.add(at+"error", "a rejection cannot have a result")
	}
}

// checkpoint proposes steps or waits, and returns the outcome of each.
func (s *Server) checkpoint(ctx context.Context, c *fsmpb.Checkpoint) ([]fsm.Outcome, *taskraftv1.Position, error) {
	res, pos, err := s.node.Propose(ctx, &fsmpb.Command{
		Principal: workerPrincipal(ctx, c.GetWorker()), Kind: &fsmpb.Command_Checkpoint{Checkpoint: c},
	})
	switch {
	case err != nil:
		return nil, nil, s.statusOf(err)
	case len(res.Outcomes) != len(c.Items):
		return nil, nil, refusal(res.Outcome, nil)
	}
	return res.Outcomes, s.position(pos), nil
}

func stepOutcome(o fsm.Outcome) taskraftv1.StepOutcome {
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

// stepName checks the name of a step, a wait or a signal.
func (v *violations) stepName(field, name string) {
	if name == "" {
		v.add(field, "missing")
	}
	v.text(field, name, maxStepName)
}

// steps converts a task's history, in the order in which its handler got to see it; whole adds the results.
func steps(t *fsm.Task, whole bool) (out []*taskraftv1.Step) {
	answered := answeredIn(t.Steps().Done)
	for d := range t.Steps().InReplayOrder(0) {
		converted := step(d, whole)
		converted.Answered = answered.has(d)
		out = append(out, converted)
	}
	return out
}

// addHistory gives an assignment the steps and waits of its task. Only workers get the digests of calls: other readers
// could use one to guess a payload.
func addHistory(a *taskraftv1.Assignment, t *fsm.Task) {
	s := t.Steps()
	answered := answeredIn(s.AddedSince(a.Resumes))
	for d := range s.InReplayOrder(a.Resumes) {
		if d.IsPublished() {
			if a.Resumes == 0 && d.Ordinal > 0 && s.ReplayedValue(d.Name) == d {
				a.Published = append(a.Published, &taskraftv1.Published{Name: d.Name, Count: d.Ordinal, Position: uint32(len(a.Steps))})
			}
			continue
		}
		converted := step(d, true)
		converted.Answered = answered.has(d)
		if d.Ends != nil {
			converted.InputDigest = d.Ends.InputDigest
		}
		a.Steps = append(a.Steps, converted)
	}
	a.Waits = openWaits(t, true)
	for i, w := range s.Calls {
		a.Waits[len(s.Waits)+i].InputDigest = w.InputDigest
	}
}

// step converts one step; whole adds its result.
func step(d *fsm.Step, whole bool) *taskraftv1.Step {
	out := &taskraftv1.Step{
		Kind: taskraftv1.StepKind(d.Kind), Name: d.Name, Index: d.Index, ContentType: d.ContentType, Error: d.Error,
		Time: timestamp(d.At), Fence: d.Fence, Task: d.Task, Sender: d.Sender, Omitted: d.Omitted, Unreceived: d.Unreceived,
	}
	if d.Kind == fsm.StepSignal || d.Kind == fsm.StepAnswer {
		out.RequestId = d.RequestID
	}
	if d.Kind == fsm.StepSignal && d.Index > 0 {
		out.Kind = taskraftv1.StepKind_STEP_REPEATED_SIGNAL
	}
	if d.Kind == fsm.StepCall && d.Blob != "" { // workers get a child's large result from ListInputs, whoever owns it
		out.Omitted, out.ContentType = true, ""
	}
	if d.Kind == fsm.StepCall && out.Omitted && d.Error == "" && whole { // older workers must not take it for an empty result
		out.Error = fsm.ErrorTooLarge
	}
	if d.Ends != nil {
		out.Since = timestamp(d.Ends.Since)
	}
	if whole {
		out.Result, out.ResultBlob = d.Result, d.Blob
		out.Bundle, out.BundleOffset = d.Bundle, d.BundleOffset
	}
	return out
}

// answerSet has the names and request ids of answers.
type answerSet map[[2]string]bool

func answeredIn(done []fsm.Step) (set answerSet) {
	for i := range done {
		if d := &done[i]; d.Kind == fsm.StepAnswer {
			if set == nil {
				set = make(answerSet)
			}
			set[[2]string{d.Name, d.RequestID}] = true
		}
	}
	return set
}

// has reports whether a step is a signal that has been answered.
func (set answerSet) has(d *fsm.Step) bool {
	return d.IsSignal() && (d.Answered || set[[2]string{d.Name, d.RequestID}])
}

// listedWaits is how many waits of a task a list shows.
const listedWaits = 16

// openWaits converts what a task waits for; whole: all of it.
func openWaits(t *fsm.Task, whole bool) (out []*taskraftv1.StepWait) {
	for w := range t.Steps().Open() {
		if !whole && len(out) == listedWaits {
			break
		}
		out = append(out, stepWait(w))
	}
	return out
}

func stepWait(w *fsm.Wait) *taskraftv1.StepWait {
	if w == nil {
		return nil
	}
	return &taskraftv1.StepWait{
		Kind: taskraftv1.StepKind(w.Kind), Name: w.Name, Index: w.Index, Since: timestamp(w.Since), Until: timestamp(w.Until), Task: w.Task,
	}
}

// trimSteps takes out what handlers have recorded and others have sent.
func trimSteps(all []*taskraftv1.Step) {
	for _, s := range all {
		s.Result, s.ResultBlob, s.Error = nil, "", ""
		s.Bundle, s.BundleOffset = "", 0
		s.RequestId = ""
	}
}
