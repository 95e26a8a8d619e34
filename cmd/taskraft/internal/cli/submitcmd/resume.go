package submitcmd

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/rpc/reason"
)

// resumePosition records how far a submit of files got. It is the value of --continue.
//
// done is the number of tasks that the masters have accepted. If the outcome of the next call is
// unknown, unconfirmedCount is the number of tasks in that call. groupID is the request id by which
// that call can be recognized, or "" if it had none.
type resumePosition struct {
	done, unconfirmedCount int
	groupID                string
}

var resumePositionPattern = regexp.MustCompile(`^(\d{1,12})(?:\+(\d{1,3})@([A-Z2-7]{26}))?$`)

// Set parses the format that String returns.
func (p *resumePosition) Set(texts []string) error {
	m := resumePositionPattern.FindStringSubmatch(texts[0])
	if m == nil {
		return &settings.Invalid{Problem: "not a resume position", Want: "the position printed by the interrupted submit", Do: "copy it from that output"}
	}
	p.done, _ = strconv.Atoi(m[1])
	p.unconfirmedCount, _ = strconv.Atoi(m[2])
	p.groupID = m[3]
	return nil
}

func (p *resumePosition) String() string {
	switch {
	case *p == resumePosition{}:
		return ""
	case p.unconfirmedCount == 0:
		return strconv.Itoa(p.done)
	}
	return fmt.Sprintf("%d+%d@%s", p.done, p.unconfirmedCount, p.groupID)
}

// fileProgress tracks a submitter's position in its input files.
type fileProgress struct {
	start         resumePosition // the position at which this submit resumes
	current       resumePosition
	lastSubmitted Location // the location of the last submitted task
	tasksRead     int      // includes the tasks that earlier submits have sent
	// unconfirmedTasks collects, as they are read again, the tasks that an earlier submit sent in a
	// call whose response was lost.
	unconfirmedTasks []fileTask
}

// resume makes the submitter skip the tasks that an earlier submit of the same files has sent.
func (s *submitter) resume(from resumePosition) { s.progress.start, s.progress.current = from, from }

// addFromFile adds the next task of the files. It skips the tasks that the masters accepted from an
// earlier submit. If the response to that submit's last call was lost, it first collects all tasks
// of that call, and then finds out whether they must be sent again.
func (s *submitter) addFromFile(ctx context.Context, t fileTask) error {
	f := &s.progress
	f.tasksRead++
	unconfirmedEnd := f.start.done + f.start.unconfirmedCount
	switch {
	case f.tasksRead <= f.start.done:
		f.lastSubmitted = t.location
		return nil
	case f.tasksRead > unconfirmedEnd:
		return s.add(ctx, t.Task, t.location)
	}
	f.unconfirmedTasks = append(f.unconfirmedTasks, t)
	if f.tasksRead < unconfirmedEnd {
		return nil
	}
	return s.resubmitUnconfirmedIfLost(ctx)
}

// sendGroup submits a group of tasks in one call. If the tasks come from files, it tags the group
// by using id as a request id. Should the response be lost, a later submit can then find out
// whether the group was accepted.
func (s *submitter) sendGroup(ctx context.Context, group []client.Task, locations []Location, id string) ([]client.Receipt, error) {
	if len(locations) == 0 {
		return s.client.SubmitMany(ctx, group)
	}
	assignGroupID(group, id)
	receipts, err := s.client.SubmitMany(ctx, group)
	if err == nil {
		s.progress.current = resumePosition{done: s.progress.current.done + len(group)}
		s.progress.lastSubmitted = locations[len(locations)-1]
	} else if errors.Is(err, client.ErrUncertain) {
		s.progress.current.unconfirmedCount = len(group)
		s.progress.current.groupID = id
	}
	return receipts, err
}

// indexOfTaskToTag returns the index of the task that will carry the request id of the whole group,
// or -1 if no task can. The masters know that id if and only if they have accepted the group.
//
// It chooses the first task that has neither a request id nor a unique key. A task with a unique
// key is unsuitable: it is not created while another task holds the key, and the masters then do
// not store its request id.
func indexOfTaskToTag(group []client.Task) int {
	return slices.IndexFunc(group, func(t client.Task) bool { return t.RequestID == "" && t.UniqueKey == "" })
}

// assignGroupID sets id as the request id of one task in the group, which indexOfTaskToTag chooses.
// If no task is suitable, each task without a request id gets one that is derived from id. A unique
// key alone would not stop a retry from running the task again, because the key is released when
// its task finishes.
func assignGroupID(group []client.Task, id string) {
	if i := indexOfTaskToTag(group); i >= 0 {
		group[i].RequestID = id
		return
	}
	for i := range group {
		if group[i].RequestID == "" {
			group[i].RequestID = fmt.Sprintf("%s-%d", id, i)
		}
	}
}

