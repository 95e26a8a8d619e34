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

// newPushServer returns the gRPC server of a push worker. If the worker has a token or the cluster
// key, the server accepts only masters, because a caller can make the worker run any task.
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

// masterOnlyCredentials are the transport credentials of a push worker's server. Their handshake
// accepts only masters.
type masterOnlyCredentials struct {
	credentials.TransportCredentials // supplies the remaining methods, such as the unused client side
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
