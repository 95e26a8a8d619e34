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

// pairSeparator joins a feature and an action into the name of a pair.
//
// Most bugs occur where two features interact. A pair combines a feature, which is a task option or
// a queue setting, with an operator's action. It is covered once the action has changed a task that
// has the option, or whose queue has the setting. The features are the fields of the log's
// messages, so a new field is included without being listed here.

const pairSeparator = " × "

// operatorActions lists the actions that operators apply to tasks.
var operatorActions = []string{
	"cancel", "kill", "retry", "retry with changes", "update", "move", "delete", "replace", "signal",
	"bulk cancel", "bulk update", "bulk retry", "retry dead", "cancel batch", "remove worker", "pause", "set queue",
}

// unmodelledFeatures lists the features that the model does not cover. The randomized tests of
// package fsm cover them. The options for output affect no decision of the state machine.
var unmodelledFeatures = []string{"queue.retain_bytes", "queue.retain_dead_bytes", "queue.keep_output", "task.complete_output"}

// impossiblePairs maps task options to the operator actions that can never apply to a task with
// that option.
var impossiblePairs = map[string][]string{
	"task.broadcast":  {"retry with changes", "update", "move", "replace", "signal", "bulk update", "remove worker"},
	"task.replace":    {"cancel batch"},
	"task.at_latest":  {"cancel batch"},
	"task.request_id": {"cancel batch"},
}

// featureNames returns the names of all task options and queue settings.
func featureNames() (names []string) {
	for prefix, m := range map[string]proto.Message{"task.": new(fsmpb.TaskSpec), "queue.": new(fsmpb.QueueSettings)} {
		fields := m.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			names = append(names, prefix+string(fields.Get(i).Name()))
		}
	}
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool { return name == "task.content_digest" })
}

// featuresSetIn returns the names of the task options or queue settings that a message sets, each
// with the given prefix.
func featuresSetIn(prefix string, m proto.Message) (names []string) {
	m.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if off := (f.Kind() == protoreflect.BoolKind && !v.Bool()) || (f.Name() == "ordered" && v.Uint() == 0); !off {
			names = append(names, prefix+string(f.Name()))
		}
		return true
	})
	return names
}

// causingAction returns the operator's action that caused a task's event, or "".
func causingAction(e fsm.Event, c *fsmpb.Command) string {
	stopped := e.Kind == fsm.TaskFinished || e.Kind == fsm.TaskStopping
	retried := e.Kind == fsm.TaskReady || e.Kind == fsm.TaskScheduled
	switch {
	case e.Changed&fsm.ChangedQueue != 0:
		return "move"
	case e.Kind == fsm.TaskReplaced, c.GetSubmit() != nil && e.Task.Reason == fsm.ReasonReplaced:
		return "replace"
	case c.GetCancel() != nil && stopped:
		return "cancel"
	case c.GetKill() != nil && stopped:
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
	case c.GetCancelBatch() != nil && stopped:
		return "cancel batch"
	case c.GetRemoveWorker() != nil && retried:
		return "remove worker"
	}
	return ""
}

// coverPairs records which operator actions an entry has applied to tasks, paired with each option
// of those tasks and each setting of their queues.
func (env *simEnv) coverPairs(done *fsm.Applied, commands []*fsmpb.Command) {
	for _, e := range done.Events {
		c := commands[e.Command]
		switch {
		case e.Task != nil:
			env.coverPair(e.Task, causingAction(e, c))
		case e.Kind == fsm.QueueChanged && (c.GetSetQueue().GetPaused() || c.GetSetQueue().GetSettings() != nil):
			action := map[bool]string{true: "pause", false: "set queue"}[c.GetSetQueue().GetPaused()]
			unfinished := &fsmpb.TaskFilter{Queue: e.Name, States: []uint32{uint32(fsm.Scheduled), uint32(fsm.Ready), uint32(fsm.Running)}}
			for t := range env.table.Find(unfinished, 0) {
				env.coverPair(t, action)
			}
		}
	}
	for i, r := range done.Results {
		for j, spec := range commands[i].GetSubmit().GetTasks() {
			if r.Outcome == fsm.Accepted && len(r.Outcomes) > j && r.Outcomes[j] != fsm.Existing {
				env.options[r.IDs[j]] = featuresSetIn("task.", spec)
			}
		}
	}
}

func (env *simEnv) coverPair(t *fsm.Task, action string) {
	if action == "" {
		return
	}
	names := env.options[t.ID]
	if q := env.table.Queue(t.Queue); q != nil {
		names = slices.Concat(names, featuresSetIn("queue.", q.Settings))
	}
	for _, name := range names {
		env.cover[name+pairSeparator+action]++
	}
}

// MissedPairs returns the possible combinations of a task option or queue setting with an
// operator's action that no seed has covered. It also returns the number of possible combinations.
func (s *Summary) MissedPairs() (missed []string, possible int) {
	for _, name := range featureNames() {
		for _, action := range operatorActions {
			if slices.Contains(unmodelledFeatures, name) || slices.Contains(impossiblePairs[name], action) {
				continue
			}
			possible++
			if s.Cover[name+pairSeparator+action] == 0 {
				missed = append(missed, name+pairSeparator+action)
			}
		}
	}
	return missed, possible
}

// printPairs writes how many pairs were covered. If withTable is set, it also writes the count of
// each pair.
func (s *Summary) printPairs(w io.Writer, withTable bool) {
	if withTable {
		for i, action := range operatorActions {
			fmt.Fprintf(w, "  %2d: %s\n", i+1, action)
		}
		fmt.Fprintf(w, "  %-26s", "")
		for i := range operatorActions {
			fmt.Fprintf(w, " %6d", i+1)
		}
		for _, name := range featureNames() {
			fmt.Fprintf(w, "\n  %-26s", name)
			for _, action := range operatorActions {
				fmt.Fprintf(w, " %6d", s.Cover[name+pairSeparator+action])
			}
		}
		fmt.Fprintln(w)
	}
	missed, possible := s.MissedPairs()
	fmt.Fprintf(w, "sim: %d of %d pairs of a feature and an operator's action covered; not drawn: %s\n", possible-len(missed), possible, strings.Join(unmodelledFeatures, ", "))
	if len(missed) > 0 && s.Complete {
		fmt.Fprintf(w, "sim:   not covered: %s\n", strings.Join(missed, ", "))
	}
}