// resubmitUnconfirmedIfLost finds out whether the masters accepted the last call of an earlier
// submit, and sends that call's tasks again if they did not. It uses the same request id as that
// call, so that it can itself be interrupted and repeated.
func (s *submitter) resubmitUnconfirmedIfLost(ctx context.Context) error {
	f := &s.progress
	group := make([]client.Task, len(f.unconfirmedTasks))
	locations := make([]Location, len(f.unconfirmedTasks))
	for i, t := range f.unconfirmedTasks {
		group[i], locations[i] = t.Task, t.location
	}
	f.unconfirmedTasks = nil
	if i := indexOfTaskToTag(group); i >= 0 {
		accepted, err := s.wasTaggedTaskAccepted(ctx, group[i], locations[i])
		if err != nil {
			return err
		}
		if accepted {
			f.current = resumePosition{done: f.tasksRead}
			f.lastSubmitted = locations[len(locations)-1]
			s.app.Info("%s up to %s were already submitted", phrase.Plural(len(group), "task"), f.lastSubmitted)
			return nil
		}
		f.current = resumePosition{done: f.start.done}
	}
	ctx, cancel := s.app.CallContext(ctx)
	defer cancel()
	receipts, err := s.sendGroup(ctx, group, locations, f.start.groupID)
	if err != nil {
		return addLocationsToError(err, locations)
	}
	return s.recordReceipts(receipts)
}

// wasTaggedTaskAccepted reports whether the masters have accepted t, the task that carried the
// request id of an earlier call whose response was lost. It finds out by submitting t and a
// different task with that same request id. The masters always reject such a call, so it creates
// nothing, and their error says which existing task has the request id.
func (s *submitter) wasTaggedTaskAccepted(ctx context.Context, t client.Task, location Location) (bool, error) {
	ctx, cancel := s.app.CallContext(ctx)
	defer cancel()
	id := s.progress.start.groupID
	t.RequestID = id
	different := t // it must keep the queue and kind, to which a request id belongs
	different.Timeout = time.Minute
	if t.Timeout == different.Timeout {
		different.Timeout = time.Second
	}
	_, err := s.client.SubmitMany(ctx, []client.Task{t, different})
	rejection, ok := errors.AsType[*client.Error](err)
	switch {
	case !ok || rejection.Reason != reason.RequestIDConflict:
		return false, addLocationsToError(err, []Location{location})
	case rejection.Metadata["item"] == "0":
		return false, exit.With(exit.Conflict, "", "%s: this task differs from the one submitted earlier: resume with the same files and flags", location)
	}
	return rejection.Metadata["id"] != "0", nil
}

// checkStartReached returns an error if the files ended before the resume position.
func (f *fileProgress) checkStartReached() error {
	if needed := f.start.done + f.start.unconfirmedCount; f.tasksRead < needed {
		return exit.With(exit.Usage, "", "--continue %s: the files have %s: resume with the same files", &f.start, phrase.Plural(f.tasksRead, "task"))
	}
	return nil
}

// printResumeHint prints how far the files have been submitted, and how to resume.
func (f *fileProgress) printResumeHint(a *app.App) {
	if f.current == (resumePosition{}) {
		return
	}
	if f.current.done > 0 && f.tasksRead >= f.current.done {
		a.Info("submitted up to %s", f.lastSubmitted)
	}
	if f.current.unconfirmedCount > 0 && f.current.groupID == "" {
		a.Info("it is unknown whether the next %s arrived: the masters had no room to store a request id for them", phrase.Plural(f.current.unconfirmedCount, "task"))
		hint := fmt.Sprintf("taskraft task list\nif the tasks are there, resume with --continue %d; if not, resume with --continue %d",
			f.current.done+f.current.unconfirmedCount, f.current.done)
		a.PrintHint(hint, "")
		return
	}
	a.PrintHint("run the command again with --continue "+f.current.String(), "")
}

// taskIndexPattern matches a reference to one task of a call in a master's error message.
var taskIndexPattern = regexp.MustCompile(`tasks\[(\d+)\](\.?)`)

// addLocationsToError replaces each task index in the message of err with that task's location in
// the files.
func addLocationsToError(err error, locations []Location) error {
	if err == nil || len(locations) == 0 {
		return err
	}
	text := err.Error()
	if e, ok := errors.AsType[*client.Error](err); ok {
		text = e.Message
		if index := e.Metadata["item"]; index != "" && !taskIndexPattern.MatchString(text) {
			text = "tasks[" + index + "]." + text
		}
	}
	named := taskIndexPattern.ReplaceAllStringFunc(text, func(found string) string {
		m := taskIndexPattern.FindStringSubmatch(found)
		n, err := strconv.Atoi(m[1])
		if err != nil || n >= len(locations) {
			return found
		}
		if m[2] != "" {
			return locations[n].String() + ": "
		}
		return locations[n].String()
	})
	if named == text {
		return err
	}
	f := *exit.Classify(err)
	f.Err = errors.New(strings.TrimSpace(named))
	return &f
}
