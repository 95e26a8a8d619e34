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
func (src CredentialSource) LoadCredentials(name string) (*trust.Credentials, error) {
	numSet := 0
	for _, s := range []string{src.Token, src.TokenFile, src.ClusterKeyFile} {
		if s != "" {
			numSet++
		}
	}
	if numSet > 1 {
		return nil, errors.New("more than one of token, token file and cluster key file is set: want only one")
	}
	creds, err := src.load(name)
	if errors.Is(err, trust.ErrCorrupted) || errors.Is(err, trust.ErrWrongKind) {
		err = &authError{err.Error(), err, ErrNotTrusted}
	}
	return creds, err
}

func (src CredentialSource) load(name string) (*trust.Credentials, error) {
	switch {
	case src.TokenFile != "":
		return trust.FromTokenFile(src.TokenFile, src.CAFile)
	case trust.ExtractJWT(src.Token) != "":
		return trust.FromJWT(trust.ExtractJWT(src.Token), src.CAFile)
	case src.Token == "":
		return trust.RootFromKeyFile(src.ClusterKeyFile, name)
	}
	t, err := trust.ParseToken(src.Token)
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

// tlsCredentials has gRPC speak TLS with a master, and notes why that will never work.
type tlsCredentials struct {
	credentials.TransportCredentials // for servers, which there are none of here
	m                                *master
	tunnelled                        bool // the other end is a master, and no proxy
}

func (m *master) transportCredentials(tunnelled bool) credentials.TransportCredentials {
	if m.tracker.cfg.Credentials == nil {
		return insecure.NewCredentials()
	}
	return tlsCredentials{insecure.NewCredentials(), m, tunnelled}
}

// ClientHandshake implements credentials.TransportCredentials. After a failure, gRPC's next connection
// uses the party's next verification. A master is barred once all have failed.
func (c tlsCredentials) ClientHandshake(ctx context.Context, _ string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	creds := c.m.tracker.cfg.Credentials
	verifications := creds.Verifications()
	if c.tunnelled {
		verifications = []trust.Verification{trust.ByKey}
	}
	index := c.m.verificationIndex.Load()
	conn, err := creds.SecureBy(ctx, verifications[index%uint32(len(verifications))], trust.GRPC, c.m.addr, raw)
	if err != nil {
		c.m.verificationIndex.Store(index + 1)
		failures := c.m.failedHandshakes.Add(1)
		if explanation := trust.Explain(err); explanation != "" && int(failures) >= len(verifications) {
			c.m.trustFailure.Store(&explanation)
		}
		return nil, nil, err
	}
	c.m.failedHandshakes.Store(0)
	c.m.trustFailure.Store(nil)
	return conn, tlsAuthInfo{credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}}, nil
}

// Info implements credentials.TransportCredentials.
func (c tlsCredentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

// Clone implements credentials.TransportCredentials.
func (c tlsCredentials) Clone() credentials.TransportCredentials { return c }

type tlsAuthInfo struct{ credentials.CommonAuthInfo }

// AuthType implements credentials.AuthInfo.
func (tlsAuthInfo) AuthType() string { return "tls" }
