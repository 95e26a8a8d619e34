package dashboard

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxProgressTasks = 1000
	progressTimeout  = 2 * time.Second
)

// addProgress sets the progress and the running steps of a task's attempt, which only the leader
// has.
func (h *Handler) addProgress(r *http.Request, t *taskraftv1.Task) {
	if lead, _ := h.cfg.Node.Leader(); t.GetAttempt() == nil || lead.Name == h.cfg.Name {
		return
	}
	for _, live := range h.fetchTaskProgress(r, fmt.Sprintf("id>=%d id<=%d", t.GetId(), t.GetId())) {
		t.Progress, t.RunningSteps = live.GetProgress(), live.GetRunningSteps()
	}
}

// fetchTaskProgress asks the leader for the newest tasks that match a filter. The tasks may have only
// their ids, progress and running steps. It returns nil on failure, and pages then show no
// progress.
func (h *Handler) fetchTaskProgress(r *http.Request, filter string) (out []*taskraftv1.Task) {
	ctx, cancel := context.WithTimeout(r.Context(), progressTimeout)
	defer cancel()
	switch lead, _ := h.cfg.Node.Leader(); lead.Name {
	case "": // without a leader, the call would block
		return nil
	case h.cfg.Name:
		out, _ = h.newestTasks(ctx, filter, maxProgressTasks)
		return out
	}
	query := url.Values{
		"filter": {filter + " archived=false"}, "page_size": {fmt.Sprint(maxProgressTasks)}, "consistency": {taskraftv1.Consistency_LINEARIZABLE.String()},
	}
	_, body := h.callAPIBody(r.WithContext(ctx), http.MethodGet, "/v1/tasks?"+query.Encode(), nil)
	var resp struct { // decoding whole histories would be slow
		Tasks []struct {
			ID           json.RawMessage `json:"id"`
			Progress     json.RawMessage `json:"progress,omitempty"`
			RunningSteps json.RawMessage `json:"running_steps,omitempty"`
		}
	}
	_ = json.Unmarshal(body, &resp) // an error response has no tasks
	for _, fields := range resp.Tasks {
		data, _ := json.Marshal(fields) // the fields are valid JSON
		t := new(taskraftv1.Task)
		if protojson.Unmarshal(data, t) == nil {
			out = append(out, t)
		}
	}
	return out
}
