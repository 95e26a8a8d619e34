package taskview

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/fsm/traceback"
	"github.com/taskraft/taskraft/internal/explain/timeline"
	"github.com/taskraft/taskraft/internal/input/cmdline"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxShownBytes is how much of a payload or result is printed in the format for humans.
const maxShownBytes = 2 << 10

func stateColor(s taskraftv1.TaskState) int {
	switch s {
	case taskraftv1.TaskState_SUCCEEDED:
		return show.Green
	case taskraftv1.TaskState_DEAD:
		return show.Red
	case taskraftv1.TaskState_CANCELLED:
		return show.Faint
	case taskraftv1.TaskState_RUNNING, taskraftv1.TaskState_STOPPING:
		return show.Yellow
	}
	return 0
}

// NewTaskList returns a printer for a list of tasks in the output format of the app.
func NewTaskList(a *app.App) *show.List[*taskraftv1.Task] {
	now := time.Now()
	type T = *taskraftv1.Task
	return show.NewList(a.Printer(), "tasks", FormatID, []show.Column[T]{
		{Head: "ID", Right: true, Cell: FormatID},
		{Head: "STATE", Cell: func(t T) string { return t.GetState().String() }, Tint: func(t T) int { return stateColor(t.GetState()) }},
		{Head: "QUEUE", Cell: func(t T) string { return t.GetSpec().GetQueue() }},
		{Head: "KIND", Drop: 1, Cell: func(t T) string { return t.GetSpec().GetKind() }},
		{Head: "PRI", Drop: 6, Right: true, Cell: func(t T) string { return strconv.Itoa(int(t.GetSpec().GetPriority())) }},
		{Head: "ATTEMPT", Drop: 3, Right: true, Cell: attemptsCell},
		{Head: "AGE", Drop: 2, Right: true, Cell: func(t T) string { return phrase.Since(now, t.GetSubmitTime()) }},
		{Head: "RAN", Drop: 5, Right: true, Cell: func(t T) string { return runTimeCell(t, now) }},
		{Head: "TOOK", Wide: true, Right: true, Cell: func(t T) string { return totalTimeCell(t) }},
		{Head: "FENCE", Right: true, Wide: true, Cell: func(t T) string { return phrase.NonZero(t.GetAttempt().GetFence()) }},
		{Head: "PROGRESS", Room: 24, Wide: true, Cell: func(t T) string { return DescribeProgress(t.GetProgress()) }},
		{Head: "WORKER", Drop: 4, Cell: func(t T) string { return LastWorker(t) }},
		{Head: "TASK", Room: 24, Cell: func(t T) string { return summaryCell(a, t) }},
		{Head: "WHY", Room: 24, Cell: reasonCell},
	})
}

// FormatID returns a task's id as text.
func FormatID(t *taskraftv1.Task) string { return strconv.FormatUint(t.GetId(), 10) }

// attemptsCell formats a task's used and allowed attempts for a list, such as "1/3".
func attemptsCell(t *taskraftv1.Task) string {
	return fmt.Sprintf("%d/%d", timeline.UsedAttempts(t), t.GetSpec().GetMaxAttempts())
}

// describeAttempts returns the attempts of a task in words.
func describeAttempts(t *taskraftv1.Task) string {
	used := timeline.UsedAttempts(t)
	text := fmt.Sprintf("%d of %d, %d failed, %d crashed", used, t.GetSpec().GetMaxAttempts(), t.GetFailures(), t.GetCrashes())
	if used != t.GetAttempts() && !timeline.IsWorkflow(t) {
		text += ", " + phrase.Plural(int(t.GetAttempts()), "assignment")
	}
	return text
}

// reasonCell explains a task's state for a list: why the task is waiting, or its error or reason.
func reasonCell(t *taskraftv1.Task) string {
	if t.GetState() == taskraftv1.TaskState_DEAD && t.GetReplacedBy() != 0 { // mention the replacement first, because no retry can run this task
		return "replaced by task " + phrase.NonZero(t.GetReplacedBy()) + ": " + cmp.Or(t.GetError(), t.GetReason())
	}
	waiting, _ := ExplainWaiting(t)
	text := cmp.Or(waiting, t.GetError(), t.GetReason())
	if t.GetCompensating() {
		return strings.TrimSuffix("compensating: "+text, ": ")
	}
	return text
}

