package bind

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

// Listen binds a TCP address, or fails with exit code 12 and what to do.
func Listen(ctx context.Context, flag, addr string) (net.Listener, error) {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
	if err != nil {
		return nil, ListenFailure(flag, addr, err)
	}
	return l, nil
}

// ListenFailure is why addr cannot be bound, and the process that has it.
func ListenFailure(flag, addr string, err error) error {
	host, port, _ := net.SplitHostPort(addr)
	if host == "" {
		addr = "0.0.0.0:" + port
	}
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		holder := ""
		if pid, name := PortOwner(port); pid != 0 {
			holder = fmt.Sprintf(" by pid %d (%s)", pid, name)
		} else if name != "" {
			holder = " by another " + name
		}
		return exit.With(exit.Bind, fmt.Sprintf("choose another port with --%s, or stop that process", flag),
			"--%s: address in use %s%s", flag, addr, holder)
	case errors.Is(err, syscall.EACCES):
		return exit.With(exit.Bind, "use port 1024 or higher, or run `setcap cap_net_bind_service=+ep` on the binary",
			"--%s: no permission to bind %s: ports below 1024 need CAP_NET_BIND_SERVICE", flag, addr)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return exit.With(exit.Bind, "use one of this machine's addresses, which `ip addr` lists",
			"--%s: %s is not an address of this machine", flag, addr)
	}
	return exit.With(exit.Bind, "choose another address with --"+flag, "--%s: bind %s: %w", flag, addr, err)
}

// WithBoundPort is the configured address with the port that was really bound.
func WithBoundPort(configured, bound string) string {
	host, _, err := net.SplitHostPort(configured)
	if err != nil {
		return bound
	}
	_, port, _ := net.SplitHostPort(bound)
	return net.JoinHostPort(host, port)
}
