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

// CredentialSource specifies how a process other than a master authenticates. At most one of the
// first three fields may be set. If none is set, connections are plaintext.
type CredentialSource struct {
	Token          string // the text of the token
	TokenFile      string
	ClusterKeyFile string
	CAFile         string // ignored unless the token is a JWT
}

// LoadCredentials returns the credentials, or nil for plaintext. name identifies the process in its
// certificate if it uses the cluster key. If the secret is malformed or of the wrong kind, the
// error matches ErrNotTrusted.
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

// RedactToken returns a description of a token that is safe to log.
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

// tlsCredentials makes gRPC use TLS with a master, and records handshake failures that are due to a
// lack of trust.
type tlsCredentials struct {
	credentials.TransportCredentials // supplies the server-side methods, which are unused
	m                                *master
	// tunnelled means that the connection runs inside a tunnel. The TLS peer is then known to be a
	// master, and not a proxy.
	tunnelled bool
}

func (m *master) transportCredentials(tunnelled bool) credentials.TransportCredentials {
	if m.tracker.cfg.Credentials == nil {
		return insecure.NewCredentials()
	}
	return tlsCredentials{insecure.NewCredentials(), m, tunnelled}
}

// ClientHandshake implements credentials.TransportCredentials. After a failure, gRPC's next
// connection uses the next way to verify the peer. Once all of them have failed, it sets the
// master's trustFailure.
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
