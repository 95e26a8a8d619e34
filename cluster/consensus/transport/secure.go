package transport

import (
	"context"
	"net"

	"github.com/taskraft/taskraft/internal/security/trust"
)

// addTLSNegotiation wraps Dial and Listen, so that connections in both directions pass the Negotiator before the
// hello.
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
