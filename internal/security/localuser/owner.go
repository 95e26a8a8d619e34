package localuser

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/user"
	"strconv"
)

// Owner is the user whose connections a master accepts, in addition to root's. A nil Owner accepts
// all connections.
type Owner struct {
	uid  uint32
	name string
}

// Self returns the user of this process as an Owner. It first verifies that the kernel reports the
// owners of connections.
func Self() (*Owner, error) {
	o := &Owner{uid: uint32(os.Geteuid())}
	o.name = "user " + strconv.Itoa(int(o.uid))
	if u, err := user.LookupId(strconv.Itoa(int(o.uid))); err == nil {
		o.name = "user " + u.Username
	}
	if o.uid == overflowUID() {
		return nil, fmt.Errorf("the process runs as %s, the id given to all unmapped users: run it as another user", o.name)
	}
	own, err := o.ownsLoopbackConn()
	if err == nil && !own {
		err = errors.New("the kernel reports a different owner")
	}
	if err != nil {
		return nil, fmt.Errorf("ask the kernel for the owner of this process's connections: %w", err)
	}
	return o, nil
}

// ownsLoopbackConn connects the process to itself, and reports whether Owns accepts that
// connection.
func (o *Owner) ownsLoopbackConn() (bool, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return false, err
	}
	defer l.Close()
	out, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		return false, err
	}
	defer out.Close()
	in, err := l.Accept()
	if err != nil {
		return false, err
	}
	defer in.Close()
	return o.Owns(in)
}

// Owns reports whether the peer of an accepted TCP connection belongs to the owner or to root. An
// error means that the lookup failed.
func (o *Owner) Owns(c net.Conn) (bool, error) {
	if o == nil {
		return true, nil
	}
	local, remote := toAddrPort(c.LocalAddr()), toAddrPort(c.RemoteAddr())
	if !local.IsValid() || !remote.IsValid() {
		return false, nil
	}
	uid, found, err := lookupSocketOwner(remote, local)
	return found && (uid == o.uid || uid == 0), err
}

// RejectionText returns the message for the connections of other users.
func (o *Owner) RejectionText() string { return "this master accepts connections only from " + o.name }

// toAddrPort converts a TCP address to the form that the kernel reports, in which an IPv4-mapped
// IPv6 address is an IPv4 address.
func toAddrPort(a net.Addr) netip.AddrPort {
	t, ok := a.(*net.TCPAddr)
	if !ok {
		return netip.AddrPort{}
	}
	addr := t.AddrPort()
	return netip.AddrPortFrom(addr.Addr().Unmap().WithZone(""), addr.Port())
}
