package bind

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

// Listen binds a TCP address. flag names the setting that the address comes from. On failure it
// returns the error of [ListenFailure].
func Listen(ctx context.Context, flag, addr string) (net.Listener, error) {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
	if err != nil {
		return nil, ListenFailure(flag, addr, err)
	}
	return l, nil
}

// ListenFailure converts an error from binding addr into a failure with exit code [exit.Bind] and a
// hint. If the address is in use, it tries to name the process that uses it.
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

// WithBoundPort returns the configured address with the port of the address that was actually
// bound.
func WithBoundPort(configured, bound string) string {
	host, _, err := net.SplitHostPort(configured)
	if err != nil {
		return bound
	}
	_, port, _ := net.SplitHostPort(bound)
	return net.JoinHostPort(host, port)
}
