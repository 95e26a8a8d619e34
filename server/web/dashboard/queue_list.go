package dashboard

import (
	"net/http"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// queuesWithTrends is a number of active queues whose failure rates and times always fit into a
// step of the time series store.
const queuesWithTrends = 24

// queueListPage is one page of the queues, in the order of their names.
type queueListPage struct {
	cursorLinks
	Queues []*taskraftv1.Queue
}

// MayLackTrends reports whether there are so many queues that some may lack failure rates and
// times.
func (p *queueListPage) MayLackTrends() bool {
	return len(p.Queues) > queuesWithTrends || p.First != ""
}

func (h *Handler) loadQueueListPage(r *http.Request) (string, any, error) {
	resp, err := h.queues.ListQueues(r.Context(), &taskraftv1.ListQueuesRequest{PageSize: 4 * pageSize, PageToken: r.URL.Query().Get("page"), Consistency: stale})
	return "Queues", &queueListPage{newCursorLinks(r, nil, resp.GetNextPageToken()), resp.GetQueues()}, err
}
