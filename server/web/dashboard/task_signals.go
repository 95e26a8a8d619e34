package dashboard

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/internal/explain/timeline"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// awaitedSignal is a signal that the task waits for.
type awaitedSignal struct {
	Name    string
	Skipped string // why the handler skipped the previous signal of this name; "" if it did not
	Output  string // the URL of the output that mentions the skipped signal
}

// skippedSignalPattern matches the line that every SDK writes to the output when it skips a signal.
// The page relies on that line because the masters cannot tell whether a handler accepts a value.
var skippedSignalPattern = regexp.MustCompile(`skipped signal (["'].*?["']) number (\d+), which cannot be decoded: (.+)`)

// Signals returns the signals that the task waits for.
func (v *taskView) Signals() (out []awaitedSignal) {
	for _, w := range v.GetWaits() {
		listed := slices.ContainsFunc(out, func(s awaitedSignal) bool { return s.Name == w.GetName() })
		if timeline.IsSignal(w.GetKind()) && v.GetFinishTime() == nil && !listed {
			out = append(out, v.newAwaitedSignal(w))
		}
	}
	return out
}

func (v *taskView) newAwaitedSignal(w *taskraftv1.StepWait) awaitedSignal {
	// The SDKs' message numbers signals from 1, and the wait's index counts from 0. The index is
	// therefore the number of the previous signal.
	previous := strconv.FormatUint(uint64(w.GetIndex()), 10)
	for _, c := range v.Output.Cards {
		var text strings.Builder
		for _, run := range slices.Concat(c.Folded, c.Open) {
			text.WriteString(run.Text)
		}
		for _, m := range skippedSignalPattern.FindAllStringSubmatch(text.String(), -1) {
			if quoted := m[1]; m[2] == previous && (quoted[1:len(quoted)-1] == w.GetName() || quoted == strconv.Quote(w.GetName())) {
				return awaitedSignal{w.GetName(), m[3], outputCardURL(v.GetId(), c.GetFence(), "")}
			}
		}
	}
	return awaitedSignal{Name: w.GetName()}
}
