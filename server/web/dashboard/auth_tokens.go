package dashboard

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/cluster/store/events"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/server/web/problem"
)

// tokenList is the page that lists all tokens.
type tokenList struct {
	Tokens []tokenView
	Save   downloadLinks
}

// tokenView is a token without its secrets.
type tokenView struct {
	*taskraftv1.Token
	// LastUse is the time of the newest event that the token has caused, or nil if none was found.
	LastUse *timestamppb.Timestamp
	// Unsearched is set if the search for LastUse has timed out before the oldest event.
	Unsearched bool
}

// Ended reports whether the token has expired.
func (t tokenView) Ended() bool {
	return t.GetExpireTime() != nil && t.GetExpireTime().AsTime().Before(time.Now())
}

// Soon reports whether the token expires within two weeks.
func (t tokenView) Soon() bool {
	return t.GetExpireTime() != nil && !t.Ended() && time.Until(t.GetExpireTime().AsTime()) < 14*24*time.Hour
}

// pageError is an error with the HTTP status and the message for an error page.
type pageError struct {
	status int
	detail string
}

func (e *pageError) Error() string { return e.detail }

// allTokens lists the tokens. Only the leader serves that call, and only to administrators.
func (h *Handler) allTokens(r *http.Request) ([]*taskraftv1.Token, error) {
	if lead, _ := h.cfg.Node.Leader(); lead.Name == "" { // without a leader, the call would block
		return nil, &pageError{http.StatusServiceUnavailable, "Tokens can be listed only by the leader, and there is no leader at the moment."}
	}
	status, body := h.callAPIBody(r, http.MethodGet, "/v1/tokens", nil)
	list := new(taskraftv1.ListTokensResponse)
	if status != http.StatusOK {
		return nil, &pageError{status, apiErrorText(status, body)}
	}
	if err := protojson.Unmarshal(body, list); err != nil {
		return nil, fmt.Errorf("read tokens: %w", err)
	}
	return list.GetTokens(), nil
}

func (h *Handler) loadTokenList(r *http.Request) (string, any, error) {
	tokens, err := h.allTokens(r)
	if err != nil {
		return "", nil, err
	}
	p := &tokenList{Save: newDownloadLinks("tokens", nil)}
	uses := make(map[string]*taskraftv1.Event)
	isUnused := func(t *taskraftv1.Token) bool { return uses[t.GetName()] == nil }
	reader := &reverseEventReader{h: h, ctx: r.Context(), request: new(taskraftv1.ListEventsRequest), matchesAuthor: func(principal string) bool { return parseAuthor(principal).Token != "" }}
	if err := reader.start(); err != nil {
		return "", nil, err
	}
	for start := time.Now(); slices.ContainsFunc(tokens, isUnused) && !reader.done() && time.Since(start) < eventScanTimeout; {
		found, err := reader.next()
		if err != nil {
			return "", nil, err
		}
		for _, e := range found {
			if name := parseAuthor(e.GetPrincipal()).Token; uses[name] == nil {
				uses[name] = e
			}
		}
	}
	for _, t := range tokens {
		v := tokenView{Token: t, Unsearched: isUnused(t) && !reader.done()}
		// An earlier event belongs to a removed token of the same name.
		if at := uses[t.GetName()].GetTime(); !at.AsTime().Before(t.GetCreateTime().AsTime()) {
			v.LastUse = at
		}
		p.Tokens = append(p.Tokens, v)
	}
	return "Tokens", p, nil
}

const tokenEventsPerPage = 20

// tokenPage is the page of one token, with its recent events.
type tokenPage struct {
	tokenView
	Workers     []string // the workers whose sessions use the token
	Events      []*taskraftv1.Event
	Older       string // the cursor of the next page of events, or "" if there are no more
	IsLaterPage bool   // Events does not start with the newest event
}

