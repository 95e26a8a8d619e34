package taskview

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/fsm/traceback"
	"github.com/taskraft/taskraft/internal/explain/timeline"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// stepKindName returns the display name of a kind of step, such as "sleep", "signal" or "call".
func stepKindName(k taskraftv1.StepKind) string {
	if k == taskraftv1.StepKind_STEP_REPEATED_SIGNAL {
		k = taskraftv1.StepKind_STEP_SIGNAL
	}
	return strings.ToLower(strings.TrimPrefix(k.String(), "STEP_"))
}

// maxShownWaits is the maximum number of a task's waits that are listed.
const maxShownWaits = 10

// waitFields returns alternating names and values for show.Fields that describe what a task waits
// for. For a finished task, they describe the waits that a retry would resume.
func waitFields(t *taskraftv1.Task) (fields []string) {
	waits := t.GetWaits()
	name := "waits for"
	if t.GetHeld() && t.GetSchedule() != "" {
		fields = append(fields, name, "its turn: an earlier run of its schedule has not finished")
	} else if t.GetHeld() {
		fields = append(fields, name, "its turn: its caller limits how many child tasks run at once")
	}
	if t.GetFinishTime() != nil {
		name = "a retry resumes"
	}
	for i, w := range waits {
		if i == maxShownWaits {
			return append(fields, name, fmt.Sprintf("%d more", len(waits)-i))
		}
		fields = append(fields, name, describeWait(w))
	}
	return fields
}

// describeWait describes what a task waits for, since when, and until when.
func describeWait(w *taskraftv1.StepWait) string {
	text := stepKindName(w.GetKind()) + " " + show.Clean(w.GetName()) + ordinalSuffix(w.GetIndex())
	if w.GetTask() != 0 {
		text += fmt.Sprintf(" (task %d)", w.GetTask())
	}
	text += " since " + phrase.Timestamp(w.GetSince())
	if w.GetUntil() != nil {
		text += " until " + phrase.Timestamp(w.GetUntil())
	}
	return text
}

// runningStepFields returns alternating names and values for show.Fields that describe the steps
// that a task is running.
func runningStepFields(t *taskraftv1.Task) (fields []string) {
	for _, s := range t.GetRunningSteps() {
		took := show.Duration(max(time.Since(s.GetStartTime().AsTime()), 0))
		fields = append(fields, "running step", fmt.Sprintf("%s for %s, since %s", show.Clean(s.GetName()), took, phrase.Timestamp(s.GetStartTime())))
	}
	return fields
}

// describeWorkflow prints a workflow's published values and its timeline.
func describeWorkflow(w io.Writer, flow *timeline.Workflow) error {
	if len(flow.Values) > 0 {
		if _, err := fmt.Fprintln(w, "published values:"); err != nil {
			return err
		}
	}
	for _, v := range flow.Values {
		if err := show.Line(w, 4, "  %s: %s", show.Clean(v.Name), describeValue(v.Step)); err != nil {
			return err
		}
	}
	if _, err := fmt.Fprintln(w, "timeline:"); err != nil {
		return err
	}
	return describeEntries(w, flow.Entries, "", &tracePrinter{})
}

func describeEntries(w io.Writer, entries []timeline.Entry, indent string, traces *tracePrinter) error {
	for i := range entries {
		e := &entries[i]
		if err := show.Line(w, 4, "  %s  %s%s", phrase.Timestamp(timestamppb.New(e.From)), indent, describeEntry(e)); err != nil {
			return err
		}
		if err := traces.printRest(w, 6, e.Text); err != nil {
			return err
		}
		if err := describeEntries(w, e.Below, indent+"  ", traces); err != nil {
			return err
		}
	}
	return nil
}

// describeEntry returns a line of a timeline, such as: step charge (2s, after 3 tries): "r-17".
func describeEntry(e *timeline.Entry) string {
	var notes []string
	note := func(applies bool, text string) {
		if applies {
			notes = append(notes, show.Clean(text))
		}
	}
	name := show.Clean(e.Name)
	if name == "" && e.Task != 0 { // e.What ends with the word "task", so the id can follow it
		name = phrase.NonZero(e.Task)
	}
	note(e.Task != 0 && e.Name != "", fmt.Sprint("task ", e.Task))
	note(e.Kind != timeline.Moment, show.Duration(e.Took()))
	note(e.Why != "", e.Why)
	note(e.Worker != "", "on "+e.Worker)
	note(e.Fence != 0, fmt.Sprint("fence ", e.Fence))
	note(timeline.IsSignal(e.Step.GetKind()) && e.Step.GetIndex() > 0, fmt.Sprint("number ", e.Step.GetIndex()+1))
	note(e.Name != "" && e.Step.GetRequestId() != "", "request "+e.Step.GetRequestId())
	note(e.By != "", "from "+e.Who())
	note(!e.Until.IsZero(), "until "+phrase.Timestamp(timestamppb.New(e.Until)))
	text := strings.Join(slices.DeleteFunc([]string{e.What, name, e.State}, func(s string) bool { return s == "" }), " ")
	if len(notes) > 0 {
		text += " (" + strings.Join(notes, ", ") + ")"
	}
	parts := []string{text}
	for _, value := range []string{describeValue(e.Step), show.Clean(traceback.Headline(e.Text))} {
		if value != "" {
			parts = append(parts, value)
		}
	}
	return strings.Join(parts, ": ")
}

// describeValue formats the value of a step. s may be nil.
func describeValue(s *taskraftv1.Step) string {
	text := DescribeBytes(s.GetResult(), s.GetContentType()) + DescribeBlobs(s.GetResultBlob())
	if kind := s.GetContentType(); text != "" && kind != "" && !strings.HasPrefix(kind, "application/json") && utf8.Valid(s.GetResult()) {
		text += " (" + show.Clean(kind) + ")"
	}
	return text
}

// ordinalSuffix returns a suffix such as " (number 2)", for a workflow that waits more than once
// under the same name: for a repeated signal, or to retry a step. It returns "" for index 0.
func ordinalSuffix(index uint32) string {
	if index == 0 {
		return ""
	}
	return fmt.Sprintf(" (number %d)", index+1)
}
