package app

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// TokenClient is a client for the token API. The SDKs do not cover that API, because applications
// use tokens but do not create them.
type TokenClient struct {
	Masters     *leaderconn.Tracker
	Credentials *trust.Credentials // nil for plaintext connections
	timeout     time.Duration      // for each call
}

// WithTokenClient calls f with a TokenClient for the configured masters and credentials. The
// context that f receives is canceled if the user interrupts the command.
func (a *App) WithTokenClient(ctx context.Context, f func(context.Context, *TokenClient) error) error {
	creds, err := a.Caller.Credentials("client")
	if err != nil {
		return err
	}
	ctx, stop := Interruptible(ctx)
	defer stop()
	return a.WithTokenClientFor(ctx, a.Config.Masters, creds, f)
}

// WithTokenClientFor calls f with a TokenClient for the given masters and credentials.
func (a *App) WithTokenClientFor(ctx context.Context, masters []string, creds *trust.Credentials, f func(context.Context, *TokenClient) error) error {
	follower, err := leaderconn.New(leaderconn.Config{Masters: masters, Credentials: creds, CAFile: a.Caller.caFile, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	defer follower.Close()
	defer a.startWaitNotice(follower.Unreachable)()
	err = f(ctx, &TokenClient{follower, creds, a.Config.CallTimeout})
	if _, isFailure := errors.AsType[*exit.Failure](err); err != nil && !isFailure && errors.Is(context.Cause(ctx), ErrInterrupted) {
		return &exit.Failure{Code: exit.Interrupted, Err: ErrInterrupted}
	}
	return err
}

// CallLeader runs a call of the token API on the leader, within the call timeout. The call may be
// retried. op names the operation in errors.
func CallLeader[Resp any](ctx context.Context, t *TokenClient, op string, call func(context.Context, taskraftv1.TokenServiceClient) (Resp, error)) (Resp, error) {
	var out Resp
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	err := t.Masters.Do(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		out, err = call(ctx, taskraftv1.NewTokenServiceClient(conn))
		return err
	})
	return out, toClientError(op, err)
}

// callAnyMaster is like CallLeader, for a call of the cluster API that any master can serve.
func callAnyMaster[Resp any](ctx context.Context, t *TokenClient, op string, call func(context.Context, taskraftv1.ClusterServiceClient) (Resp, error)) (Resp, error) {
	var out Resp
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	err := t.Masters.DoAny(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		out, err = call(ctx, taskraftv1.NewClusterServiceClient(conn))
		return err
	})
	return out, toClientError(op, err)
}

// toClientError converts an RPC error to the form that package client returns.
func toClientError(op string, err error) error {
	if gaveUp, ok := errors.AsType[*leaderconn.GaveUpError](err); ok {
		switch {
		case gaveUp.Maybe:
			return fmt.Errorf("%s: %w: %w", op, client.ErrUncertain, gaveUp)
		case gaveUp.NoLeader:
			return fmt.Errorf("%s: %w: %w", op, client.ErrNoLeader, gaveUp)
		}
		return fmt.Errorf("%s: %w", op, gaveUp)
	}
	if st, ok := status.FromError(err); ok && err != nil {
		return &client.Error{Op: op, Code: st.Code(), Reason: leaderconn.Reason(err), Message: st.Message()}
	}
	return err
}

// List returns all tokens, sorted by name.
func (t *TokenClient) List(ctx context.Context) ([]*taskraftv1.Token, error) {
	resp, err := CallLeader(ctx, t, "list tokens", func(ctx context.Context, c taskraftv1.TokenServiceClient) (*taskraftv1.ListTokensResponse, error) {
		return c.ListTokens(ctx, &taskraftv1.ListTokensRequest{})
	})
	return resp.GetTokens(), err
}

// Get returns the token with the given name.
func (t *TokenClient) Get(ctx context.Context, name string) (*taskraftv1.Token, error) {
	all, err := t.List(ctx)
	if err != nil {
		return nil, err
	}
	for _, token := range all {
		if token.GetName() == name {
			return token, nil
		}
	}
	return nil, exit.With(exit.NotFound, "taskraft token list", "there is no token %s", name)
}

// ClusterKey returns the abbreviated fingerprint of the cluster key that is in use.
func (t *TokenClient) ClusterKey(ctx context.Context) (string, error) {
	resp, err := callAnyMaster(ctx, t, "get status", func(ctx context.Context, c taskraftv1.ClusterServiceClient) (*taskraftv1.GetStatusResponse, error) {
		return c.GetStatus(ctx, &taskraftv1.GetStatusRequest{})
	})
	return resp.GetClusterKey(), err
}

// Addresses returns the gRPC addresses at which clients reach the masters.
func (t *TokenClient) Addresses(ctx context.Context) ([]string, error) {
	resp, err := t.Members(ctx)
	return CollectStrings(resp.GetMembers(), err, (*taskraftv1.Member).GetGrpc)
}

// Members lists the members of the cluster.
func (t *TokenClient) Members(ctx context.Context) (*taskraftv1.ListMembersResponse, error) {
	return callAnyMaster(ctx, t, "list members", func(ctx context.Context, c taskraftv1.ClusterServiceClient) (*taskraftv1.ListMembersResponse, error) {
		return c.ListMembers(ctx, &taskraftv1.ListMembersRequest{})
	})
}

// WhoAmI returns the caller's identity and roles.
func (t *TokenClient) WhoAmI(ctx context.Context) (*taskraftv1.WhoAmIResponse, error) {
	return CallLeader(ctx, t, "identify the caller", func(ctx context.Context, c taskraftv1.TokenServiceClient) (*taskraftv1.WhoAmIResponse, error) {
		return c.WhoAmI(ctx, &taskraftv1.WhoAmIRequest{})
	})
}

// Remove revokes a token. If an earlier try may have been applied, "not found" on a retry counts as
// success.
func (t *TokenClient) Remove(ctx context.Context, name string, pauseSchedules bool) error {
	maybeApplied := false
	_, err := CallLeader(ctx, t, "remove token", func(ctx context.Context, c taskraftv1.TokenServiceClient) (*taskraftv1.RemoveTokenResponse, error) {
		resp, err := c.RemoveToken(ctx, &taskraftv1.RemoveTokenRequest{Name: name, PauseSchedules: pauseSchedules, Exact: true})
		if maybeApplied && status.Code(err) == codes.NotFound {
			return resp, nil
		}
		maybeApplied = maybeApplied || (err != nil && leaderconn.MayHaveApplied(err))
		return resp, err
	})
	return err
}
