package rpc

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// defaultOldSecretLifetime is how long a token's previous secret stays valid after a renewal, unless the
// request sets another time.
const defaultOldSecretLifetime = 7 * 24 * time.Hour

// CreateToken creates a token.
func (s *Server) CreateToken(ctx context.Context, req *taskraftv1.CreateTokenRequest) (*taskraftv1.CreateTokenResponse, error) {
	if err := s.checkTokensSupported(ctx); err != nil {
		return nil, err
	}
	var v violations
	v.checkQueueName("name", req.GetName())
	set := &fsmpb.SetToken{
		Name: req.GetName(), Rights: v.parseGrants(req.GetMay()), Expires: v.parseExpireTime(req.GetExpireTime()), From: v.parseAllowlist(req.GetFrom()),
		Rate: v.checkTokenRate(req.GetRate()),
	}
	var line string
	if req.GetIssuer() == "" && req.GetSubject() == "" {
		set.Secrets = make([]*fsmpb.TokenSecret, 1)
		line, set.Secrets[0] = s.parseOrCreateSecret(&v, req.GetNewSecret())
	} else if err := s.bindToSubject(ctx, &v, set, req); err != nil {
		return nil, err
	}
	if err := v.err(); err != nil {
		return nil, err
	}
	t, pos, err := s.setToken(ctx, set)
	if err != nil {
		return nil, err
	}
	return &taskraftv1.CreateTokenResponse{Token: t, Secret: line, Position: pos}, nil
}

// UpdateToken changes a token's roles, expiry, allowed addresses or rate limit.
func (s *Server) UpdateToken(ctx context.Context, req *taskraftv1.UpdateTokenRequest) (*taskraftv1.UpdateTokenResponse, error) {
	old, err := s.readToken(ctx, req.GetName())
	if err != nil {
		return nil, err
	}
	var v violations
	set := old.Spec()
	if old.Person != nil && (len(req.GetMay()) > 0 || req.GetExpireTime() != nil) {
		v.add("name", "the roles and the expiry of a person come from the issuer: see taskraft issuer get %s", old.Issuer)
	}
	if len(req.GetMay()) > 0 {
		set.Rights = v.parseGrants(req.GetMay())
	}
	switch {
	case req.GetNeverExpires() && req.GetExpireTime() != nil:
		v.add("never_expires", "contradicts expire_time")
	case req.GetNeverExpires():
		set.Expires = 0
	case req.GetExpireTime() != nil:
		set.Expires = v.parseExpireTime(req.GetExpireTime())
	}
	switch {
	case req.GetFromAnywhere() && len(req.GetFrom()) > 0:
		v.add("from_anywhere", "contradicts from")
	case req.GetFromAnywhere():
		set.From = nil
	case len(req.GetFrom()) > 0:
		set.From = v.parseAllowlist(req.GetFrom())
	}
	switch {
	case req.GetAnyRate() && req.GetRate() != 0:
		v.add("any_rate", "contradicts rate")
	case req.GetAnyRate():
		set.Rate = 0
	case req.GetRate() != 0:
		set.Rate = v.checkTokenRate(req.GetRate())
	}
	if err := v.err(); err != nil {
		return nil, err
	}
	t, pos, err := s.setToken(ctx, set)
	if err != nil {
		return nil, err
	}
	return &taskraftv1.UpdateTokenResponse{Token: t, Position: pos}, nil
}

