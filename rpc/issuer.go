package rpc

import (
	"context"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/wildcard"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// SSO is a master's connection to identity providers. Package sso implements it. It is an interface so that
// tasktest does not link OpenID Connect into users' tests.
type SSO interface {
	auth.JWTs
	// ParseKeys returns the public signing keys of a JSON Web Key Set. Each key is a JSON text, the
	// form in which fsmpb.Issuer stores it.
	ParseKeys(set []byte) ([]string, error)
	// Discover fills in the settings that an issuer gets from its provider: the endpoints, and the
	// keys unless they are fixed.
	Discover(context.Context, *fsmpb.Issuer) error
	// Run keeps the issuers' keys up to date until the context ends.
	Run(context.Context)
}

// SetIssuer adds an issuer, or changes its settings.
func (s *Server) SetIssuer(ctx context.Context, req *taskraftv1.SetIssuerRequest) (*taskraftv1.SetIssuerResponse, error) {
	issuer, pos, err := s.changeIssuer(ctx, req.GetName(), func(i *fsmpb.Issuer) error {
		if err := s.applyIssuerSettings(i, req); err != nil {
			return err
		}
		if err := s.sso.Discover(ctx, i); err != nil {
			return statusError(codes.FailedPrecondition, reason.ProviderFailed, err.Error(), nil)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return &taskraftv1.SetIssuerResponse{Issuer: issuer, Position: pos}, nil
}

// SetIssuerRule sets or removes a rule. It does not contact the provider, so it works while the
// provider is down.
func (s *Server) SetIssuerRule(ctx context.Context, req *taskraftv1.SetIssuerRuleRequest) (*taskraftv1.SetIssuerRuleResponse, error) {
	issuer, pos, err := s.changeIssuer(ctx, req.GetName(), func(i *fsmpb.Issuer) error {
		if i.Revision == 0 {
			return outcomeError(fsm.NoIssuer, nil)
		}
		if err := applyIssuerRule(i, req); err != nil {
			return err
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return &taskraftv1.SetIssuerRuleResponse{Issuer: issuer, Position: pos}, nil
}

// RemoveIssuer removes an issuer and its tokens.
func (s *Server) RemoveIssuer(ctx context.Context, req *taskraftv1.RemoveIssuerRequest) (*taskraftv1.RemoveIssuerResponse, error) {
	known, err := s.readIssuers(ctx)
	if err != nil {
		return nil, err
	}
	if known.Issuer(req.GetName()) == nil {
		return nil, outcomeError(fsm.NoIssuer, nil)
	}
	res, pos, err := s.node.Propose(ctx, &fsmpb.Command{
		Principal: principal(ctx, nil), Kind: &fsmpb.Command_RemoveIssuer{RemoveIssuer: &fsmpb.RemoveIssuer{Name: req.GetName()}},
	})
	switch {
	case err != nil:
		return nil, s.toStatus(err)
	case res.Outcome != fsm.Accepted:
		return nil, outcomeError(res.Outcome, nil)
	}
	return &taskraftv1.RemoveIssuerResponse{Position: s.position(pos)}, nil
}

// ListIssuers returns all issuers, sorted by name.
func (s *Server) ListIssuers(ctx context.Context, _ *taskraftv1.ListIssuersRequest) (*taskraftv1.ListIssuersResponse, error) {
	var issuers []*fsmpb.Issuer
	pos, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) { issuers = m.Tokens().Issuers() })
	if err != nil {
		return nil, s.toStatus(err)
	}
	out := &taskraftv1.ListIssuersResponse{Position: s.position(pos)}
	for _, i := range issuers {
		out.Issuers = append(out.Issuers, toAPIIssuer(i))
	}
	return out, nil
}

// readIssuers returns the tokens and issuers from a linearizable read, or an error if the cluster
// does not support issuers.
func (s *Server) readIssuers(ctx context.Context) (known *fsm.Tokens, err error) {
	switch err := s.checkTokensSupported(ctx); {
	case err != nil:
		return nil, err
	case s.sso == nil:
		return nil, statusError(codes.FailedPrecondition, reason.NoTokens, "this embedded master has no single sign-on", nil)
	}
	if _, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) { known = m.Tokens() }); err != nil {
		return nil, s.toStatus(err)
	}
	return known, nil
}

// changeIssuer applies edit to a copy of the named issuer, or to a new issuer, and proposes the
// result. It retries after a concurrent change.
func (s *Server) changeIssuer(ctx context.Context, name string, edit func(*fsmpb.Issuer) error) (*taskraftv1.Issuer, *taskraftv1.Position, error) {
	for {
		known, err := s.readIssuers(ctx)
		if err != nil {
			return nil, nil, err
		}
		next := newIssuer(name)
		if old := known.Issuer(name); old != nil {
			next = proto.CloneOf(old)
		}
		if err := edit(next); err != nil {
			return nil, nil, err
		}
		res, pos, err := s.node.Propose(ctx, &fsmpb.Command{Principal: principal(ctx, nil), Kind: &fsmpb.Command_SetIssuer{SetIssuer: next}})
		switch {
		case err != nil:
			return nil, nil, s.toStatus(err)
		case res.Outcome == fsm.Accepted:
			return toAPIIssuer(next), s.position(pos), nil
		case res.Outcome != fsm.IssuerChanged:
			return nil, nil, outcomeError(res.Outcome, nil)
		}
	}
}

// bindToSubject binds a new token to the issuer and subject of a workload. It adds invalid fields
// to v, and returns other errors.
func (s *Server) bindToSubject(ctx context.Context, v *violations, set *fsmpb.SetToken, req *taskraftv1.CreateTokenRequest) error {
	known, err := s.readIssuers(ctx)
	if err != nil {
		return err
	}
	set.Issuer, set.Subject = req.GetIssuer(), v.checkPrintable("subject", req.GetSubject(), maxClaimBytes)
	// A token with this name may already be bound to the subject taken literally, so that a * in it
	// is no wildcard. This request then repeats the call that created that token. Like any repeat
	// it must have no effect, so it must not turn the subject into a pattern.
	literal := known.BoundTo(fsm.Binding{Issuer: set.Issuer, Subject: set.Subject})
	repeated := literal != nil && literal.Name == set.Name
	set.Pattern = wildcard.IsPattern(set.Subject) && !repeated
	issuer := known.Issuer(set.Issuer)
	other := known.BoundTo(fsm.Binding{Issuer: set.Issuer, Subject: set.Subject, Pattern: set.Pattern})
	switch {
	case set.Issuer == "" || set.Subject == "":
		v.add("issuer", "want both an issuer and a subject, or neither")
	case req.GetNewSecret() != nil:
		v.add("new_secret", "contradicts issuer")
	case issuer == nil:
		return outcomeError(fsm.NoIssuer, nil)
	case issuer.Audience == "":
		v.add("issuer", "it accepts no workloads: taskraft issuer set %s --audience AUDIENCE", issuer.Name)
	case set.Pattern && strings.Trim(set.Subject, "*") == "":
		v.add("subject", "got %s, which matches everybody who can get a JWT from this issuer: begin it with text of your own, as in repo:shop@1234/*, or repo:shop/* if GitHub's subjects have no IDs", quoted(set.Subject))
	case other != nil && other.Name != set.Name:
		return statusError(codes.AlreadyExists, reason.TokenExists, "the token "+other.Name+" is already bound to this subject", map[string]string{"token": other.Name})
	}
	return nil
}
