package command

import (
	"context"
	"errors"
	"net"
	"syscall"
)

// listenPrivately listens on a Unix socket to which only its owner can connect. It sets the mode
// before the file exists, because a later chmod would let others connect in between.
func listenPrivately(path string) (net.Listener, error) {
	config := net.ListenConfig{Control: func(_, _ string, conn syscall.RawConn) error {
		var chmodErr error
		err := conn.Control(func(fd uintptr) { chmodErr = syscall.Fchmod(int(fd), 0o600) })
		return errors.Join(err, chmodErr)
	}}
	return config.Listen(context.Background(), "unix", path)
}
