package transport

import (
	"context"
	"net"

	"github.com/taskraft/taskraft/internal/security/trust"
)

// addTLSNegotiation wraps c.Dial and c.Listen, so that c.Negotiator chooses TLS or plaintext for
// every outgoing and incoming connection before the port's own handshake.
func (c *Config) addTLSNegotiation() {
	if c.Negotiator == nil {
		return
	}
	negotiator := c.Negotiator
	dial := c.Dial
	listen := c.Listen
	c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		return negotiator.Dial(ctx, trust.Raft, func(ctx context.Context) (net.Conn, error) { return dial(ctx, addr) })
	}
	c.Listen = func(addr string) (net.Listener, error) {
		ln, err := listen(addr)
		if err != nil {
			return nil, err
		}
		return negotiator.Listen(trust.Raft, ln), nil
	}
}