// describeSaga says what a cancellation does to a workflow that is inside a saga.
func describeSaga(t *taskraftv1.Task) string {
	var parts []string
	if t.GetCompensating() {
		parts = append(parts, "compensating; task kill stops that")
	}
	if t.GetInSaga() {
		parts = append(parts, "open; task cancel compensates, task kill does not")
	}
	return strings.Join(parts, ", ")
}

// summaryCell returns a task's command line or payload, truncated to the width of a column unless
// the output is wide.
func summaryCell(a *app.App, t *taskraftv1.Task) string {
	text := cmp.Or(t.GetSummary(), cmdline.Summary(t.GetSpec().GetKind(), t.GetSpec().GetPayload()))
	if a.Config.Output == string(show.Wide) {
		return text
	}
	return show.Truncate(show.Clean(text), 60)
}

// RunTime returns the duration of a task's current or last attempt, and false if there is none.
func RunTime(t *taskraftv1.Task, now time.Time) (time.Duration, bool) {
	if start := t.GetAttempt().GetStartTime(); start != nil {
		return max(now.Sub(start.AsTime()), 0), true
	}
	ended := t.GetEnded()
	if len(ended) == 0 || ended[len(ended)-1].GetStartTime() == nil {
		return 0, false
	}
	last := ended[len(ended)-1]
	return last.GetEndTime().AsTime().Sub(last.GetStartTime().AsTime()), true
}

func runTimeCell(t *taskraftv1.Task, now time.Time) string {
	if d, ok := RunTime(t, now); ok {
		return show.Duration(d)
	}
	return ""
}

// LastWorker returns the worker of a task's current or last attempt.
func LastWorker(t *taskraftv1.Task) string {
	if w := t.GetAttempt().GetWorkerId(); w != "" {
		return w
	}
	if ended := t.GetEnded(); len(ended) > 0 {
		return ended[len(ended)-1].GetWorkerId()
	}
	return ""
}

// totalTimeCell formats the time from a task's submission to its finish, or returns "" if the task
// is unfinished.
func totalTimeCell(t *taskraftv1.Task) string {
	if t.GetFinishTime() == nil {
		return ""
	}
	return show.Duration(t.GetFinishTime().AsTime().Sub(t.GetSubmitTime().AsTime()))
}

// PrintTask prints one task in full.
func PrintTask(a *app.App, t *taskraftv1.Task) error {
	return a.Printer().PrintObject(t, FormatID(t), func(w io.Writer) error { return DescribeTask(w, t) })
}

// DescribeTask writes the details that `task get` shows for a task.
func DescribeTask(w io.Writer, t *taskraftv1.Task) error {
	return DescribeTaskWithFacts(w, t, timeline.Facts{})
}

