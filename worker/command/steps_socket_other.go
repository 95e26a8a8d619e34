//go:build !linux

package command

import "net"

// listenPrivately listens on a Unix socket. Only Linux can set a socket's mode before its file
// exists, so here the umask and the directory restrict who can connect.
func listenPrivately(path string) (net.Listener, error) { return net.Listen("unix", path) }
