package dashboard

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/timestamppb"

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
		p.Tokens = append(p.Tokens, tokenView{t, uses[t.GetName()].GetTime(), isUnused(t) && !reader.done()})
	}
	return "Tokens", p, nil
}

// tokenPage is the page of one token, with its recent events.
type tokenPage struct {
	tokenView
	Workers  []string // the workers whose sessions use the token
	Events   []*taskraftv1.Event
	HasOlder bool // the token may have more events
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
	reader := &reverseEventReader{h: h, ctx: r.Context(), request: new(taskraftv1.ListEventsRequest), maxEventsPerScan: 20, matchesAuthor: func(principal string) bool { return parseAuthor(principal).Token == name }}
	err = reader.start()
	for start := time.Now(); err == nil && len(p.Events) < reader.maxEventsPerScan && !reader.done() && time.Since(start) < eventScanTimeout; {
		var found []*taskraftv1.Event
		found, err = reader.next()
		p.Events = append(p.Events, found...)
	}
	p.HasOlder = len(p.Events) >= reader.maxEventsPerScan || !reader.done()
	p.Unsearched = len(p.Events) == 0 && !reader.done()
	if len(p.Events) > 0 {
		p.Events = p.Events[:min(len(p.Events), reader.maxEventsPerScan)]
		p.LastUse = p.Events[0].GetTime()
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