// DescribeTaskWithFacts is like DescribeTask, and adds the facts that only the events of the task have.
func DescribeTaskWithFacts(w io.Writer, t *taskraftv1.Task, facts timeline.Facts) error {
	generation, eligible := "", ""
	if t.GetGeneration() > 1 {
		generation = fmt.Sprintf(" (generation %d)", t.GetGeneration())
	}
	if t.GetState() == taskraftv1.TaskState_SCHEDULED && t.GetParkedFor() == nil && !t.GetHeld() && t.GetHeldBy() == "" {
		eligible = phrase.Timestamp(t.GetEligibleTime())
	}
	if err := show.Fields(w, slices.Concat([]string{
		"task", FormatID(t) + generation,
		"state", t.GetState().String(),
		"saga", describeSaga(t),
		"scheduled for", t.GetScheduledFor(),
		"archived", archivedText(t),
		"waits behind", describeBlockingTask(t),
		"replaced by", describeReplacement(t),
		"successor", phrase.NonZero(t.GetSuccessor()),
		"waits for a worker", show.Clean(t.GetWaitsForWorker()),
		"held by", t.GetHeldBy(),
		"upload held by", t.GetUploadHeldBy(),
		"full queue", t.GetFullQueue(),
	}, runningStepFields(t), waitFields(t), []string{
		"reason", show.Clean(t.GetReason()),
		"error", show.Clean(traceback.Headline(t.GetError())),
		"error group", describeErrorGroup(t),
		"last progress", DescribeProgress(timeline.LastProgress(t)),
		"attempts", describeAttempts(t),
		"submitted", phrase.Timestamp(t.GetSubmitTime()),
		"not before", eligible,
		"expires", phrase.Timestamp(t.GetExpireTime()),
		"deadline", phrase.Timestamp(t.GetDeadlineTime()),
		"ended", phrase.Timestamp(t.GetFinishTime()),
		"kept until", phrase.Timestamp(t.GetKeptUntil()),
		"schedule", t.GetSchedule(),
		"nominal time", phrase.Timestamp(t.GetFireTime()),
		"gpus", strings.Trim(fmt.Sprint(t.GetAttempt().GetGpus()), "[]"),
		"batch", phrase.NonZero(t.GetBatch()),
		"follows", describeFollowUpOrigin(t),
		"called by", phrase.NonZero(t.GetCaller()),
		"workers", DescribeTargets(t.GetBroadcast()),
		"part of", describeBroadcastTarget(t.GetTargetOf()),
	}, attemptFields(t), taskSpecFields(t), []string{
		"result type", show.Clean(t.GetResultContentType()),
		"result", describeResult(t),
	})...); err != nil {
		return err
	}
	if err := describeError(w, t.GetError()); err != nil {
		return err
	}
	describePast := describeEndedAttempts
	if flow := timeline.BuildWorkflow(t, facts, time.Now()); flow != nil {
		describePast = func(w io.Writer, _ *taskraftv1.Task) error { return describeWorkflow(w, flow) }
	}
	if err := describePast(w, t); err != nil {
		return err
	}
	if err := describeLateResults(w, t); err != nil {
		return err
	}
	return describeTimeoutAdvice(w, t)
}

// describeError prints a multi-line error, such as a stack trace, in full. It prints nothing for a
// single line.
func describeError(w io.Writer, message string) error {
	message = strings.TrimSpace(message)
	if !strings.Contains(message, "\n") {
		return nil
	}
	if _, err := fmt.Fprintln(w, "error in full:"); err != nil {
		return err
	}
	return printIndented(w, 2, message)
}