func (h *Handler) loadTokenPage(r *http.Request) (string, any, error) {
	tokens, err := h.allTokens(r)
	if err != nil {
		return "", nil, err
	}
	name := r.PathValue("name")
	p := new(tokenPage)
	for _, t := range tokens {
		if t.GetName() == name {
			p.Token = t
		}
	}
	if p.Token == nil {
		return "", nil, &pageError{http.StatusNotFound, "There is no token with this name. The event log shows whether there was one."}
	}
	p.Events, p.Older, err = h.tokenEvents(r.Context(), p.Token, events.Cursor{})
	if err != nil {
		return "", nil, err
	}
	p.Unsearched = len(p.Events) == 0 && p.Older != ""
	if len(p.Events) > 0 {
		p.LastUse = p.Events[0].GetTime()
	}
	if before, invalid := events.ParseCursor(r.URL.Query().Get("before")); invalid == nil {
		p.IsLaterPage = true
		p.Events, p.Older, err = h.tokenEvents(r.Context(), p.Token, before)
	}
	h.readState(r.Context(), func(m stateview.View) {
		number := uint64(0)
		for t := range m.Tokens() {
			if t.Name == name {
				number = t.Number
			}
		}
		for s := range m.Sessions() {
			if s.Token == number && number != 0 {
				p.Workers = append(p.Workers, s.Worker)
			}
		}
	})
	return "Token " + name, p, err
}

// tokenEvents returns one page of the events that a token has caused, newest first, and the cursor
// of the next page or "". The page starts at before, or with the newest event if before is zero.
// Events name a token only by its name, so the search ends at the token's creation.
func (h *Handler) tokenEvents(ctx context.Context, t *taskraftv1.Token, before events.Cursor) (page []*taskraftv1.Event, older string, err error) {
	reader := &reverseEventReader{
		h: h, ctx: ctx, request: new(taskraftv1.ListEventsRequest), maxEventsPerScan: tokenEventsPerPage,
		matchesAuthor: authorMatcher("token " + t.GetName()),
	}
	reader.position, _ = before.Unmarked()
	if err := reader.start(); err != nil {
		return nil, "", err
	}
	created, err := h.cursorAtTime(ctx, t.GetCreateTime().AsTime())
	if err != nil {
		return nil, "", err
	}
	reader.oldest = max(reader.oldest, created.Index)
	for start := time.Now(); !reader.done(); {
		found, err := reader.next()
		if err != nil {
			return nil, "", err
		}
		page = append(page, found...)
		if len(page) >= tokenEventsPerPage {
			return page[:tokenEventsPerPage], page[tokenEventsPerPage-1].GetCursor(), nil
		}
		if time.Since(start) > eventScanTimeout && !reader.done() {
			return page, reader.position.String(), nil
		}
	}
	return page, "", nil
}

// eventAuthor identifies who made a change. It is parsed from the principal of an event.
type eventAuthor struct {
	Token, Worker, Master string // names, which the dashboard shows as links
	// Rest is the remainder of the principal, which gets no link: a client's id or address.
	Rest string
}

// parseAuthor parses client:ID, client:TOKEN/ID, worker:ID, worker:ID/TOKEN and master:NAME.
func parseAuthor(principal string) (a eventAuthor) {
	kind, rest, _ := strings.Cut(principal, ":")
	first, second, hasSlash := strings.Cut(rest, "/")
	switch {
	case kind == "worker":
		return eventAuthor{Worker: first, Token: second}
	case kind == "master":
		return eventAuthor{Master: first}
	case kind == "client" && hasSlash:
		return eventAuthor{Token: first, Rest: second}
	}
	return eventAuthor{Rest: rest}
}

// errorStatus returns the HTTP status and the message with which a page reports an error.
func errorStatus(err error) (status int, detail string) {
	if pageErr, ok := err.(*pageError); ok {
		return pageErr.status, pageErr.detail
	}
	p := problem.FromError(err)
	return p.Status, p.Detail
}
