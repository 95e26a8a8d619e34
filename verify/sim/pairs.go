package sim

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Most faults lie where two features meet. A pair is a feature, which is a task option or a queue setting,
// and an operator's action. It is covered when the action has changed a task that has the option, or whose
// queue has the setting. The features are the fields of the log's messages, so a new one is demanded
// without being listed here.

const times = " × "

// actions are what operators do to tasks.
var actions = []string{
	"cancel", "kill", "retry", "retry with changes", "update", "move", "delete", "replace", "signal",
	"bulk cancel", "bulk update", "bulk retry", "retry dead", "cancel batch", "remove worker", "pause", "set queue",
}

// notDrawn are the features that the model does not cover. The random tests of package fsm have them.
// The state machine decides nothing by the options for output.
var notDrawn = []string{"queue.retain_bytes", "queue.retain_dead_bytes", "queue.keep_output", "task.complete_output"}

// impossible are the pairs that cannot occur: feature → actions.
var impossible = map[string][]string{
	"task.broadcast":  {"retry with changes", "update", "move", "replace", "signal", "bulk update", "remove worker"},
	"task.replace":    {"cancel batch"},
	"task.at_latest":  {"cancel batch"},
	"task.request_id": {"cancel batch"},
}

// features returns the names of all task options and queue settings.
func features() (names []string) {
	for prefix, m := range map[string]proto.Message{"task.": new(fsmpb.TaskSpec), "queue.": new(fsmpb.QueueSettings)} {
		fields := m.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			names = append(names, prefix+string(fields.Get(i).Name()))
		}
	}
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool { return name == "task.content_digest" })
}

// setIn returns the features that a message sets.
func setIn(prefix string, m proto.Message) (names []string) {
	m.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if off := f.Kind() == protoreflect.BoolKind && !v.Bool() || f.Name() == "ordered" && v.Uint() == 0; !off {
			names = append(names, prefix+string(f.Name()))
		}
		return true
	})
	return names
}

// actionOf names the action that has caused an event of a task; "": none has.
func actionOf(e fsm.Event, c *fsmpb.Command) string {
	ended, retried := e.Kind == fsm.TaskFinished || e.Kind == fsm.TaskStopping, e.Kind == fsm.TaskReady || e.Kind == fsm.TaskScheduled
	switch {
	case e.Changed&fsm.ChangedQueue != 0:
		return "move"
	case e.Kind == fsm.TaskReplaced, c.GetSubmit() != nil && e.Task.Reason == fsm.ReasonReplaced:
		return "replace"
	case c.GetCancel() != nil && ended:
		return "cancel"
	case c.GetKill() != nil && ended:
		return "kill"
	case c.GetRetry() != nil && e.Kind == fsm.TaskUpdated:
		return "retry with changes"
	case c.GetRetry() != nil && retried:
		return "retry"
	case c.GetUpdate() != nil && e.Kind == fsm.TaskUpdated:
		return "update"
	case c.GetDelete() != nil && e.Kind == fsm.TaskTrimmed:
		return "delete"
	case c.GetSignal() != nil && e.Kind == fsm.StepRecorded:
		return "signal"
	case c.GetSweep() != nil && e.Kind != fsm.TaskTrimmed:
		return "bulk " + fsm.SweepAction(c.GetSweep().GetAction()).String()
	case c.GetRetryDead() != nil && retried:
		return "retry dead"
	case c.GetCancelBatch() != nil && ended:
		return "cancel batch"
	case c.GetRemoveWorker() != nil && retried:
		return "remove worker"
	}
	return ""
}

// countPairs counts the pairs that an entry has covered.
func (env *simEnv) countPairs(done *fsm.Applied, commands []*fsmpb.Command) {
	for _, e := range done.Events {
		c := commands[e.Command]
		switch {
		case e.Task != nil:
			env.countPair(e.Task, actionOf(e, c))
		case e.Kind == fsm.QueueChanged && (c.GetSetQueue().GetPaused() || c.GetSetQueue().GetSettings() != nil):
			action := map[bool]string{true: "pause", false: "set queue"}[c.GetSetQueue().GetPaused()]
			unfinished := &fsmpb.TaskFilter{Queue: e.Name, States: []uint32{uint32(fsm.Scheduled), uint32(fsm.Ready), uint32(fsm.Running)}}
			for t := range env.table.Find(unfinished, 0) {
				env.countPair(t, action)
			}
		}
	}
	for i, r := range done.Results {
		for j, spec := range commands[i].GetSubmit().GetTasks() {
			if r.Outcome == fsm.Accepted && len(r.Outcomes) > j && r.Outcomes[j] != fsm.Existing {
				env.options[r.IDs[j]] = setIn("task.", spec)
			}
		}
	}
}

func (env *simEnv) countPair(t *fsm.Task, action string) {
	if action == "" {
		return
	}
	names := env.options[t.ID]
	if q := env.table.Queue(t.Queue); q != nil {
		names = slices.Concat(names, setIn("queue.", q.Settings))
	}
	for _, name := range names {
		env.cover[name+times+action]++
	}
}

// MissedPairs returns the pairs that are possible and were not covered, and how many are possible.
func (s *Summary) MissedPairs() (missed []string, possible int) {
	for _, name := range features() {
		for _, action := range actions {
			if slices.Contains(notDrawn, name) || slices.Contains(impossible[name], action) {
				continue
			}
			if possible++; s.Cover[name+times+action] == 0 {
				missed = append(missed, name+times+action)
			}
		}
	}
	return missed, possible
}

// printPairs writes how many pairs were covered, and with table set how often each was.
func (s *Summary) printPairs(w io.Writer, table bool) {
	if table {
		for i, action := range actions {
			fmt.Fprintf(w, "  %2d: %s\n", i+1, action)
		}
		fmt.Fprintf(w, "  %-26s", "")
		for i := range actions {
			fmt.Fprintf(w, " %6d", i+1)
		}
		for _, name := range features() {
			fmt.Fprintf(w, "\n  %-26s", name)
			for _, action := range actions {
				fmt.Fprintf(w, " %6d", s.Cover[name+times+action])
			}
		}
		fmt.Fprintln(w)
	}
	missed, possible := s.MissedPairs()
	fmt.Fprintf(w, "sim: %d of %d pairs of a feature and an operator's action covered; not drawn: %s\n", possible-len(missed), possible, strings.Join(notDrawn, ", "))
	if len(missed) > 0 && s.Complete {
		fmt.Fprintf(w, "sim:   not covered: %s\n", strings.Join(missed, ", "))
	}
}
