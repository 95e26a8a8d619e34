package localuser

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// The layout of sock_diag(7) messages for one TCP socket. Ports and addresses are big-endian, and
// other numbers are in native byte order.
const (
	requestBytes  = unix.NLMSG_HDRLEN + 56
	responseBytes = 72

	// sockIDOffset is the offset of the socket's ports and addresses in a request, counted from the
	// end of the netlink header. In a response, their offset is 4.
	sockIDOffset = 8
	stateOffset  = 1
	uidOffset    = 64
	inodeOffset  = 68

	tcpListen = 10
)

// responseTimeout limits the wait for the kernel, which normally responds before the request's
// system call returns.
const responseTimeout = time.Second

// lookupSocketOwner returns the user that owns the socket connected from one address to another. A
// socket that its process has closed counts as not found, although the kernel still tracks it and
// would attribute it to root.
func lookupSocketOwner(from, to netip.AddrPort) (uid uint32, found bool, err error) {
	s, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return 0, false, fmt.Errorf("open a sock_diag socket: %w", err)
	}
	defer unix.Close(s)
	timeout := unix.NsecToTimeval(int64(responseTimeout))
	if err := unix.SetsockoptTimeval(s, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &timeout); err != nil {
		return 0, false, fmt.Errorf("set the timeout for sock_diag: %w", err)
	}
	if err := unix.Sendto(s, encodeRequest(from, to), 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return 0, false, fmt.Errorf("ask sock_diag: %w", err)
	}
	b := make([]byte, 4096)
	n, _, err := unix.Recvfrom(s, b, 0)
	for errors.Is(err, unix.EINTR) {
		n, _, err = unix.Recvfrom(s, b, 0)
	}
	if err != nil {
		return 0, false, fmt.Errorf("receive from sock_diag: %w", err)
	}
	return parseResponse(b[:n], from, to)
}

// encodeRequest returns a request for the socket with these two addresses.
func encodeRequest(from, to netip.AddrPort) []byte {
	b := make([]byte, requestBytes)
	order := binary.NativeEndian
	order.PutUint32(b, requestBytes)
	order.PutUint16(b[4:], unix.SOCK_DIAG_BY_FAMILY)
	order.PutUint16(b[6:], unix.NLM_F_REQUEST)
	r := b[unix.NLMSG_HDRLEN:]
	r[0], r[1] = unix.AF_INET6, unix.IPPROTO_TCP
	if from.Addr().Is4() {
		r[0] = unix.AF_INET
	}
	order.PutUint32(r[4:], ^uint32(1<<tcpListen)) // the states of interest
	id := r[sockIDOffset:]
	binary.BigEndian.PutUint16(id, from.Port())
	binary.BigEndian.PutUint16(id[2:], to.Port())
	copy(id[4:20], from.Addr().AsSlice())
	copy(id[20:36], to.Addr().AsSlice())
	order.PutUint64(id[40:], ^uint64(0)) // no cookie, so any socket matches
	return b
}

// parseResponse extracts the socket's owner from the kernel's response. It verifies the state and
// addresses, because the kernel falls back to a listening socket if no connection matches. A socket
// that its process has closed has no inode, and is reported as root's.
func parseResponse(response []byte, from, to netip.AddrPort) (uid uint32, found bool, err error) {
	messages, err := syscall.ParseNetlinkMessage(response)
	if err != nil || len(messages) == 0 {
		return 0, false, fmt.Errorf("parse a sock_diag response of %d bytes: %w", len(response), errors.Join(err, unix.EBADMSG))
	}
	b, order := messages[0].Data, binary.NativeEndian
	switch messages[0].Header.Type {
	case unix.NLMSG_ERROR:
		if len(b) < 4 {
			return 0, false, unix.EBADMSG
		}
		if errno := unix.Errno(-int32(order.Uint32(b))); errno != unix.ENOENT {
			return 0, false, fmt.Errorf("ask sock_diag: %w", errno)
		}
		return 0, false, nil
	case unix.SOCK_DIAG_BY_FAMILY:
	default:
		return 0, false, unix.EBADMSG
	}
	if len(b) < responseBytes {
		return 0, false, unix.EBADMSG
	}
	if b[stateOffset] == tcpListen || order.Uint32(b[inodeOffset:]) == 0 {
		return 0, false, nil
	}
	id := b[4:]
	if decodeAddress(b[0], id[4:20], id) != from || decodeAddress(b[0], id[20:36], id[2:]) != to {
		return 0, false, nil
	}
	return order.Uint32(b[uidOffset:]), true, nil
}

// decodeAddress decodes one of a socket's two addresses. An IPv6 socket may be connected over IPv4.
func decodeAddress(family byte, ip, port []byte) netip.AddrPort {
	a := netip.AddrFrom16([16]byte(ip)).Unmap()
	if family == unix.AF_INET {
		a = netip.AddrFrom4([4]byte(ip))
	}
	return netip.AddrPortFrom(a, binary.BigEndian.Uint16(port))
}

// overflowUID returns the id that the kernel reports for users that are not mapped in the user
// namespace.
func overflowUID() uint32 {
	const defaultUID = 65534
	text, err := os.ReadFile("/proc/sys/kernel/overflowuid")
	if err != nil {
		return defaultUID
	}
	n, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 32)
	if err != nil {
		return defaultUID
	}
	return uint32(n)
}
