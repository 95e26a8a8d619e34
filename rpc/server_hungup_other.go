//go:build !linux

package rpc

import "net"

// isPeerClosed always returns false, because the check is implemented only for Linux.
func isPeerClosed(net.Conn) bool { return false }
