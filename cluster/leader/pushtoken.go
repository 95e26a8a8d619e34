package leader

import (
	"context"
	"fmt"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
)

// No request of a push worker passes the edge, where the rights of others are looked up. So it is
// done here for workers that have shown a token, or have registered their address with one.

// token returns the token that limits the worker at the link's address, nil if none does. It fails
// if that token is gone, or is not the one with which the address was registered.
func (k *pushLink) token() (*fsm.Token, error) {
	k.l.e.table.mu.RLock()
	defer k.l.e.table.mu.RUnlock()
	tokens, listed := k.l.e.table.machine.Tokens(), uint64(0)
	for p := range k.l.e.table.machine.Pushes() {
		if p.Addr == k.addr {
			listed = p.Token
		}
	}
	t := tokens.Numbered(listed)
	if k.shown != ([16]byte{}) {
		t = tokens.WithID(k.shown)
	}
	switch {
	case t == nil && (listed != 0 || k.shown != [16]byte{}):
		return nil, fmt.Errorf("the token of %s has ended: %w", k.addr, &RejectedError{Outcome: fsm.TokenChanged})
	case t != nil && listed != 0 && t.Number != listed:
		return nil, fmt.Errorf("%s was registered with another token: %w", k.addr, &RejectedError{Outcome: fsm.OtherToken})
	}
	return t, nil
}

// letIn returns the context of the worker's calls, if it may work on its queues.
func (k *pushLink) letIn(ctx context.Context, h Hello) (context.Context, error) {
	k.shown = h.Token
	t, err := k.token()
	if t == nil || err != nil {
		return ctx, err
	}
	for _, q := range h.Queues {
		if !t.Rights.May(rights.Work, q.Queue) {
			return ctx, fmt.Errorf("token %s may not work on queue %s: %w", t.Name, q.Queue, &RejectedError{Outcome: fsm.OtherToken})
		}
	}
	return contextOf(ctx, t), nil
}

// maySubmit reports whether the worker may submit these tasks, and makes ctx say under which
// revision of its token.
func (k *pushLink) maySubmit(ctx *context.Context, specs []*fsmpb.TaskSpec) bool {
	if len(specs) == 0 {
		return true
	}
	t, err := k.token()
	if t != nil {
		*ctx = contextOf(*ctx, t)
	}
	return err == nil && (t == nil || submits(t, specs))
}

func contextOf(ctx context.Context, t *fsm.Token) context.Context {
	return WithToken(ctx, Token{Number: t.Number, Revision: t.Revision, Name: t.Name})
}

// submits reports whether a token may submit these tasks and all that follow them.
func submits(t *fsm.Token, specs []*fsmpb.TaskSpec) bool {
	for _, s := range specs {
		may := t.Rights.May(rights.Submit, s.GetQueue())
		if s.GetKind() == fsm.KindCommand {
			may = t.Rights.May(rights.Command, s.GetQueue())
		}
		if !may || !submits(t, s.GetOnSuccess()) || !submits(t, s.GetOnDead()) {
			return false
		}
	}
	return true
}
