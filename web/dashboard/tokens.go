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
	Save   saveLinks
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

// refusedError is what a page fails with that the API has refused.
type refusedError struct {
	status int
	detail string
}

func (e *refusedError) Error() string { return e.detail }

// allTokens asks the leader, who alone answers, and only those who may administer.
func (h *Handler) allTokens(r *http.Request) ([]*taskraftv1.Token, error) {
	if lead, _ := h.cfg.Node.Leader(); lead.Name == "" { // the call would wait for one
		return nil, &refusedError{http.StatusServiceUnavailable, "Tokens can be listed only by the leader, and there is no leader at the moment."}
	}
	status, body := h.call(r, http.MethodGet, "/v1/tokens", nil)
	list := new(taskraftv1.ListTokensResponse)
	if status != http.StatusOK {
		return nil, &refusedError{status, refusedBecause(status, body)}
	}
	if err := protojson.Unmarshal(body, list); err != nil {
		return nil, fmt.Errorf("read tokens: %w", err)
	}
	return list.GetTokens(), nil
}

func (h *Handler) tokenList(r *http.Request) (string, any, error) {
	tokens, err := h.allTokens(r)
	if err != nil {
		return "", nil, err
	}
	p := &tokenList{Save: saveAs("tokens", nil)}
	uses := make(map[string]*taskraftv1.Event)
	back := &eventsBack{h: h, ctx: r.Context(), ask: new(taskraftv1.ListEventsRequest), by: func(who string) bool { return authorOf(who).Token != "" }}
	if err := back.start(); err != nil {
		return "", nil, err
	}
	for began := time.Now(); len(uses) < len(tokens) && !back.done() && time.Since(began) < lookBack; {
		found, err := back.more()
		if err != nil {
			return "", nil, err
		}
		for _, e := range found {
			if name := authorOf(e.GetPrincipal()).Token; uses[name] == nil {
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

func (h *Handler) token(r *http.Request) (string, any, error) {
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
		return "", nil, &refusedError{http.StatusNotFound, "There is no token with this name. The event log shows whether there was one."}
	}
	back := &eventsBack{h: h, ctx: r.Context(), ask: new(taskraftv1.ListEventsRequest), keep: 20, by: func(who string) bool { return authorOf(who).Token == name }}
	err = back.start()
	for began := time.Now(); err == nil && len(p.Events) < back.keep && !back.done() && time.Since(began) < lookBack; {
		var found []*taskraftv1.Event
		found, err = back.more()
		p.Events = append(p.Events, found...)
	}
	if len(p.Events) > 0 {
		p.Events = p.Events[:min(len(p.Events), back.keep)]
		p.LastUse = p.Events[0].GetTime()
	}
	h.table(r.Context(), func(m stateview.View) {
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

// author is who made a change, by the principal that its event names.
type author struct {
	Token, Worker, Master string // those that have a page
	Rest                  string // what a client calls itself, or where it called from
}

// authorOf reads client:ID, client:TOKEN/ID, worker:ID, worker:ID/TOKEN and master:NAME.
func authorOf(principal string) (a author) {
	kind, rest, _ := strings.Cut(principal, ":")
	first, second, two := strings.Cut(rest, "/")
	switch {
	case kind == "worker":
		return author{Worker: first, Token: second}
	case kind == "master":
		return author{Master: first}
	case kind == "client" && two:
		return author{Token: first, Rest: second}
	}
	return author{Rest: rest}
}

// problemOf is what a page says of an error.
func problemOf(err error) (status int, detail string) {
	if refused, ok := err.(*refusedError); ok {
		return refused.status, refused.detail
	}
	p := problem.FromError(err)
	return p.Status, p.Detail
}
