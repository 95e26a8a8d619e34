//go:build !linux

package rpc

import "net"

// isPeerClosed is for Linux.
func isPeerClosed(net.Conn) bool { return false }
