package dashboard

import (
	"net/http"
	"time"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/stateview"
)

// confirmResume asks the user for confirmation if resuming the queues would delete dead letters.
// That can happen after a backup has been restored, because a restore pauses retention until the
// queue is resumed. confirmResume reports whether it has shown the confirmation page.
func (h *Handler) confirmResume(w http.ResponseWriter, r *http.Request, queues []string, back string) bool {
	v := h.newPageView(r, "confirm", "Resume, and delete expired dead letters?")
	lost := uint64(0)
	now := time.Now().UnixNano()
	for _, name := range queues {
		if v.May("operate", name) {
			h.readState(r.Context(), func(m stateview.View) {
				lost += m.DeadLossOfQueue(&fsmpb.SetQueue{Queue: name, Paused: new(false)}, now)
			})
		}
	}
	if lost == 0 {
		return false
	}
	v.Data = &confirmation{
		Verb: "queue.resume", Yes: "Resume", Back: back, Targets: queues, Count: len(queues),
		Hint: "A restore has paused retention. Resuming deletes " + plural(int(lost), "dead letter") + ". To keep them, retry them or raise the retention first.",
	}
	h.render(w, http.StatusOK, v)
	return true
}
