package dashboard

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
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
	// heartbeatInterval is the delay between two "beat" events. A page gives up a stream that has
	// been silent for several intervals (stream.js).
	heartbeatInterval = 500 * time.Millisecond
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

// liveHeartbeat is the data of a "beat" event, which shows a page that its master is still running.
// The ages are in milliseconds, so that they do not depend on the browser's clock.
type liveHeartbeat struct {
	// StateAge is the time since this master's last contact with the leader.
	StateAge int64 `json:"stateAge"`
	// HealthAge is the time since masters or workers last changed in a way that leaves no log entry.
	// A page that was loaded before that is out of date.
	HealthAge int64 `json:"healthAge"`
}

// serveLive streams server-sent events. It sends "news" at the start, and whenever the replicated
// state, the leader or the charts change. Their id is the applied log index, a dot and a counter. A
// page that has switched from another master sends its last id, and gets only heartbeats until this
// master has reached that index.
func (h *Handler) serveLive(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodHead { // a page checks that its master responds, and accepts the viewer
		return
	}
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
	seenIndex, _ := parseLiveID(cmp.Or(r.Header.Get("Last-Event-ID"), r.URL.Query().Get("after")))
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // nginx would otherwise buffer the events
	out := http.NewResponseController(w)
	tick := time.NewTicker(livePollInterval)
	defer tick.Stop()
	var last liveUpdate
	var lastTickets, lastHeartbeat time.Time
	var shown liveBannerState
	start, sub := time.Now(), 0
	for {
		leader, leaderChanged := h.cfg.Node.Leader()
		pos := h.cfg.Node.Position()
		step, stepAdded := h.seriesStore.Newest()
		if time.Since(lastHeartbeat) > heartbeatInterval-livePollInterval/2 {
			lastHeartbeat = time.Now()
			writeLiveEvent(w, "beat", liveHeartbeat{StateAge: pos.Age.Milliseconds(), HealthAge: h.health.sinceChange().Milliseconds()})
			if out.Flush() != nil {
				return
			}
		}
		// Send the health banner and the means for a failover before the update below, because a
		// page in a hidden tab closes the stream as soon as it receives an update.
		h.sendBanner(w, viewer{caller: caller()}, &shown)
		if time.Since(lastTickets) > loginTicketInterval {
			lastTickets = time.Now()
			writeLiveEvent(w, "proof", h.cfg.Callers.HandoverProof(caller(), h.cfg.Node.ClusterID()))
			h.sendTickets(w, r)
		}
		update := liveUpdate{Name: h.cfg.Name, Leader: leader.Name, Term: max(leader.Term, pos.Term), Index: pos.Index, Step: step}
		if update != last && (pos.Index >= seenIndex || time.Since(start) > awaitIndexTimeout) {
			sub++
			if update.Index != last.Index {
				sub = 0
			}
			last = update
			_, _ = fmt.Fprintf(w, "id: %d.%d\n", update.Index, sub) // Flush reports any error
			writeLiveEvent(w, "news", update)
		}
		if out.Flush() != nil {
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
	writeLiveEvent(w, "tickets", tickets)
}

// writeLiveEvent writes a server-sent event with JSON data. The next Flush reports any error.
func writeLiveEvent(w io.Writer, name string, data any) {
	encoded, _ := json.Marshal(data) // cannot fail for strings and numbers
	_, _ = fmt.Fprintf(w, "event: %s\ndata: %s\n\n", name, encoded)
}

// checkHandover tells a page whether the form input that it has received in its URL comes from a
// page of the same user on another master.
func (h *Handler) checkHandover(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, 1<<10)
	if !h.cfg.Callers.AcceptsHandover(auth.FromContext(r.Context()), h.cfg.Node.ClusterID(), r.PostFormValue("proof")) {
		w.WriteHeader(http.StatusForbidden)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// parseLiveID returns the log index in id, which is a log index or an event id of serveLive.
func parseLiveID(id string) (index uint64, ok bool) {
	number, _, _ := strings.Cut(id, ".")
	index, err := strconv.ParseUint(number, 10, 64)
	return index, err == nil
}

// awaitIndex waits, for up to awaitIndexTimeout, until this master has applied the log index in id.
func (h *Handler) awaitIndex(ctx context.Context, id string) {
	index, ok := parseLiveID(id)
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, awaitIndexTimeout)
	defer cancel()
	// Ignore a timeout. The page then shows older data, and the log index that comes with the data
	// tells how old it is.
	_, _ = viewerScope(ctx, rights.Watch).Read(ctx, h.cfg.Node, index, func(stateview.View) {})
}
