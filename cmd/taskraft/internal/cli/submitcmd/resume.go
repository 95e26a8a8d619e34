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

// progress is how far a submit of files came: that many tasks are done. Of that many more it is not known, but
// they were sent in one call, marked with this id; "": without one.
type progress struct {
	done, unsure int
	id           string
}

var progressForm = regexp.MustCompile(`^(\d{1,12})(?:\+(\d{1,3})@([A-Z2-7]{26}))?$`)

// Set reads what String has written.
func (p *progress) Set(texts []string) error {
	m := progressForm.FindStringSubmatch(texts[0])
	if m == nil {
		return &settings.Invalid{Problem: "not a resume position", Want: "the position printed by the interrupted submit", Do: "copy it from that output"}
	}
	p.done, _ = strconv.Atoi(m[1])
	p.unsure, _ = strconv.Atoi(m[2])
	p.id = m[3]
	return nil
}

func (p *progress) String() string {
	switch {
	case *p == progress{}:
		return ""
	case p.unsure == 0:
		return strconv.Itoa(p.done)
	}
	return fmt.Sprintf("%d+%d@%s", p.done, p.unsure, p.id)
}

// submittedFiles is what a submitter knows of the files that its tasks are from.
type submittedFiles struct {
	from   progress // where this submit goes on
	now    progress
	last   Location   // of the task that was submitted last
	read   int        // tasks, also those that earlier submits have done
	unsure []fileTask // the group whose answer an earlier submit has lost, as far as it is read
}

// resume leaves out what an earlier submit of the same files has done.
func (s *submitter) resume(from progress) { s.files.from, s.files.now = from, from }

// addFrom adds a task of a file.
func (s *submitter) addFrom(ctx context.Context, t fileTask) error {
	f := &s.files
	f.read++
	unsure := f.from.done + f.from.unsure
	switch {
	case f.read <= f.from.done:
		f.last = t.at
		return nil
	case f.read > unsure:
		return s.add(ctx, t.Task, t.at)
	}
	f.unsure = append(f.unsure, t)
	if f.read < unsure {
		return nil
	}
	return s.settle(ctx)
}

// send submits a group of tasks. One from files gets an id, so that a later submit can find out whether the group was
// accepted if this one does not learn it.
func (s *submitter) send(ctx context.Context, group []client.Task, places []Location, id string) ([]client.Receipt, error) {
	if len(places) == 0 {
		return s.client.SubmitMany(ctx, group)
	}
	mark(group, id)
	receipts, err := s.client.SubmitMany(ctx, group)
	full, ok := errors.AsType[*client.Error](err)
	if ok && full.Reason == reason.RequestIDsFull && s.files.now.unsure == 0 && unmark(group, id) {
		id = ""
		receipts, err = s.client.SubmitMany(ctx, group)
	}
	if err == nil {
		s.files.now = progress{done: s.files.now.done + len(group)}
		s.files.last = places[len(places)-1]
	} else if errors.Is(err, client.ErrUncertain) {
		s.files.now.unsure, s.files.now.id = len(group), id
	}
	return receipts, err
}

// witness is the place of the first task that is there, with its request id, if and only if its group was accepted;
// -1: there is none. A task with a unique key is not created while another one holds the key, and masters do not
// remember its request id then.
func witness(group []client.Task) int {
	return slices.IndexFunc(group, func(t client.Task) bool { return t.RequestID == "" && t.UniqueKey == "" })
}

// mark gives the id to the witness of a group. Without one, each task gets an id of its own: a unique key is free again
// when its task has ended, and does not keep a repeat from running it once more.
func mark(group []client.Task, id string) {
	if i := witness(group); i >= 0 {
		group[i].RequestID = id
		return
	}
	for i := range group {
		if group[i].RequestID == "" {
			group[i].RequestID = fmt.Sprintf("%s-%d", id, i)
		}
	}
}

// unmark takes back what mark has done, and reports whether that was anything.
func unmark(group []client.Task, id string) (changed bool) {
	for i := range group {
		if strings.HasPrefix(group[i].RequestID, id) {
			group[i].RequestID, changed = "", true
		}
	}
	return changed
}

