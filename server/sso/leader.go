package sso

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/reason"
)

const serviceName = "sso"

// Node is the part of a master that this package uses. *cluster.Node implements it.
type Node interface {
	Tokens() (*fsm.Tokens, <-chan struct{})
	ReportUnknownKeys(issuers func() []string)
	Leader() (leader.Leader, <-chan struct{})
	Propose(context.Context, *fsmpb.Command) (fsm.Result, leader.Position, error)
	CallLeader(ctx context.Context, service string, request []byte) ([]byte, error)
	HandleCalls(service string, h func(ctx context.Context, request []byte) ([]byte, error))
}

// Service verifies the JWTs of workloads. On the leader it also fetches keys and proposes logins.
type Service struct {
	node          Node
	log           *slog.Logger
	verified      jwtCache
	unknownKeys   unknownKeyTracker
	fetchRequests chan fetchRequest
}

// New returns the service of a master. It fetches keys only during Run.
func New(node Node, log *slog.Logger) *Service {
	s := &Service{node: node, log: log, fetchRequests: make(chan fetchRequest)}
	node.HandleCalls(serviceName, s.handleLeaderRequest)
	node.ReportUnknownKeys(s.issuersWithUnknownKeys)
	return s
}

// leaderRequest is a request from any master to the leader, and is safe to retry. Masters of
// different versions exchange it, so its JSON names are frozen.
type leaderRequest struct {
	// FetchKeys, if set, names the issuer whose signing keys the leader should fetch.
	FetchKeys string `json:"fetch_keys,omitempty"`
	Command   []byte `json:"command,omitempty"` // an encoded login or logout command
}

// fetchFailed is the leader's response to a FetchKeys request if it could not get the keys from the
// provider.
const fetchFailed = fsm.NoIssuer

// callLeader sends a request to the leader, and returns once this master has applied the request's
// effect.
func callLeader(ctx context.Context, node Node, r leaderRequest) (outcome fsm.Outcome, err error) {
	request, err := json.Marshal(r)
	if err != nil {
		return 0, err
	}
	reply, err := node.CallLeader(ctx, serviceName, request)
	if err != nil {
		return 0, &auth.Rejection{Reason: reason.NoLeader, Message: "the cluster has no working leader at the moment: try again"}
	}
	err = json.Unmarshal(reply, &outcome)
	return outcome, err
}

func propose(ctx context.Context, node Node, cmd *fsmpb.Command) (fsm.Outcome, error) {
	data, err := proto.Marshal(cmd)
	if err != nil {
		return 0, err
	}
	return callLeader(ctx, node, leaderRequest{Command: data})
}

// handleLeaderRequest serves a leaderRequest on the leader.
func (s *Service) handleLeaderRequest(ctx context.Context, request []byte) ([]byte, error) {
	var r leaderRequest
	if err := json.Unmarshal(request, &r); err != nil {
		return nil, err
	}
	if r.FetchKeys != "" {
		if s.awaitKeys(ctx, r.FetchKeys).failed() {
			return json.Marshal(fetchFailed)
		}
		return json.Marshal(fsm.Accepted)
	}
	cmd := new(fsmpb.Command)
	if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(r.Command, cmd); err != nil {
		return nil, err
	}
	if cmd.GetLogin() == nil && cmd.GetLogout() == nil {
		return nil, fmt.Errorf("got %T, want a login or a logout", cmd.Kind)
	}
	res, _, err := s.node.Propose(ctx, cmd)
	if err != nil {
		return nil, err
	}
	return json.Marshal(res.Outcome)
}

// lookupIssuer returns this master's copy of an issuer, or nil.
func lookupIssuer(node Node, name string) *fsmpb.Issuer {
	tokens, _ := node.Tokens()
	return tokens.Issuer(name)
}
