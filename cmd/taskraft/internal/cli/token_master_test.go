package cli

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// tokenMaster is a fake leader that has a cluster key and stores tokens. It accepts clients that
// authenticate with the key or with one of its tokens.
type tokenMaster struct {
	taskraftv1.UnimplementedTokenServiceServer
	taskraftv1.UnimplementedClusterServiceServer
	taskraftv1.UnimplementedQueueServiceServer

	keyFile, addr string
	pin           trust.Pin

	mu     sync.Mutex
	tokens []*taskraftv1.Token
	sums   map[string][][]byte // checksums of each token's secrets, newest last
	paused []string            // tokens whose schedules were paused
}

// startTokenMaster starts a tokenMaster that serves on loopback until the test ends.
func startTokenMaster(t *testing.T) *tokenMaster {
	t.Helper()
	m := &tokenMaster{keyFile: filepath.Join(t.TempDir(), "cluster.key"), sums: map[string][][]byte{}}
	key, err := trust.WriteKey(m.keyFile)
	if err != nil {
		t.Fatal(err)
	}
	m.pin = key.Pin()
	creds, err := trust.FromKeys([]*trust.Key{key}, trust.Master, "n1")
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	m.addr = l.Addr().String()
	negotiator := trust.NewNegotiator(creds, true)
	negotiator.SetTokenLookup(func(trust.Pin) bool { return true }) // accept any token here; caller rejects unknown tokens
	s := grpc.NewServer(grpc.Creds(negotiatingCredentials{insecure.NewCredentials(), negotiator}))
	taskraftv1.RegisterTokenServiceServer(s, m)
	taskraftv1.RegisterClusterServiceServer(s, m)
	taskraftv1.RegisterQueueServiceServer(s, m)
	served := make(chan struct{})
	go func() {
		defer close(served)
		_ = s.Serve(l) // returns after Stop
	}()
	t.Cleanup(func() { s.Stop(); <-served })
	return m
}

// negotiatingCredentials is gRPC transport credentials that use a trust.Negotiator to identify each
// client.
type negotiatingCredentials struct {
	credentials.TransportCredentials
	negotiator *trust.Negotiator
}

func (g negotiatingCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c, err := g.negotiator.Accept(trust.GRPC, raw)
	if err != nil {
		return nil, nil, err
	}
	return c, identityAuthInfo{identity: c.Identity()}, nil
}

type identityAuthInfo struct {
	credentials.CommonAuthInfo
	identity trust.Identity
}

func (identityAuthInfo) AuthType() string { return "taskraft" }

// env returns the environment of a client that has the cluster key.
func (m *tokenMaster) env() []string {
	return []string{"TASKRAFT_CLUSTER_KEY_FILE=" + m.keyFile, "TASKRAFT_MASTERS=" + m.addr}
}

