package rpc

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// isPeerClosed reports whether the peer has closed a connection from which nothing has been read
// yet. It checks the TCP state, because a read would report the close only after all the data that
// the peer has sent.
func isPeerClosed(conn net.Conn) bool {
	c, ok := conn.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return false
	}
	closed := false
	err = raw.Control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		closed = err == nil && info.State != unix.BPF_TCP_ESTABLISHED
	})
	return err == nil && closed
}
