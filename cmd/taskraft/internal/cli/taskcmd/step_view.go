package taskcmd

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// stepWord is a kind of step for people: sleep, signal or call.
func stepWord(k taskraftv1.StepKind) string {
	if k == taskraftv1.StepKind_STEP_REPEATED_SIGNAL {
		k = taskraftv1.StepKind_STEP_SIGNAL
	}
	return strings.ToLower(strings.TrimPrefix(k.String(), "STEP_"))
}

// shownWaits is how many waits of a task are listed.
const shownWaits = 10

// waitFields are the names and values of the lines that say what an unfinished task waits for.
func waitFields(t *taskraftv1.Task) (fields []string) {
	waits := t.GetWaits()
	if len(waits) == 0 && t.GetParkedFor() != nil { // from an older master
		waits = append(waits, t.GetParkedFor())
	}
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
		if i == shownWaits {
			return append(fields, name, fmt.Sprintf("%d more", len(waits)-i))
		}
		fields = append(fields, name, describeWait(w))
	}
	return fields
}

// describeWait says what a task waits for, and until when.
func describeWait(w *taskraftv1.StepWait) string {
	text := stepWord(w.GetKind()) + " " + show.Clean(w.GetName()) + ordinal(w.GetIndex())
	if w.GetTask() != 0 {
		text += fmt.Sprintf(" (task %d)", w.GetTask())
	}
	text += " since " + phrase.Stamp(w.GetSince())
	if w.GetUntil() != nil {
		text += " until " + phrase.Stamp(w.GetUntil())
	}
	return text
}

// describeSteps prints what a task has behind it.
func describeSteps(w io.Writer, steps []*taskraftv1.Step) error {
	for _, s := range steps {
		what := show.Clean(s.GetName()) + ordinal(s.GetIndex())
		if s.GetKind() != taskraftv1.StepKind_STEP_RUN {
			what = stepWord(s.GetKind()) + " " + what
		}
		if s.GetTask() != 0 {
			what += fmt.Sprintf(" (task %d)", s.GetTask())
		}
		if s.GetSince() != nil {
			what += " (waited " + s.GetTime().AsTime().Sub(s.GetSince().AsTime()).Round(time.Millisecond).String() + ")"
		}
		if s.GetOmitted() {
			what += " (see that task for its result)"
		}
		if s.GetUnreceived() {
			what += " (not received)"
		}
		if s.GetSender() != "" {
			what += " (from " + show.Clean(s.GetSender()) + ")"
		}
		if s.GetFence() != 0 {
			what += fmt.Sprintf(" (fence %d)", s.GetFence())
		}
		if s.GetContentType() != "" && s.GetContentType() != "application/json" {
			what += " (" + show.Clean(s.GetContentType()) + ")"
		}
		failure, trace, _ := strings.Cut(s.GetError(), "\n\nStack trace:\n")
		if s.GetOmitted() && failure == fsm.ErrorTooLarge {
			failure = ""
		}
		for _, left := range []string{DescribeBytes(s.GetResult(), s.GetContentType()), DescribeBlobs(s.GetResultBlob()), show.Clean(failure)} {
			if left != "" {
				what += ": " + left
			}
		}
		if err := show.Line(w, 4, "  %s  step %s", phrase.Stamp(s.GetTime()), what); err != nil {
			return err
		}
		for line := range strings.Lines(trace) {
			if _, err := fmt.Fprintln(w, "     ", show.Clean(strings.TrimRight(line, "\n"))); err != nil {
				return err
			}
		}
	}
	return nil
}

// ordinal tells the later signals, or tries, of a name from the first.
func ordinal(index uint32) string {
	if index == 0 {
		return ""
	}
	return fmt.Sprintf(" (number %d)", index+1)
}
