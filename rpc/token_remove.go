package rpc

import (
	"context"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/security/people"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// RemoveToken revokes a token, or the tokens of all users with an email address. After a failure,
// repeating the call revokes the remaining tokens.
func (s *Server) RemoveToken(ctx context.Context, req *taskraftv1.RemoveTokenRequest) (*taskraftv1.RemoveTokenResponse, error) {
	found, err := s.tokensToRemove(ctx, req)
	if err != nil {
		return nil, err
	}
	if call := tokenCallFrom(ctx); call != nil {
		found.MoveLast(call.Caller().Token.Name)
	}
	out := &taskraftv1.RemoveTokenResponse{WithoutAddress: found.WithoutAddress}
	for _, t := range found.Tokens {
		remove := &fsmpb.RemoveToken{Name: t.GetName(), PauseSchedules: req.GetPauseSchedules()}
		_, pos, err := s.changeToken(ctx, t.GetName(), &fsmpb.Command{Kind: &fsmpb.Command_RemoveToken{RemoveToken: remove}})
		switch {
		case err == nil:
			out.Position = pos
			out.Removed = append(out.Removed, t.GetName())
		case errorReason(err) != reason.TokenNotFound: // a token that was removed concurrently must not stop the removal of the others
			return nil, err
		}
	}
	if len(out.Removed) == 0 {
		return nil, tokenNotFoundError(req.GetName(), found.WithoutAddress)
	}
	return out, nil
}

func (s *Server) tokensToRemove(ctx context.Context, req *taskraftv1.RemoveTokenRequest) (people.Found, error) {
	if req.GetExact() || !strings.Contains(req.GetName(), "@") {
		t, err := s.readToken(ctx, req.GetName())
		return people.Found{Tokens: []*taskraftv1.Token{toAPIToken(t)}}, err
	}
	if err := s.checkTokensSupported(ctx); err != nil {
		return people.Found{}, err
	}
	all, err := s.ListTokens(ctx, &taskraftv1.ListTokensRequest{})
	return people.Find(all.GetTokens(), req.GetName()), err
}

func tokenNotFoundError(name string, withoutAddress []string) error {
	meta := map[string]string{"token": fsm.Clip(name, maxIDBytes)}
	if len(withoutAddress) == 0 {
		return outcomeError(fsm.NoToken, meta)
	}
	message := fmt.Sprintf("no such token, and nobody is known by this address; %s", people.DescribeUnchecked(withoutAddress))
	return statusError(codes.NotFound, reason.TokenNotFound, message, meta)
}
