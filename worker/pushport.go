package worker

import (
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"github.com/taskraft/taskraft/internal/codec/grpccodec"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// newPushServer returns a server that lets in masters only, if the worker has a token or the
// cluster key: a call has the worker run whatever it names.
func newPushServer(creds *trust.Credentials) *grpc.Server {
	options := []grpc.ServerOption{
		grpc.ForceServerCodecV2(grpccodec.Proto{}),
		grpc.MaxRecvMsgSize(16 << 20),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}),
	}
	if creds != nil {
		options = append(options, grpc.Creds(masterOnlyCredentials{insecure.NewCredentials(), creds}))
	}
	return grpc.NewServer(options...)
}

// masterOnlyCredentials carries out the handshakes of a push worker.
type masterOnlyCredentials struct {
	credentials.TransportCredentials // for clients, which there are none of here
	creds                            *trust.Credentials
}

// ServerHandshake implements credentials.TransportCredentials.
func (m masterOnlyCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c, err := m.creds.AcceptMaster(raw)
	if err != nil {
		return nil, nil, err
	}
	return c, masterAuthInfo{credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}}, nil
}

// Clone implements credentials.TransportCredentials.
func (m masterOnlyCredentials) Clone() credentials.TransportCredentials { return m }

type masterAuthInfo struct{ credentials.CommonAuthInfo }

// AuthType implements credentials.AuthInfo.
func (masterAuthInfo) AuthType() string { return "tls" }