// caller returns the token that the client authenticated with, or nil for the cluster key.
func (m *tokenMaster) caller(ctx context.Context) (*taskraftv1.Token, error) {
	p, _ := peer.FromContext(ctx)
	identity := p.AuthInfo.(identityAuthInfo).identity
	if identity.Role != trust.Holder {
		return nil, nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, t := range m.tokens {
		if t.GetId() == identity.Token.String() {
			return t, nil
		}
	}
	return nil, status.Error(codes.Unauthenticated, "this token is not known here")
}

func (m *tokenMaster) find(name string) (*taskraftv1.Token, error) {
	for _, t := range m.tokens {
		if t.GetName() == name {
			return t, nil
		}
	}
	return nil, status.Errorf(codes.NotFound, "there is no token %s", name)
}

func (m *tokenMaster) addSecret(t *taskraftv1.Token, s *taskraftv1.NewSecret) {
	t.Id, t.ClusterKeys = trust.Pin(s.GetId()).String(), append(t.GetClusterKeys(), trust.Pin(s.GetClusterKey()).Short())
	m.sums[t.GetName()] = append(m.sums[t.GetName()], s.GetSum())
}

func (m *tokenMaster) CreateToken(ctx context.Context, r *taskraftv1.CreateTokenRequest) (*taskraftv1.CreateTokenResponse, error) {
	caller, err := m.caller(ctx)
	if err != nil {
		return nil, err
	}
	if caller != nil && !slices.Contains(caller.GetMay(), "admin") {
		return nil, status.Errorf(codes.PermissionDenied, "%s may not do this: taskraft token allow %[1]s --may admin", caller.GetName())
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, err := m.find(r.GetName()); err == nil {
		return nil, status.Errorf(codes.AlreadyExists, "there is a token %s already", r.GetName())
	}
	t := &taskraftv1.Token{Name: r.GetName(), May: r.GetMay(), ExpireTime: r.GetExpireTime(), From: r.GetFrom(), Rate: r.GetRate(), CreateTime: timestamppb.Now(), CreatedBy: "root:test"}
	m.addSecret(t, r.GetNewSecret())
	m.tokens = append(m.tokens, t)
	return &taskraftv1.CreateTokenResponse{Token: t}, nil
}

func (m *tokenMaster) UpdateToken(_ context.Context, r *taskraftv1.UpdateTokenRequest) (*taskraftv1.UpdateTokenResponse, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	t, err := m.find(r.GetName())
	if err != nil {
		return nil, err
	}
	if len(r.GetMay()) > 0 {
		t.May = r.GetMay()
	}
	if r.GetExpireTime() != nil || r.GetNeverExpires() {
		t.ExpireTime = r.GetExpireTime()
	}
	if len(r.GetFrom()) > 0 || r.GetFromAnywhere() {
		t.From = r.GetFrom()
	}
	if r.GetRate() != 0 || r.GetAnyRate() {
		t.Rate = r.GetRate()
	}
	return &taskraftv1.UpdateTokenResponse{Token: t}, nil
}

func (m *tokenMaster) RenewToken(_ context.Context, r *taskraftv1.RenewTokenRequest) (*taskraftv1.RenewTokenResponse, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	t, err := m.find(r.GetName())
	if err != nil {
		return nil, err
	}
	t.RenewedUntil = timestamppb.Now()
	if r.GetKeepOld() != nil {
		t.RenewedUntil, t.ClusterKeys = nil, nil
	}
	m.addSecret(t, r.GetNewSecret())
	return &taskraftv1.RenewTokenResponse{Token: t}, nil
}

func (m *tokenMaster) RemoveToken(_ context.Context, r *taskraftv1.RemoveTokenRequest) (*taskraftv1.RemoveTokenResponse, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, err := m.find(r.GetName()); err != nil {
		return nil, err
	}
	m.tokens = slices.DeleteFunc(m.tokens, func(t *taskraftv1.Token) bool { return t.GetName() == r.GetName() })
	if r.GetPauseSchedules() {
		m.paused = append(m.paused, r.GetName())
	}
	return &taskraftv1.RemoveTokenResponse{}, nil
}

func (m *tokenMaster) ListTokens(context.Context, *taskraftv1.ListTokensRequest) (*taskraftv1.ListTokensResponse, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &taskraftv1.ListTokensResponse{Tokens: slices.Clone(m.tokens)}, nil
}

func (m *tokenMaster) WhoAmI(ctx context.Context, _ *taskraftv1.WhoAmIRequest) (*taskraftv1.WhoAmIResponse, error) {
	t, err := m.caller(ctx)
	switch {
	case err != nil:
		return nil, err
	case t == nil:
		return &taskraftv1.WhoAmIResponse{Principal: "root:test", May: []string{"admin"}}, nil
	}
	return &taskraftv1.WhoAmIResponse{Principal: "client:" + t.GetName(), Token: t.GetName(), May: t.GetMay(), ExpireTime: t.GetExpireTime()}, nil
}

func (m *tokenMaster) leader() *taskraftv1.LeaderInfo {
	return &taskraftv1.LeaderInfo{Name: "n1", Grpc: m.addr, Term: 1, ClusterId: "c1"}
}

func (m *tokenMaster) GetStatus(context.Context, *taskraftv1.GetStatusRequest) (*taskraftv1.GetStatusResponse, error) {
	return &taskraftv1.GetStatusResponse{Name: "n1", NewestFeatureLevel: feature.Newest, Leader: m.leader(), Security: "tls", ClusterKey: m.pin.Short()}, nil
}

func (m *tokenMaster) ListMembers(context.Context, *taskraftv1.ListMembersRequest) (*taskraftv1.ListMembersResponse, error) {
	return &taskraftv1.ListMembersResponse{Members: []*taskraftv1.Member{{Name: "n1", Grpc: m.addr}}}, nil
}

func (m *tokenMaster) WatchLeader(_ *taskraftv1.WatchLeaderRequest, s grpc.ServerStreamingServer[taskraftv1.LeaderInfo]) error {
	if err := s.Send(m.leader()); err != nil {
		return err
	}
	<-s.Context().Done()
	return nil
}

// ListQueues stands in for any call that goes through the SDK. It returns one queue, which is named
// after the caller.
func (m *tokenMaster) ListQueues(ctx context.Context, _ *taskraftv1.ListQueuesRequest) (*taskraftv1.ListQueuesResponse, error) {
	t, err := m.caller(ctx)
	if err != nil {
		return nil, err
	}
	name := "of-the-cluster-key"
	if t != nil {
		name = "of-" + t.GetName()
	}
	return &taskraftv1.ListQueuesResponse{Queues: []*taskraftv1.Queue{{Name: name}}}, nil
}

// createToken runs `token create`, and returns the token in its printed form.
func (m *tokenMaster) createToken(t *testing.T, name, may string) string {
	t.Helper()
	r := runIn(t, m.env(), "", "token", "create", name, "--may", may, "-o", "name")
	r.wantCode(t, exit.OK, "secret, shown once")
	var line string
	if _, err := fmt.Sscan(r.out, &line); err != nil {
		t.Fatal(err)
	}
	return line
}