// settle finds out whether the group is there that an earlier submit has sent last, and else submits it. It has the same
// id again, so that this can be repeated, too.
func (s *submitter) settle(ctx context.Context) error {
	f := &s.files
	group, places := make([]client.Task, len(f.unsure)), make([]Location, len(f.unsure))
	for i, t := range f.unsure {
		group[i], places[i] = t.Task, t.at
	}
	f.unsure = nil
	if i := witness(group); i >= 0 {
		there, err := s.arrived(ctx, group[i], places[i])
		if err != nil {
			return err
		}
		if there {
			f.now, f.last = progress{done: f.read}, places[len(places)-1]
			s.app.Info("%s up to %s were already submitted", phrase.Plural(len(group), "task"), f.last)
			return nil
		}
		f.now = progress{done: f.from.done}
	}
	ctx, cancel := s.app.CallContext(ctx)
	defer cancel()
	receipts, err := s.send(ctx, group, places, f.from.id)
	if err != nil {
		return nameItems(err, places)
	}
	return s.took(receipts)
}

// arrived reports whether the witness of the group in question is there. The call that asks has the request id twice,
// with different tasks. Masters refuse that in any case, so that it creates nothing, and say which task has the id.
func (s *submitter) arrived(ctx context.Context, t client.Task, at Location) (bool, error) {
	ctx, cancel := s.app.CallContext(ctx)
	defer cancel()
	id := s.files.from.id
	t.RequestID = id
	_, err := s.client.SubmitMany(ctx, []client.Task{t, {Queue: t.Queue, Kind: id, RequestID: id}})
	refused, ok := errors.AsType[*client.Error](err)
	switch {
	case !ok || refused.Reason != reason.RequestIDConflict:
		return false, nameItems(err, []Location{at})
	case refused.Metadata["item"] == "0":
		return false, exit.With(exit.Conflict, "", "%s: this task differs from the one submitted earlier: resume with the same files and flags", at)
	}
	return refused.Metadata["id"] != "0", nil
}

// reached refuses files that end before the place where this submit should go on.
func (f *submittedFiles) reached() error {
	if most := f.from.done + f.from.unsure; f.read < most {
		return exit.With(exit.Usage, "", "--continue %s: the files have %s: resume with the same files", &f.from, phrase.Plural(f.read, "task"))
	}
	return nil
}

// explain says how far the files are submitted, and how to go on.
func (f *submittedFiles) explain(a *app.App) {
	if f.now == (progress{}) {
		return
	}
	if f.now.done > 0 && f.read >= f.now.done {
		a.Info("submitted up to %s", f.last)
	}
	if f.now.unsure > 0 && f.now.id == "" {
		a.Info("it is unknown whether the next %s arrived: the masters had no room to store a request id for them", phrase.Plural(f.now.unsure, "task"))
		a.Info("taskraft task list\nif the tasks are there, resume with --continue %d; if not, resume with --continue %d",
			f.now.done+f.now.unsure, f.now.done)
		return
	}
	a.Info("{same} --continue %s", &f.now)
}

// item is how masters name a task of a call.
var item = regexp.MustCompile(`tasks\[(\d+)\](\.?)`)

// nameItems names the places in files of the tasks that an error is about.
func nameItems(err error, places []Location) error {
	if err == nil || len(places) == 0 {
		return err
	}
	text := err.Error()
	if e, ok := errors.AsType[*client.Error](err); ok {
		text = e.Message
		if at := e.Metadata["item"]; at != "" && !item.MatchString(text) {
			text = "tasks[" + at + "]." + text
		}
	}
	named := item.ReplaceAllStringFunc(text, func(found string) string {
		m := item.FindStringSubmatch(found)
		n, err := strconv.Atoi(m[1])
		if err != nil || n >= len(places) {
			return found
		}
		if m[2] != "" {
			return places[n].String() + ": "
		}
		return places[n].String()
	})
	if named == text {
		return err
	}
	f := *exit.Classify(err)
	f.Err = errors.New(strings.TrimSpace(named))
	return &f
}
