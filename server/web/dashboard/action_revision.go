package dashboard

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/calls/httprecord"
	"github.com/taskraft/taskraft/internal/explain/timeline"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A form's hidden field "seen" has the revision of the target that its page has shown. An action takes
// effect only if the aspects of that revision on which it depends are unchanged.

// revision describes a task, queue, schedule, worker or master, by aspect.
type revision struct{ url.Values }

// The aspects of revisions.
const (
	aspectGeneration = "generation"
	aspectOutcome    = "outcome" // the state of a finished task
	aspectQueue      = "queue"
	aspectPriority   = "priority"
	aspectWait       = "wait "  // followed by the name of an awaited signal
	aspectPause      = "pause"  // pausedIndefinitely, or the end of the pause
	aspectPauseTime  = "paused" // tells one pause from a later one
	aspectHold       = "hold"
	aspectSettings   = "settings"
	aspectVersion    = "version"
	aspectProcess    = "process"
	aspectDrain      = "drain"
	aspectLeader     = "leader"
)

const pausedIndefinitely = "indefinite"

// changeTexts describe the change of each aspect, as the predicate of a sentence about the target.
var changeTexts = map[string]string{
	aspectGeneration: "has been retried",
	aspectOutcome:    "has finished",
	aspectQueue:      "has moved to another queue",
	aspectPriority:   "has got another priority",
	aspectWait:       "has got that signal, or has begun another wait for it,",
	aspectPause:      "has been paused or resumed",
	aspectPauseTime:  "has been paused again",
	aspectHold:       "has been held or released by a handler",
	aspectSettings:   "has got other settings",
	aspectVersion:    "has been changed, paused or resumed",
	aspectProcess:    "has restarted",
	aspectDrain:      "has been drained or undrained",
	aspectLeader:     "has got another leader",
}

func parseRevision(text string) revision {
	values, _ := url.ParseQuery(text) // a malformed aspect is missing, and so counts as changed
	return revision{values}
}

// formatRevision returns the value of the field "seen" for an API record, or for a view that embeds one.
func formatRevision(record proto.Message) string { return newRevision(record).Encode() }

func newRevision(record proto.Message) revision {
	r := revision{make(url.Values)}
	set := func(aspect string, value any, isPresent bool) {
		if isPresent {
			r.Set(aspect, fmt.Sprint(value))
		}
	}
	switch x := record.ProtoReflect().Interface().(type) {
	case *taskraftv1.Task:
		set(aspectGeneration, x.GetGeneration(), true)
		set(aspectOutcome, x.GetState(), x.GetFinishTime() != nil)
		set(aspectQueue, x.GetSpec().GetQueue(), true)
		set(aspectPriority, x.GetSpec().GetPriority(), true)
		for _, w := range x.GetWaits() {
			set(aspectWait+w.GetName(), fmt.Sprint(w.GetSince().AsTime().UnixNano(), "-", w.GetIndex()), timeline.IsSignal(w.GetKind()))
		}
	case *taskraftv1.Queue:
		set(aspectPause, pausedIndefinitely, x.GetPaused())
		set(aspectPause, x.GetResumeTime().AsTime().Format(time.RFC3339Nano), x.GetResumeTime() != nil)
		set(aspectPauseTime, x.GetPauseTime().AsTime().UnixNano(), x.GetPauseTime() != nil)
		set(aspectHold, true, x.GetHeldUntil() != nil || x.GetRetentionPaused())
		settings, _ := proto.MarshalOptions{Deterministic: true}.Marshal(x.GetSettings()) // cannot fail for a message from the API
		digest := sha256.Sum256(settings)
		set(aspectSettings, fmt.Sprintf("%x", digest[:6]), true)
	case *taskraftv1.Schedule:
		set(aspectVersion, fmt.Sprint(x.GetCreateTime().AsTime().UnixNano(), "-", x.GetVersion()), true)
	case *taskraftv1.TransferLeadershipResponse:
		return leaderRevision(x.GetLeader().GetName(), x.GetLeader().GetTerm())
	case *taskraftv1.Worker:
		set(aspectProcess, x.GetBootId(), true)
		set(aspectDrain, true, x.GetDrained())
	}
	return r
}

// subject is a type of target.
type subject struct {
	noun string
	// path is the API path of a target's record, with %s for its name.
	path string
	// newRecord returns the message with which the API describes a target, also after a change.
	newRecord func() proto.Message
}

var (
	taskSubject     = &subject{"task", "/v1/tasks/%s", func() proto.Message { return new(taskraftv1.Task) }}
	queueSubject    = &subject{"queue", "/v1/queues/%s", func() proto.Message { return new(taskraftv1.Queue) }}
	scheduleSubject = &subject{"schedule", "/v1/schedules/%s", func() proto.Message { return new(taskraftv1.Schedule) }}
	workerSubject   = &subject{"worker", "/v1/workers/%s", func() proto.Message { return new(taskraftv1.Worker) }}
	// masterSubject is a master that is to become the leader. Its revision is the current leadership.
	masterSubject = &subject{"the cluster", "", func() proto.Message { return new(taskraftv1.TransferLeadershipResponse) }}
)

// read returns the current revision of a target, as the leader knows it, and the API's response. The revision is
// empty if that response is an error.
func (s *subject) read(h *Handler, r *http.Request, name string) (revision, *httprecord.Response) {
	if s == masterSubject {
		l, _ := h.cfg.Node.Leader()
		return leaderRevision(l.Name, l.Term), &httprecord.Response{Status: http.StatusOK}
	}
	resp := h.callAPI(r, http.MethodGet, fmt.Sprintf(s.path, url.PathEscape(name)), nil)
	record := s.newRecord()
	if !decodeResponse(resp, record) {
		return revision{}, resp
	}
	return newRevision(record), resp
}

func leaderRevision(name string, term uint64) revision {
	return revision{url.Values{aspectLeader: {fmt.Sprint(name, " ", term)}}}
}

// unchanged returns the precondition that a target has the aspects that the text seen shows.
func (h *Handler) unchanged(r *http.Request, s *subject, name, seen string, aspects ...string) precondition {
	return func() (uint64, *httprecord.Response) {
		current, resp := s.read(h, r, name)
		description := s.noun + " " + name
		switch {
		case resp.Status >= http.StatusBadRequest:
			return logIndex(resp), resp
		case s == masterSubject && strings.HasPrefix(current.Get(aspectLeader), name+" "):
			return 0, nil // a transfer has no call id, and its repeat has no effect
		case s == masterSubject:
			description = s.noun
		}
		return logIndex(resp), compareRevisions(description, parseRevision(seen), current, aspects)
	}
}

// compareRevisions returns the rejection of a form whose target has changed in one of the aspects, or nil.
// description names the target.
func compareRevisions(description string, seen, current revision, aspects []string) *httprecord.Response {
	for _, aspect := range aspects {
		if seen.Get(aspect) == current.Get(aspect) {
			continue
		}
		if strings.HasPrefix(aspect, aspectWait) {
			aspect = aspectWait
		}
		return errorResponse(http.StatusConflict, fmt.Sprintf("Nothing was done, because %s %s since the page was loaded.", description, changeTexts[aspect]))
	}
	return nil
}
