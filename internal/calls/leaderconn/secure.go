package leaderconn

import (
	"context"
	"errors"
	"fmt"
	"net"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/taskraft/taskraft/internal/security/trust"
)

// CredentialSource is how a program that is no master proves who it is: at most one of the first three fields is
// set. With none it speaks plain text.
type CredentialSource struct {
	Token          string // the line itself
	TokenFile      string
	ClusterKeyFile string
	CAFile         string // ignored unless the token is a JWT
}

// LoadCredentials returns the party that proves itself so, nil for plain text. A secret that is none is an
// ErrNotTrusted.
func (p CredentialSource) LoadCredentials(name string) (*trust.Credentials, error) {
	given := 0
	for _, s := range []string{p.Token, p.TokenFile, p.ClusterKeyFile} {
		if s != "" {
			given++
		}
	}
	if given > 1 {
		return nil, errors.New("more than one of token, token file and cluster key file is set: want only one")
	}
	party, err := p.party(name)
	if errors.Is(err, trust.ErrCorrupted) || errors.Is(err, trust.ErrWrongKind) {
		err = &refusal{err.Error(), err, ErrNotTrusted}
	}
	return party, err
}

func (p CredentialSource) party(name string) (*trust.Credentials, error) {
	switch {
	case p.TokenFile != "":
		return trust.FromTokenFile(p.TokenFile, p.CAFile)
	case trust.ExtractJWT(p.Token) != "":
		return trust.FromJWT(trust.ExtractJWT(p.Token), p.CAFile)
	case p.Token == "":
		return trust.RootFromKeyFile(p.ClusterKeyFile, name)
	}
	t, err := trust.ParseToken(p.Token)
	if err != nil {
		return nil, fmt.Errorf("read the token: %w", err)
	}
	return trust.FromToken(t)
}

// RedactToken returns what logs may have of a token's line.
func RedactToken(token string) string {
	if token == "" {
		return ""
	}
	if trust.ExtractJWT(token) != "" {
		return "(JWT)"
	}
	t, err := trust.ParseToken(token)
	if err != nil {
		return "(no token)"
	}
	return "(" + t.String() + ")"
}

// secured has gRPC speak TLS with a master, and notes why that will never work.
type secured struct {
	credentials.TransportCredentials // for servers, which there are none of here
	m                                *master
	tunnelled                        bool // the other end is a master, and no proxy
}

func (m *master) credentials(tunnelled bool) credentials.TransportCredentials {
	if m.f.cfg.Credentials == nil {
		return insecure.NewCredentials()
	}
	return secured{insecure.NewCredentials(), m, tunnelled}
}

// ClientHandshake implements credentials.TransportCredentials. After a failure, gRPC's next connection
// uses the party's next verification. A master is barred once all have failed.
func (s secured) ClientHandshake(ctx context.Context, _ string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	party := s.m.f.cfg.Credentials
	all := party.Verifications()
	if s.tunnelled {
		all = []trust.Verification{trust.ByKey}
	}
	turn := s.m.verification.Load()
	conn, err := party.SecureBy(ctx, all[turn%uint32(len(all))], trust.GRPC, s.m.addr, raw)
	if err != nil {
		s.m.verification.Store(turn + 1)
		failures := s.m.failedHandshakes.Add(1)
		if why := trust.Explain(err); why != "" && int(failures) >= len(all) {
			s.m.barred.Store(&why)
		}
		return nil, nil, err
	}
	s.m.failedHandshakes.Store(0)
	s.m.barred.Store(nil)
	return conn, secureInfo{credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}}, nil
}

// Info implements credentials.TransportCredentials.
func (s secured) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

// Clone implements credentials.TransportCredentials.
func (s secured) Clone() credentials.TransportCredentials { return s }

type secureInfo struct{ credentials.CommonAuthInfo }

// AuthType implements credentials.AuthInfo.
func (secureInfo) AuthType() string { return "tls" }
