package dashboard

import (
	"net/http"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/stateview"
)

// forecastPageSize is how many tasks confirmResume examines in one read of the state.
const forecastPageSize = 256

// confirmResume asks the user for confirmation if resuming the queues would expire tasks or delete dead
// letters. That can happen after a backup has been restored, because a restore pauses timers and retention
// until the queue is resumed. confirmResume reports whether it has shown the confirmation page.
func (h *Handler) confirmResume(w http.ResponseWriter, r *http.Request, queues []string, back string) bool {
	v := h.newPageView(r, "confirm", "Resume, and let tasks expire?")
	var lost, overdue uint64
	now := time.Now().UnixNano()
	for _, name := range queues {
		if !v.May("operate", name) {
			continue
		}
		h.readState(r.Context(), func(m stateview.View) {
			loss := m.DeadLossOfQueue(&fsmpb.SetQueue{Queue: name, Paused: new(false)}, now)
			lost += loss.Removed - loss.Archived
		})
		forecast := &fsm.ExpiryForecast{Queue: name, Now: now}
		for hasMore := true; hasMore; {
			hasMore = false // also if the state cannot be read
			h.readState(r.Context(), func(m stateview.View) { hasMore = !m.ForecastExpiries(forecast, forecastPageSize) })
		}
		overdue += forecast.Tasks
	}
	if lost+overdue == 0 {
		return false
	}
	hint := "A restore has paused timers and retention."
	if overdue > 0 {
		hint += " Resuming expires " + plural(int(overdue), "overdue task") + ". First cancel those that had finished. Stop finished sagas without compensating."
	}
	if lost > 0 {
		hint += " Resuming deletes " + plural(int(lost), "dead letter") + ". To keep them, retry them or raise the retention first."
	}
	v.Data = &confirmation{Verb: "queue.resume", Yes: "Resume", Back: back, Targets: queues, Count: len(queues), Hint: hint}
	h.render(w, http.StatusOK, v)
	return true
}
