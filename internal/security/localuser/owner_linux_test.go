package localuser

import (
	"errors"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// otherUID is the id of another user. No account needs to have it.
const otherUID = 54321

// runAsUser runs do so that the sockets it creates belong to uid.
func runAsUser(t *testing.T, uid int, do func()) {
	t.Helper()
	if err := localcluster.RunAsUser(uid, func() error { do(); return nil }); err != nil {
		t.Fatal(err)
	}
}

// skipUnlessRoot skips a test that needs root to create sockets for other users, or network
// namespaces.
func skipUnlessRoot(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root can play several users")
	}
}

// newMappedSocket binds or connects an IPv6 socket with an IPv4-mapped address, as some programs
// do.
func newMappedSocket(t *testing.T, use func(s int, at *unix.SockaddrInet6) error, port int) *os.File {
	t.Helper()
	s, err := unix.Socket(unix.AF_INET6, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	f := os.NewFile(uintptr(s), "mapped")
	t.Cleanup(func() { f.Close() })
	at := &unix.SockaddrInet6{Port: port}
	copy(at.Addr[:], net.IPv4(127, 0, 0, 1).To16())
	if err := errors.Join(unix.SetsockoptInt(s, unix.IPPROTO_IPV6, unix.IPV6_V6ONLY, 0), use(s, at)); err != nil {
		t.Fatal(err)
	}
	return f
}

func mappedListener(t *testing.T) net.Listener {
	t.Helper()
	f := newMappedSocket(t, func(s int, at *unix.SockaddrInet6) error { return errors.Join(unix.Bind(s, at), unix.Listen(s, 8)) }, 0)
	l, err := net.FileListener(f)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func mappedDial(t *testing.T, addr string) net.Conn {
	t.Helper()
	at, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	f := newMappedSocket(t, func(s int, to *unix.SockaddrInet6) error { return unix.Connect(s, to) }, at.Port)
	c, err := net.FileConn(f)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func plainListener(addr string) func(*testing.T) net.Listener {
	return func(t *testing.T) net.Listener {
		t.Helper()
		l, err := net.Listen("tcp", addr)
		if err != nil {
			t.Skipf("this machine has no %s: %v", addr, err)
		}
		return l
	}
}

func plainDial(t *testing.T, addr string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// connectPair returns both ends of a connection.
func connectPair(t *testing.T, l net.Listener, dial func(*testing.T, string) net.Conn) (client, master net.Conn) {
	t.Helper()
	client = dial(t, l.Addr().String())
	t.Cleanup(func() { client.Close() })
	master, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { master.Close() })
	return client, master
}

func wantOwned(t *testing.T, who string, o *Owner, c net.Conn, want bool) {
	t.Helper()
	if got, err := o.Owns(c); got != want || err != nil {
		t.Errorf("%s: the connection is the owner's: %v, %v; want %v", who, got, err, want)
	}
}

// Only the owner and root are accepted, however the connection was made.
func TestOwns(t *testing.T) {
	skipUnlessRoot(t)
	for _, c := range []struct {
		name   string
		listen func(*testing.T) net.Listener
		dial   func(*testing.T, string) net.Conn
	}{
		{"IPv4", plainListener("127.0.0.1:0"), plainDial},
		{"IPv6", plainListener("[::1]:0"), plainDial},
		{"a caller with a socket of IPv6", plainListener("127.0.0.1:0"), mappedDial},
		{"a master with a socket of IPv6", mappedListener, plainDial},
		{"both with sockets of IPv6", mappedListener, mappedDial},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := c.listen(t)
			defer l.Close()
			for _, x := range []struct {
				name   string
				caller int
				want   bool
			}{{"the same user", 1234, true}, {"root", 0, true}, {"another user", otherUID, false}} {
				var in net.Conn
				runAsUser(t, x.caller, func() { _, in = connectPair(t, l, c.dial) })
				wantOwned(t, x.name, &Owner{uid: 1234}, in, x.want)
				wantOwned(t, x.name+", everybody is let in", nil, in, true)
			}
		})
	}
}

// The kernel attributes a closed socket to root.
func TestClosedSocketHasNoOwner(t *testing.T) {
	l := plainListener("127.0.0.1:0")(t)
	defer l.Close()
	client, in := connectPair(t, l, plainDial)
	o := &Owner{uid: uint32(os.Geteuid())}
	wantOwned(t, "before", o, in, true)
	client.Close()
	wantOwned(t, "after it was closed", o, in, false)
}

// Two users may connect to two masters from the same port, and each connection still has its own
// owner.
func TestSocketsWithSameSourcePortHaveOwnOwners(t *testing.T) {
	skipUnlessRoot(t)
	ports, err := localcluster.FreePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	d := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: ports[0]}, Control: func(_, _ string, c syscall.RawConn) error {
		var failed error
		return errors.Join(c.Control(func(s uintptr) { failed = unix.SetsockoptInt(int(s), unix.SOL_SOCKET, unix.SO_REUSEADDR, 1) }), failed)
	}}
	dial := func(t *testing.T, addr string) net.Conn {
		t.Helper()
		c, err := d.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	accepted := map[int]net.Conn{}
	for _, uid := range []int{otherUID, 1234} {
		l := plainListener("127.0.0.1:0")(t)
		defer l.Close()
		runAsUser(t, uid, func() { _, accepted[uid] = connectPair(t, l, dial) })
	}
	wantOwned(t, "another user", &Owner{uid: 1234}, accepted[otherUID], false)
	wantOwned(t, "the same user", &Owner{uid: 1234}, accepted[1234], true)
}

func TestListeningSocketIsNotFound(t *testing.T) {
	l := plainListener("127.0.0.1:0")(t)
	defer l.Close()
	at := toAddrPort(l.Addr())
	if _, found, err := lookupSocketOwner(at, toAddrPort(&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1})); found || err != nil {
		t.Errorf("a socket that listens is found as a caller: %v, %v", found, err)
	}
}

// Sockets in another network namespace are invisible, and so have no owner.
func TestOtherNetworkNamespaceHasNoOwner(t *testing.T) {
	skipUnlessRoot(t)
	ns, err := localcluster.NewNetwork()
	if errors.Is(err, unix.EPERM) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer ns.Close()
	o := &Owner{uid: uint32(os.Geteuid())}
	var in net.Conn
	if err := localcluster.RunInNetwork(ns, func() error {
		if err := loopbackUp(); err != nil {
			return err
		}
		l := plainListener("127.0.0.1:0")(t)
		defer l.Close()
		_, in = connectPair(t, l, plainDial)
		wantOwned(t, "in the same network", o, in, true)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	wantOwned(t, "in another network", o, in, false)
}

// loopbackUp enables the loopback interface in the thread's network namespace.
func loopbackUp() error {
	s, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(s)
	lo, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	lo.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(s, unix.SIOCSIFFLAGS, lo)
}

func TestSelf(t *testing.T) {
	if os.Geteuid() == 65534 {
		t.Skip("Self rejects the user nobody")
	}
	o, err := Self()
	if err != nil {
		t.Fatal(err)
	}
	if text := o.RejectionText(); !strings.HasPrefix(text, "this master accepts connections only from user ") || len(text) == len("this master accepts connections only from user ") {
		t.Errorf("others are told %q", text)
	}
}
