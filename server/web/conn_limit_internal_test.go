package web

import (
	"net"
	"net/http"
	"testing"

	"github.com/taskraft/taskraft/internal/security/trust"
)

func TestAnonymousConnectionsTakeNoSlots(t *testing.T) {
	key, err := trust.ParseKey(trust.NewKey())
	if err != nil {
		t.Fatal(err)
	}
	creds, err := trust.FromKeys([]*trust.Key{key}, trust.Master, "n1")
	if err != nil {
		t.Fatal(err)
	}
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer tcp.Close()
	l := &limitedListener{Listener: trust.NewNegotiator(creds, true).Listen(trust.HTTP, tcp), maxSlots: 1}
	connect := func() *limitedConn {
		client, err := net.Dial("tcp", tcp.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { client.Close() })
		if _, err := client.Write([]byte("G")); err != nil {
			t.Fatal(err)
		}
		conn, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		if _, err := conn.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		return conn.(*limitedConn)
	}

	proxy, other := connect(), connect()
	if !proxy.markAuthenticated() {
		t.Fatal("an anonymous connection has taken the slot")
	}
	if other.markAuthenticated() {
		t.Fatal("two connections have the one slot")
	}
	proxy.markAnonymous(new(http.Request))
	if l.usedSlots.Load() != 0 || !proxy.accepted.State().IsAnonymous() {
		t.Error("an anonymous request keeps its proxy's slot, or is outside the budget")
	}
	connStateChanged(proxy, http.StateIdle)
	if l.usedSlots.Load() != 1 || proxy.accepted.State().IsAnonymous() {
		t.Error("after the anonymous request, the proxy has no slot, or is still in the budget")
	}
	proxy.Close()
	if !other.markAuthenticated() {
		t.Error("a closed connection keeps its slot")
	}
}
