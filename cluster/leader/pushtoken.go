package leader

import (
	"context"
	"fmt"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
)

// A push worker's messages do not pass through rpc or web, which check the permissions of other
// callers. This file therefore checks the permissions of push workers that have authenticated with
// a token, or whose address was registered with one.

// lookUpToken returns the token that restricts the link's worker, or nil if it is unrestricted. It
// fails if the token no longer exists, or differs from the token with which the address was
// registered.
func (k *pushLink) lookUpToken() (*fsm.Token, error) {
	k.l.e.state.mu.RLock()
	defer k.l.e.state.mu.RUnlock()
	tokens, registered := k.l.e.state.machine.Tokens(), uint64(0)
	for p := range k.l.e.state.machine.Pushes() {
		if p.Addr == k.addr {
			registered = p.Token
		}
	}
	t := tokens.Numbered(registered)
	if k.tokenID != ([16]byte{}) {
		t = tokens.WithID(k.tokenID)
	}
	switch {
	case t == nil && (registered != 0 || k.tokenID != [16]byte{}):
		return nil, fmt.Errorf("the token of %s is no longer valid: %w", k.addr, &RejectedError{Outcome: fsm.TokenChanged})
	case t != nil && registered != 0 && t.Number != registered:
		return nil, fmt.Errorf("%s was registered with another token: %w", k.addr, &RejectedError{Outcome: fsm.OtherToken})
	}
	return t, nil
}

// authorize checks that the worker is permitted to work on its queues. It returns a context that
// carries the worker's token.
func (k *pushLink) authorize(ctx context.Context, h Hello) (context.Context, error) {
	k.tokenID = h.Token
	t, err := k.lookUpToken()
	if t == nil || err != nil {
		return ctx, err
	}
	for _, q := range h.Queues {
		if !t.Rights.May(rights.Work, q.Queue) {
			return ctx, fmt.Errorf("token %s may not work on queue %s: %w", t.Name, q.Queue, &RejectedError{Outcome: fsm.OtherToken})
		}
	}
	return withTokenRecord(ctx, t), nil
}

// authorizeSubmit reports whether the worker is permitted to submit the tasks. It updates *ctx with
// the revision of the token that it checked.
func (k *pushLink) authorizeSubmit(ctx *context.Context, specs []*fsmpb.TaskSpec) bool {
	if len(specs) == 0 {
		return true
	}
	t, err := k.lookUpToken()
	if t != nil {
		*ctx = withTokenRecord(*ctx, t)
	}
	return err == nil && (t == nil || canSubmit(t, specs))
}

func withTokenRecord(ctx context.Context, t *fsm.Token) context.Context {
	return WithToken(ctx, Token{Number: t.Number, Revision: t.Revision, Name: t.Name})
}

// canSubmit reports whether a token permits submitting the tasks and all of their callbacks.
func canSubmit(t *fsm.Token, specs []*fsmpb.TaskSpec) bool {
	for _, s := range specs {
		allowed := t.Rights.May(rights.Submit, s.GetQueue())
		if s.GetKind() == fsm.KindCommand {
			allowed = t.Rights.May(rights.Command, s.GetQueue())
		}
		if !allowed || !canSubmit(t, s.Callbacks()) {
			return false
		}
	}
	return true
}
