package dashboard

import (
	"fmt"
	"net/http"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/web/problem"
)

// tokenList is all tokens.
type tokenList struct {
	Tokens []tokenView
	Since  *timestamppb.Timestamp // from then on uses were looked for
	Save   downloadLinks
}

// tokenView is a token without anything secret.
type tokenView struct {
	*taskraftv1.Token
	LastUse *timestamppb.Timestamp // its newest event; nil: not known
}

// Ended reports whether the token is not taken any more.
func (t tokenView) Ended() bool {
	return t.GetExpireTime() != nil && t.GetExpireTime().AsTime().Before(time.Now())
}

// Soon reports whether somebody should renew it.
func (t tokenView) Soon() bool {
	return t.GetExpireTime() != nil && !t.Ended() && time.Until(t.GetExpireTime().AsTime()) < 14*24*time.Hour
}

// pageError is what a page fails with that the API has refused.
type pageError struct {
	status int
	detail string
}

func (e *pageError) Error() string { return e.detail }

// allTokens asks the leader, who alone answers, and only those who may administer.
func (h *Handler) allTokens(r *http.Request) ([]*taskraftv1.Token, error) {
	if lead, _ := h.cfg.Node.Leader(); lead.Name == "" { // the call would wait for one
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
	reader := &reverseEventReader{h: h, ctx: r.Context(), request: new(taskraftv1.ListEventsRequest), matchesAuthor: func(principal string) bool { return parseAuthor(principal).Token != "" }}
	if err := reader.start(); err != nil {
		return "", nil, err
	}
	for start := time.Now(); len(uses) < len(tokens) && !reader.done() && time.Since(start) < eventScanTimeout; {
		found, err := reader.next()
		if err != nil {
			return "", nil, err
		}
		for _, e := range found {
			if name := parseAuthor(e.GetPrincipal()).Token; uses[name] == nil {
				uses[name] = e
			}
			p.Since = e.GetTime()
		}
	}
	for _, t := range tokens {
		p.Tokens = append(p.Tokens, tokenView{t, uses[t.GetName()].GetTime()})
	}
	return "Tokens", p, nil
}

// tokenPage is one token with what was done with it.
type tokenPage struct {
	tokenView
	Workers []string // whose processes have it now
	Events  []*taskraftv1.Event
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
	reader := &reverseEventReader{h: h, ctx: r.Context(), request: new(taskraftv1.ListEventsRequest), maxPerSpan: 20, matchesAuthor: func(principal string) bool { return parseAuthor(principal).Token == name }}
	err = reader.start()
	for start := time.Now(); err == nil && len(p.Events) < reader.maxPerSpan && !reader.done() && time.Since(start) < eventScanTimeout; {
		var found []*taskraftv1.Event
		found, err = reader.next()
		p.Events = append(p.Events, found...)
	}
	if len(p.Events) > 0 {
		p.Events = p.Events[:min(len(p.Events), reader.maxPerSpan)]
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

// eventAuthor is who made a change, by the principal that its event names.
type eventAuthor struct {
	Token, Worker, Master string // those that have a page
	Rest                  string // what a client calls itself, or where it called from
}

// parseAuthor reads client:ID, client:TOKEN/ID, worker:ID, worker:ID/TOKEN and master:NAME.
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

// errorStatus is what a page says of an error.
func errorStatus(err error) (status int, detail string) {
	if pageErr, ok := err.(*pageError); ok {
		return pageErr.status, pageErr.detail
	}
	p := problem.FromError(err)
	return p.Status, p.Detail
}
