package dashboard

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// forecastPageSize is how many tasks warnOfExpiries examines in one read of the state.
const forecastPageSize = 256

// warnOfExpiries warns if resuming a queue would expire tasks or delete dead letters. That can happen after
// a backup has been restored, because a restore pauses timers and retention until the queue is resumed.
func (h *Handler) warnOfExpiries(r *http.Request, _ *form, queue string) string {
	if !requestViewer(r).May("operate", queue) {
		return ""
	}
	var lost uint64
	now := time.Now().UnixNano()
	h.readState(r.Context(), func(m stateview.View) {
		loss := m.DeadLossOfQueue(&fsmpb.SetQueue{Queue: queue, Paused: new(false)}, now)
		lost = loss.Removed - loss.Archived
	})
	forecast := &fsm.ExpiryForecast{Queue: queue, Now: now}
	for hasMore := true; hasMore; {
		hasMore = false // also if the state cannot be read
		h.readState(r.Context(), func(m stateview.View) { hasMore = !m.ForecastExpiries(forecast, forecastPageSize) })
	}
	if lost+forecast.Tasks == 0 {
		return ""
	}
	text := "A restore has paused timers and retention."
	if forecast.Tasks > 0 {
		text += " Resuming expires " + plural(int(forecast.Tasks), "overdue task") + ". First cancel those that had finished. Stop finished sagas without compensating."
	}
	if lost > 0 {
		text += " Resuming deletes " + plural(int(lost), "dead letter") + ". To keep them, retry them or raise the retention first."
	}
	return text
}

// warnOfDeclaration warns that a deleted schedule returns if workers declare it.
func (h *Handler) warnOfDeclaration(r *http.Request, _ *form, name string) string {
	s, err := h.getSchedule(r.Context(), name)
	if err != nil || s.GetApp() == "" || s.GetDormantSince() != nil {
		return ""
	}
	return "Workers declare this schedule in their code, so it returns when one of them starts. To stop it, pause it, or remove it from the code."
}

// warnOfRunningTasks says that a worker cannot be removed yet.
func (h *Handler) warnOfRunningTasks(r *http.Request, _ *form, id string) string {
	w := new(taskraftv1.Worker)
	if !decodeResponse(h.callAPI(r, http.MethodGet, fmt.Sprintf(workerSubject.path, url.PathEscape(id)), nil), w) || w.GetHeld() == 0 {
		return ""
	}
	return "The worker is running " + plural(int(w.GetHeld()), "task") + ", and can be removed only when it runs none. Go back and drain it first."
}

// maxNamedSteps is how many steps a warning names.
const maxNamedSteps = 12

// warnOfRepeatedSteps names the steps and signals that a retry from a step drops.
func (h *Handler) warnOfRepeatedSteps(r *http.Request, f *form, target string) string {
	from := f.Get("from_step")
	if from == "" {
		return ""
	}
	var effects, signals []string
	var isKeptFailure bool
	id, _ := strconv.ParseUint(target, 10, 64) // the preview has found the task
	h.readState(r.Context(), func(m stateview.View) {
		if t, _ := m.Task(id); t != nil && requestViewer(r).May("read", t.Queue) {
			effects, signals = droppedSteps(t.Steps(), from)
			isKeptFailure = slices.Contains(fsm.KeptFailures(t), from)
		}
	})
	if isKeptFailure {
		return "The failed step " + shortenText(from) + " will run again, and its compensation will continue. No finished step is repeated. " +
			"If a later step was its fallback, both take effect."
	}
	text := "The step " + shortenText(from) + " and everything that the workflow did after it will run again, under new step keys. " +
		"Their effects, such as a payment, can happen twice."
	if len(effects) > 0 {
		text += " These run again: " + listNames(effects) + "."
	}
	if len(signals) > 0 {
		text += " The workflow loses " + plural(len(signals), "signal") + " of the name " + shortenText(from) +
			", including those that came before this step, and waits for new ones."
	}
	return text
}

// droppedSteps returns the names of the steps with effects, and of the signals, that a retry from a step drops.
func droppedSteps(s *fsm.Steps, from string) (effects, signals []string) {
	kept, _ := s.Before(from)
	isKept := make(map[fsm.StepKey]bool, len(kept))
	for _, step := range kept {
		isKept[step.StepKey] = true
	}
	for _, step := range s.Done {
		switch {
		case isKept[step.StepKey] || step.Error != "":
		case step.IsSignal():
			signals = append(signals, step.Name)
		case step.Kind == fsm.StepRun || step.Kind == fsm.StepCall:
			effects = append(effects, step.Name)
		}
	}
	return effects, signals
}

// listNames joins the first maxNamedSteps names.
func listNames(names []string) string {
	shown := slices.Clone(names[:min(len(names), maxNamedSteps)])
	for i, name := range shown {
		shown[i] = shortenText(name)
	}
	if more := len(names) - len(shown); more > 0 {
		shown = append(shown, "and "+formatNumber(more)+" more")
	}
	return strings.Join(shown, ", ")
}
