package dashboard

import (
	"context"
	"net/http"
	"strings"
	"time"
)

// catchUpTimeout is how long a page waits for a master that has just started to catch up.
const catchUpTimeout = time.Second

// routeReadsState reports whether a route is served from this master's state. Posted forms are not,
// because they go to the leader.
func routeReadsState(pattern string) bool {
	switch pattern {
	case "GET /ui/cluster", "GET /ui/live", "GET /ui/charts", "GET /ui/static/":
		return false
	}
	return strings.HasPrefix(pattern, "GET ") && !strings.HasPrefix(pattern, "GET /ui/login")
}

// awaitCatchUp reports whether this master has caught up since its start. It waits for up to
// catchUpTimeout.
func (h *Handler) awaitCatchUp(ctx context.Context) bool {
	if h.cfg.Node.CaughtUp() {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	return h.cfg.Node.CatchUp(ctx) == nil
}

// showCatchingUp responds with a placeholder page, which reloads itself until the master has caught
// up.
func (h *Handler) showCatchingUp(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Refresh", "3")
	h.showError(w, r, http.StatusServiceUnavailable,
		"This master has not caught up with the cluster since it started, so its state is out of date. The Cluster page shows the other masters.")
}