// printIndented prints a user's text line by line. It does not wrap the lines, because the columns
// of a stack trace matter.
func printIndented(w io.Writer, indent int, text string) error {
	for line := range strings.Lines(text) {
		line = strings.Repeat(" ", indent) + show.Clean(strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", "    "))
		if _, err := fmt.Fprintln(w, strings.TrimRight(line, " ")); err != nil {
			return err
		}
	}
	return nil
}

// tracePrinter prints the lines of an error after the first line. It skips an error that equals the
// previous one.
type tracePrinter struct{ last string }

func (p *tracePrinter) printRest(w io.Writer, indent int, message string) error {
	if message == "" || message == p.last {
		return nil
	}
	p.last = message
	_, rest, _ := strings.Cut(strings.TrimSpace(message), "\n")
	return printIndented(w, indent, strings.TrimLeft(rest, "\r\n"))
}

func describeResult(t *taskraftv1.Task) string {
	text := DescribeBytes(t.GetResult(), t.GetResultContentType()) + DescribeBlobs(t.GetResultBlob())
	if t.GetResultRestricted() {
		text += "(restricted)"
	}
	return text
}

// taskSpecFields returns the SpecFields of a task, adjusted for the task's current state.
func taskSpecFields(t *taskraftv1.Task) []string {
	fields := removeField(SpecFields(t.GetSpec()), "max attempts") // already shown in the "attempts" field
	if t.GetKeptUntil() != nil || t.GetState() == taskraftv1.TaskState_DEAD {
		// Omit the task's own retention period, which could mislead: a DEAD task can be kept
		// longer, and otherwise "kept until" shows the actual time.
		fields = removeField(fields, "kept for")
	}
	if i := slices.Index(fields, "after"); i >= 0 && t.GetWaitsFor() > 0 {
		fields[i+1] += fmt.Sprintf(" (%d unfinished)", t.GetWaitsFor())
	}
	return fields
}

// attemptFields returns alternating labels and values that describe the task's current attempt, or
// nil if there is none.
func attemptFields(t *taskraftv1.Task) []string {
	a := t.GetAttempt()
	if a == nil {
		return nil
	}
	label := "attempt"
	// A workflow's attempt number also grows each time it is suspended and resumed, so it is
	// labelled "run".
	if timeline.IsWorkflow(t) {
		label = "run"
	}
	return []string{
		"running at", fmt.Sprintf("%s since %s", show.Clean(a.GetWorkerId()), phrase.Timestamp(a.GetStartTime())),
		label, strconv.Itoa(int(a.GetNumber())),
		"fence", phrase.NonZero(a.GetFence()),
		"progress", DescribeProgress(t.GetProgress()),
		"deadline", phrase.Timestamp(a.GetDeadline()),
	}
}

// describeEndedAttempts prints a task's past attempts, oldest first.
func describeEndedAttempts(w io.Writer, t *taskraftv1.Task) error {
	if len(t.GetEnded()) > 0 {
		if _, err := fmt.Fprintln(w, "past attempts, oldest first:"); err != nil {
			return err
		}
	}
	traces := tracePrinter{last: t.GetError()}
	for _, e := range t.GetEnded() {
		ran := ""
		if e.GetStartTime() != nil {
			ran = " after " + show.Duration(e.GetEndTime().AsTime().Sub(e.GetStartTime().AsTime()))
		}
		if p := e.GetProgress(); p != nil {
			ran += ", at " + DescribeProgress(p)
		}
		if err := show.Line(w, 4, "  %s  on %s (fence %d): %s%s %s", phrase.Timestamp(e.GetEndTime()), show.Clean(e.GetWorkerId()),
			e.GetFence(), e.GetCause(), ran, show.Clean(traceback.Headline(e.GetError()))); err != nil {
			return err
		}
		if err := traces.printRest(w, 6, e.GetError()); err != nil {
			return err
		}
	}
	return nil
}

// describeLateResults prints the results that were not accepted because they arrived too late.
func describeLateResults(w io.Writer, t *taskraftv1.Task) error {
	for _, s := range t.GetSuperseded() {
		cut := ""
		if s.GetTruncated() {
			cut = " … (truncated)"
		}
		if err := show.Line(w, 4, "  %s  on %s (fence %d): result arrived too late (%s): %s%s", phrase.Timestamp(s.GetTime()), show.Clean(s.GetWorkerId()),
			s.GetFence(), s.GetOutcome(), DescribeBytes(s.GetResult(), ""), cut); err != nil {
			return err
		}
	}
	return nil
}

// traceID extracts the trace id, by which users search for a trace, from a W3C traceparent.
func traceID(parent string) string {
	parts := strings.Split(parent, "-")
	if len(parts) < 2 {
		return ""
	}
	return parts[1]
}

// LabelsText formats labels for a table.
func LabelsText(labels map[string]string) string {
	var out []string
	for _, key := range app.SortedKeys(labels) {
		out = append(out, key+"="+labels[key])
	}
	return strings.Join(out, ", ")
}

// DescribeBytes returns UTF-8 data as text, truncated to maxShownBytes. It describes any other data
// by its size and content type.
func DescribeBytes(data []byte, contentType string) string {
	switch {
	case len(data) == 0:
		return ""
	case !utf8.Valid(data):
		return fmt.Sprintf("%d bytes %s", len(data), show.Clean(contentType))
	case len(data) > maxShownBytes:
		return show.Clean(string(data[:maxShownBytes])) + fmt.Sprintf("… (%d bytes)", len(data))
	}
	return show.Clean(string(data))
}

// archivedText describes whether a task is archived, and whether its data was dropped. It returns
// "" for a task that is not archived.
func archivedText(t *taskraftv1.Task) string {
	switch {
	case t.GetPayloadRemoved():
		return "yes, without its payload, result and steps"
	case t.GetArchived():
		return "yes"
	}
	return ""
}

// DescribeProgress formats an attempt's progress as one line.
func DescribeProgress(p *taskraftv1.Progress) string {
	if p == nil {
		return ""
	}
	text := fmt.Sprintf("%.0f%%", 100*p.GetFraction())
	if p.GetTotal() > 0 {
		text += fmt.Sprintf(" (%d of %d)", p.GetDone(), p.GetTotal())
	}
	if p.GetMessage() != "" {
		text += " " + show.Clean(p.GetMessage())
	}
	return text
}
