package dashboard

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/stateview"
)

const (
	livePollInterval = 250 * time.Millisecond // bounds how soon a page learns of a change
	// liveKeepAliveInterval is how long an idle event stream waits before it sends a keep-alive
	// comment. A stream that stays silent would be considered dead.
	liveKeepAliveInterval = 10 * time.Second
	// awaitIndexTimeout limits how long a request waits for this master to apply a log index that
	// the page has already seen on another master.
	awaitIndexTimeout = 5 * time.Second

	loginTicketInterval = auth.CodeTTL / 10
)

// liveUpdate is the data of a "news" event, which tells a page that it may be out of date.
type liveUpdate struct {
	Name   string `json:"name"` // the master that sends the event
	Leader string `json:"leader"`
	Term   uint64 `json:"term"`
	Index  uint64 `json:"index"`
	Step   int64  `json:"step"` // the Unix time of the newest data in the charts
}

// serveLive streams server-sent events: one immediately, and another whenever the replicated state,
// the leader or the charts change. An event's id is the applied log index, a dot and a counter. A
// page that has switched from another master sends its last id, and the stream first waits for this
// master to reach that index.
func (h *Handler) serveLive(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(h.ctx, cancel)()
	caller := func() *auth.Caller { return auth.FromContext(ctx) }
	if caller().Token != nil { // the token may lose some of its queues while the page is open
		_, call, err := h.cfg.Callers.Begin(ctx, caller())
		if err != nil {
			http.Error(w, err.Error(), authErrorStatus(err))
			return
		}
		defer call.End()
		caller = call.Caller
	}
	id := r.Header.Get("Last-Event-ID")
	if id == "" {
		id = r.URL.Query().Get("after")
	}
	h.awaitIndex(ctx, id)
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // nginx would otherwise buffer the events
	out := http.NewResponseController(w)
	tick := time.NewTicker(livePollInterval)
	defer tick.Stop()
	var last liveUpdate
	var lastTickets time.Time
	lastSent, sub := time.Time{}, 0
	var shown liveBannerState
	for {
		leader, leaderChanged := h.cfg.Node.Leader()
		pos := h.cfg.Node.Position()
		step, stepAdded := h.seriesStore.Newest()
		update := liveUpdate{Name: h.cfg.Name, Leader: leader.Name, Term: max(leader.Term, pos.Term), Index: pos.Index, Step: step}
		changed := update != last
		sub++
		if update.Index != last.Index {
			sub = 0
		}
		last = update
		// Send the health banner and the login tickets for other masters before the update below,
		// because a page in a hidden tab closes the stream as soon as it receives an update.
		h.sendBanner(w, viewer{caller: caller()}, &shown)
		if time.Since(lastTickets) > loginTicketInterval {
			lastTickets = time.Now()
			h.sendTickets(w, r)
		}
		var err error
		switch {
		case changed:
			lastSent = time.Now()
			data, _ := json.Marshal(update) // cannot fail for this type
			_, err = fmt.Fprintf(w, "id: %d.%d\nevent: news\ndata: %s\n\n", update.Index, sub, data)
		case time.Since(lastSent) > liveKeepAliveInterval:
			lastSent = time.Now()
			_, err = fmt.Fprint(w, ": still here\n\n")
		}
		if err != nil || out.Flush() != nil {
			return
		}
		select {
		case <-tick.C:
		case <-leaderChanged:
		case <-stepAdded:
		case <-ctx.Done():
			return
		}
	}
}

// sendTickets sends the page a login ticket for each other master, for use if this master fails.
// The browser has no login at the other masters.
func (h *Handler) sendTickets(w http.ResponseWriter, r *http.Request) {
	caller := auth.FromContext(r.Context())
	if isProxied(r) || caller == nil || !caller.HasBrowserSession() {
		return
	}
	tickets := make(map[string]string)
	for _, m := range h.members.get(r.Context(), h.cfg.Node) {
		if m.HTTP != "" && m.Name != h.cfg.Name {
			tickets[m.HTTP] = h.logins.Ticket(caller, m.Name)
		}
	}
	data, _ := json.Marshal(tickets)                            // cannot fail for a map of strings
	_, _ = fmt.Fprintf(w, "event: tickets\ndata: %s\n\n", data) // Flush reports any error
}

// awaitIndex waits, for up to awaitIndexTimeout, until this master has applied the log index in id.
// id is a log index, or an event id of serveLive, in which a dot and a counter follow the index.
func (h *Handler) awaitIndex(ctx context.Context, id string) {
	index, err := strconv.ParseUint(strings.SplitN(id, ".", 2)[0], 10, 64)
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, awaitIndexTimeout)
	defer cancel()
	// Ignore a timeout. The page then shows older data, and the log index that comes with the data
	// tells how old it is.
	_, _ = viewerScope(ctx, rights.Watch).Read(ctx, h.cfg.Node, index, func(stateview.View) {})
}