// RenewToken gives a token a new secret. A token has at most two secrets, so any secret older than
// the current one becomes invalid immediately.
func (s *Server) RenewToken(ctx context.Context, req *taskraftv1.RenewTokenRequest) (*taskraftv1.RenewTokenResponse, error) {
	old, err := s.readToken(ctx, req.GetName())
	if err != nil {
		return nil, err
	}
	var v violations
	if old.Issuer != "" {
		v.add("name", "the token has no secret to rotate, because it authenticates through the issuer %s", old.Issuer)
	}
	keep := int64(defaultOldSecretLifetime)
	if req.GetKeepOld() != nil {
		keep = v.duration("keep_old", req.GetKeepOld(), 0, year)
	}
	line, secret := s.parseOrCreateSecret(&v, req.GetNewSecret())
	if err := v.err(); err != nil {
		return nil, err
	}
	set := old.Spec()
	last := set.Secrets[len(set.Secrets)-1]
	if string(last.GetId()) == string(secret.GetId()) { // a repeat of the same call
		pos := s.node.Position()
		return &taskraftv1.RenewTokenResponse{Token: toAPIToken(old), Position: s.position(pos)}, nil
	}
	set.Secrets = []*fsmpb.TokenSecret{secret}
	if keep > 0 {
		last.Expires = s.node.Now() + keep
		set.Secrets = []*fsmpb.TokenSecret{last, secret}
	}
	t, pos, err := s.setToken(ctx, set)
	if err != nil {
		return nil, err
	}
	return &taskraftv1.RenewTokenResponse{Token: t, Secret: line, Position: pos}, nil
}

// ListTokens returns all tokens, sorted by name.
func (s *Server) ListTokens(ctx context.Context, _ *taskraftv1.ListTokensRequest) (*taskraftv1.ListTokensResponse, error) {
	out := &taskraftv1.ListTokensResponse{}
	pos, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) {
		for t := range m.Tokens().All() {
			out.Tokens = append(out.Tokens, toAPIToken(t))
		}
	})
	if err != nil {
		return nil, s.toStatus(err)
	}
	out.Position = s.position(pos)
	return out, nil
}

// WhoAmI returns the identity and the roles with which the caller was authenticated.
func (s *Server) WhoAmI(ctx context.Context, _ *taskraftv1.WhoAmIRequest) (*taskraftv1.WhoAmIResponse, error) {
	out := &taskraftv1.WhoAmIResponse{Principal: principal(ctx, nil), May: []string{string(rights.Admin)}}
	if call := tokenCallFrom(ctx); call != nil {
		t := call.Caller().Token
		out.Token = t.Name
		out.May = t.Rights.Strings()
		out.ExpireTime = toTimestamp(t.Expires)
		if login, ok := call.Caller().Login(); ok {
			out.ExpireTime = toTimestamp(login.Expires)
		}
	}
	return out, nil
}

// checkTokensSupported returns an error if tokens cannot be used, because the cluster has no key or
// its feature level is too low.
func (s *Server) checkTokensSupported(ctx context.Context) error {
	if s.cfg.Negotiator == nil {
		return statusError(codes.FailedPrecondition, reason.NoTokens,
			"tokens require a cluster key, and the masters have none: create one with taskraft key new, and set --cluster-key-file", nil)
	}
	return nil
}

// readToken returns a token from a linearizable read, or a status error.
func (s *Server) readToken(ctx context.Context, name string) (t *fsm.Token, err error) {
	if err := s.checkTokensSupported(ctx); err != nil {
		return nil, err
	}
	if _, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) { t = m.Tokens().Named(name) }); err != nil {
		return nil, s.toStatus(err)
	}
	if t == nil {
		return nil, outcomeError(fsm.NoToken, map[string]string{"token": fsm.Clip(name, maxIDBytes)})
	}
	return t, nil
}

// setToken proposes a new or changed token, and returns the token after the change.
func (s *Server) setToken(ctx context.Context, set *fsmpb.SetToken) (*taskraftv1.Token, *taskraftv1.Position, error) {
	return s.changeToken(ctx, set.GetName(), &fsmpb.Command{Kind: &fsmpb.Command_SetToken{SetToken: set}})
}

func (s *Server) changeToken(ctx context.Context, name string, cmd *fsmpb.Command) (*taskraftv1.Token, *taskraftv1.Position, error) {
	cmd.Principal = principal(ctx, nil)
	res, pos, err := s.node.Propose(ctx, cmd)
	switch {
	case err != nil:
		return nil, nil, s.toStatus(err)
	case res.Outcome != fsm.Accepted && res.Outcome != fsm.Existing && res.Outcome != fsm.Duplicate:
		return nil, nil, outcomeError(res.Outcome, map[string]string{"token": name})
	}
	known, _ := s.node.Tokens()
	return toAPIToken(known.Named(name)), s.position(pos), nil
}
