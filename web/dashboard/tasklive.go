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
	mostLive = 1000
	liveWait = 2 * time.Second
)

// addLive gives a task the progress and the running steps of its attempt, which only the leader has.
func (h *Handler) addLive(r *http.Request, t *taskraftv1.Task) {
	if lead, _ := h.cfg.Node.Leader(); t.GetAttempt() == nil || lead.Name == h.cfg.Name {
		return
	}
	for _, live := range h.listLive(r, fmt.Sprintf("id>=%d id<=%d", t.GetId(), t.GetId())) {
		t.Progress, t.RunningSteps = live.GetProgress(), live.GetRunningSteps()
	}
}

// listLive asks the leader for the newest tasks that match a filter. They may have only their ids, progress and running
// steps. Without an answer it returns nil, and pages do without.
func (h *Handler) listLive(r *http.Request, filter string) (out []*taskraftv1.Task) {
	ctx, cancel := context.WithTimeout(r.Context(), liveWait)
	defer cancel()
	switch lead, _ := h.cfg.Node.Leader(); lead.Name {
	case "": // a call would wait
		return nil
	case h.cfg.Name:
		out, _ = h.newest(ctx, filter, mostLive)
		return out
	}
	query := url.Values{
		"filter": {filter + " archived=false"}, "page_size": {fmt.Sprint(mostLive)}, "consistency": {taskraftv1.Consistency_LINEARIZABLE.String()},
	}
	_, body := h.call(r.WithContext(ctx), http.MethodGet, "/v1/tasks?"+query.Encode(), nil)
	var answer struct { // decoding whole histories would take long
		Tasks []struct {
			ID           json.RawMessage `json:"id"`
			Progress     json.RawMessage `json:"progress,omitempty"`
			RunningSteps json.RawMessage `json:"running_steps,omitempty"`
		}
	}
	_ = json.Unmarshal(body, &answer) // an error has no tasks
	for _, fields := range answer.Tasks {
		data, _ := json.Marshal(fields) // they are valid JSON
		t := new(taskraftv1.Task)
		if protojson.Unmarshal(data, t) == nil {
			out = append(out, t)
		}
	}
	return out
}
