package leader

import (
	"context"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Token is the token with which a caller was let in, and its revision when its rights were looked
// up: what it asks for is refused if the table has another one by then. The zero value is who has
// the cluster key, and everybody where there is none.
type Token struct {
	Number, Revision uint64
	Name             string
}

type tokenKey struct{}

// WithToken returns a context for the calls of a token's holder.
func WithToken(ctx context.Context, t Token) context.Context {
	return context.WithValue(ctx, tokenKey{}, t)
}

// TokenFromContext returns the token for whose holder a call is made.
func TokenFromContext(ctx context.Context) Token {
	t, _ := ctx.Value(tokenKey{}).(Token)
	return t
}

// Principal adds the token's name to who somebody says that he is, as in "worker:w1/builder".
func (t Token) Principal(identity string) string {
	if t.Name == "" {
		return identity
	}
	return identity + "/" + t.Name
}

// attachTo puts the token into a command of its holder.
func (t Token) attachTo(cmd *fsmpb.Command) {
	if t.Number == 0 {
		return
	}
	cmd.Token = t.Number
	if needsPermissionCheck(cmd) {
		cmd.TokenRevision = t.Revision
	}
}

// needsPermissionCheck reports whether a command depends on the rights of its caller as they are now. What
// a session does does not: it ends with its rights. So a change of a token disturbs none of its
// workers that may go on.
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

// checkWorkerOwner returns an error if a worker belongs to the holder of another token.
func (t Token) checkWorkerOwner(m *fsm.Machine, worker string) error {
	if m.BelongsToOther(worker, t.Number) {
		return &RejectedError{Outcome: fsm.OtherToken}
	}
	return nil
}
