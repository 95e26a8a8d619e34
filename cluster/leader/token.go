package leader

import (
	"context"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Token identifies the token with which a caller authenticated, and its revision when the caller's
// permissions were checked. The state machine rejects the caller's command if the revision has
// changed since. The zero value stands for a caller with the cluster key, or for any caller if the
// cluster has no key.
type Token struct {
	Number, Revision uint64
	Name             string
}

type tokenKey struct{}

// WithToken returns a context that carries the caller's token.
func WithToken(ctx context.Context, t Token) context.Context {
	return context.WithValue(ctx, tokenKey{}, t)
}

// TokenFromContext returns the caller's token, or the zero Token if the context has none.
func TokenFromContext(ctx context.Context) Token {
	t, _ := ctx.Value(tokenKey{}).(Token)
	return t
}

// Principal appends the token's name to the identity that a caller claims, as in
// "worker:w1/builder".
func (t Token) Principal(identity string) string {
	if t.Name == "" {
		return identity
	}
	return identity + "/" + t.Name
}

// attachTo records the token in a command, with its revision if the command depends on the token's
// permissions.
func (t Token) attachTo(cmd *fsmpb.Command) {
	if t.Number == 0 {
		return
	}
	cmd.Token = t.Number
	if needsPermissionCheck(cmd) {
		cmd.TokenRevision = t.Revision
	}
}

// needsPermissionCheck reports whether a command depends on its caller's current permissions. The
// routine commands of a session do not, because a session is closed when it loses its permissions.
// A change to a token therefore does not disturb the workers that remain authorized.
func needsPermissionCheck(cmd *fsmpb.Command) bool {
	switch k := cmd.GetKind().(type) {
	case *fsmpb.Command_Complete:
		for _, c := range k.Complete.GetItems() {
			if len(c.GetFollowUp()) > 0 {
				return true
			}
		}
		return false
	case *fsmpb.Command_UpdateSession:
		return len(k.UpdateSession.GetQueues()) > 0
	case *fsmpb.Command_Fail, *fsmpb.Command_Release, *fsmpb.Command_CloseSession:
		return false
	}
	return true
}

// checkWorkerOwner returns an error if the worker id belongs to a different token.
func (t Token) checkWorkerOwner(m *fsm.Machine, worker string) error {
	if m.BelongsToOther(worker, t.Number) {
		return &RejectedError{Outcome: fsm.OtherToken}
	}
	return nil
}
