package submitcmd

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/rpc/reason"
)

// resumePosition is how far a submit of files came: that many tasks are done. Of that many more it is not known, but
// they were sent in one call, marked with this id; "": without one.
type resumePosition struct {
	done, uncertain int
	groupID         string
}

var resumePositionPattern = regexp.MustCompile(`^(\d{1,12})(?:\+(\d{1,3})@([A-Z2-7]{26}))?$`)

// Set reads what String has written.
func (p *resumePosition) Set(texts []string) error {
	m := resumePositionPattern.FindStringSubmatch(texts[0])
	if m == nil {
		return &settings.Invalid{Problem: "not a resume position", Want: "the position printed by the interrupted submit", Do: "copy it from that output"}
	}
	p.done, _ = strconv.Atoi(m[1])
	p.uncertain, _ = strconv.Atoi(m[2])
	p.groupID = m[3]
	return nil
}

func (p *resumePosition) String() string {
	switch {
	case *p == resumePosition{}:
		return ""
	case p.uncertain == 0:
		return strconv.Itoa(p.done)
	}
	return fmt.Sprintf("%d+%d@%s", p.done, p.uncertain, p.groupID)
}

// fileProgress is what a submitter knows of the files that its tasks are from.
type fileProgress struct {
	start          resumePosition // where this submit goes on
	current        resumePosition
	lastSubmitted  Location   // of the task that was submitted last
	tasksRead      int        // tasks, also those that earlier submits have done
	uncertainGroup []fileTask // the group whose answer an earlier submit has lost, as far as it is read
}

// resume leaves out what an earlier submit of the same files has done.
func (s *submitter) resume(from resumePosition) { s.progress.start, s.progress.current = from, from }

// addFromFile adds a task of a file.
func (s *submitter) addFromFile(ctx context.Context, t fileTask) error {
	f := &s.progress
	f.tasksRead++
	uncertainEnd := f.start.done + f.start.uncertain
	switch {
	case f.tasksRead <= f.start.done:
		f.lastSubmitted = t.location
		return nil
	case f.tasksRead > uncertainEnd:
		return s.add(ctx, t.Task, t.location)
	}
	f.uncertainGroup = append(f.uncertainGroup, t)
	if f.tasksRead < uncertainEnd {
		return nil
	}
	return s.resolveUncertainGroup(ctx)
}

// sendGroup submits a group of tasks. One from files gets an id, so that a later submit can find out whether the group was
// accepted if this one does not learn it.
func (s *submitter) sendGroup(ctx context.Context, group []client.Task, locations []Location, id string) ([]client.Receipt, error) {
	if len(locations) == 0 {
		return s.client.SubmitMany(ctx, group)
	}
	assignGroupID(group, id)
	receipts, err := s.client.SubmitMany(ctx, group)
	full, ok := errors.AsType[*client.Error](err)
	if ok && full.Reason == reason.RequestIDsFull && s.progress.current.uncertain == 0 && removeGroupID(group, id) {
		id = ""
		receipts, err = s.client.SubmitMany(ctx, group)
	}
	if err == nil {
		s.progress.current = resumePosition{done: s.progress.current.done + len(group)}
		s.progress.lastSubmitted = locations[len(locations)-1]
	} else if errors.Is(err, client.ErrUncertain) {
		s.progress.current.uncertain, s.progress.current.groupID = len(group), id
	}
	return receipts, err
}

// witnessIndex is the place of the first task that is there, with its request id, if and only if its group was accepted;
// -1: there is none. A task with a unique key is not created while another one holds the key, and masters do not
// remember its request id then.
func witnessIndex(group []client.Task) int {
	return slices.IndexFunc(group, func(t client.Task) bool { return t.RequestID == "" && t.UniqueKey == "" })
}

// assignGroupID gives the id to the witness of a group. Without one, each task gets an id of its own: a unique key is free again
// when its task has ended, and does not keep a repeat from running it once more.
func assignGroupID(group []client.Task, id string) {
	if i := witnessIndex(group); i >= 0 {
		group[i].RequestID = id
		return
	}
	for i := range group {
		if group[i].RequestID == "" {
			group[i].RequestID = fmt.Sprintf("%s-%d", id, i)
		}
	}
}

// removeGroupID takes back what mark has done, and reports whether that was anything.
func removeGroupID(group []client.Task, id string) (changed bool) {
	for i := range group {
		if strings.HasPrefix(group[i].RequestID, id) {
			group[i].RequestID, changed = "", true
		}
	}
	return changed
}

// resolveUncertainGroup finds out whether the group is there that an earlier submit has sent last, and else submits it. It has the same
// id again, so that this can be repeated, too.
func (s *submitter) resolveUncertainGroup(ctx context.Context) error {
	f := &s.progress
	group, locations := make([]client.Task, len(f.uncertainGroup)), make([]Location, len(f.uncertainGroup))
	for i, t := range f.uncertainGroup {
		group[i], locations[i] = t.Task, t.location
	}
	f.uncertainGroup = nil
	if i := witnessIndex(group); i >= 0 {
		accepted, err := s.isWitnessAccepted(ctx, group[i], locations[i])
		if err != nil {
			return err
		}
		if accepted {
			f.current, f.lastSubmitted = resumePosition{done: f.tasksRead}, locations[len(locations)-1]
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

// isWitnessAccepted reports whether the witness of the group in question is there. The call that asks has the request id twice,
// with different tasks. Masters refuse that in any case, so that it creates nothing, and say which task has the id.
func (s *submitter) isWitnessAccepted(ctx context.Context, t client.Task, location Location) (bool, error) {
	ctx, cancel := s.app.CallContext(ctx)
	defer cancel()
	id := s.progress.start.groupID
	t.RequestID = id
	_, err := s.client.SubmitMany(ctx, []client.Task{t, {Queue: t.Queue, Kind: id, RequestID: id}})
	rejection, ok := errors.AsType[*client.Error](err)
	switch {
	case !ok || rejection.Reason != reason.RequestIDConflict:
		return false, addLocationsToError(err, []Location{location})
	case rejection.Metadata["item"] == "0":
		return false, exit.With(exit.Conflict, "", "%s: this task differs from the one submitted earlier: resume with the same files and flags", location)
	}
	return rejection.Metadata["id"] != "0", nil
}

// checkStartReached refuses files that end before the place where this submit should go on.
func (f *fileProgress) checkStartReached() error {
	if needed := f.start.done + f.start.uncertain; f.tasksRead < needed {
		return exit.With(exit.Usage, "", "--continue %s: the files have %s: resume with the same files", &f.start, phrase.Plural(f.tasksRead, "task"))
	}
	return nil
}

// printResumeHint says how far the files are submitted, and how to go on.
func (f *fileProgress) printResumeHint(a *app.App) {
	if f.current == (resumePosition{}) {
		return
	}
	if f.current.done > 0 && f.tasksRead >= f.current.done {
		a.Info("submitted up to %s", f.lastSubmitted)
	}
	if f.current.uncertain > 0 && f.current.groupID == "" {
		a.Info("it is unknown whether the next %s arrived: the masters had no room to store a request id for them", phrase.Plural(f.current.uncertain, "task"))
		a.Info("taskraft task list\nif the tasks are there, resume with --continue %d; if not, resume with --continue %d",
			f.current.done+f.current.uncertain, f.current.done)
		return
	}
	a.Info("{same} --continue %s", &f.current)
}

// taskIndexPattern is how masters name a task of a call.
var taskIndexPattern = regexp.MustCompile(`tasks\[(\d+)\](\.?)`)

// addLocationsToError names the places in files of the tasks that an error is about.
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
