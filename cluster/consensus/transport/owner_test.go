package transport

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/internal/security/localuser"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// A master of another user is rejected with an explanation, for any kind of connection.
func TestMasterOfAnotherUser(t *testing.T) {
	owner, err := localuser.Self()
	if err != nil {
		t.Skip(err)
	}
	ctx := testContext(t)
	owned, foreign := testConfig(), testConfig()
	owned.Owner = owner
	foreign.Dial = func(ctx context.Context, addr string) (c net.Conn, err error) {
		err = localcluster.RunAsUser(54321, func() (err error) {
			c, err = new(net.Dialer).DialContext(ctx, "tcp", addr)
			return err
		})
		return c, err
	}
	n1 := listen(t, "n1/a", owned)
	n2 := listen(t, "n2/b", owned)
	n3 := listen(t, "n3/c", foreign)
	if err := ping(ctx, n1, n2.self()); err != nil {
		t.Errorf("a master of the same user: %v", err)
	}
	err = ping(ctx, n3, n2.self())
	if errors.Is(err, os.ErrPermission) {
		t.Skip("only root can play another user")
	}
	wantRefused(t, err, OtherUser)
	if !strings.HasSuffix(err.Error(), "refused: "+owner.RejectionText()) {
		t.Errorf("another user's master hears: %v", err)
	}
	wantRefused(t, n3.Call(ctx, Peer{Addr: n2.Addr()}, "identify", struct{}{}, nil), OtherUser)
}

// Another user's process that takes over the address of a stopped master is rejected, even if its
// reply is correct.
func TestAddressTakenByAnotherUser(t *testing.T) {
	owner, err := localuser.Self()
	if err != nil {
		t.Skip(err)
	}
	owned := testConfig()
	owned.Owner = owner
	n1 := listen(t, "n1/a", owned)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	n2 := Peer{"n2/b", l.Addr().String()}
	for uid, want := range map[int]Reason{0: 0, 54321: OtherUser} {
		answered := make(chan error, 1)
		go func() {
			answered <- localcluster.RunAsUser(uid, func() error {
				c, err := l.Accept() // Accept creates the socket, which therefore belongs to uid
				if err != nil {
					return err
				}
				t.Cleanup(func() { c.Close() })
				_, err = readHello(c)
				return errors.Join(err, helloReply{0, testClusterID, n2.ID, "x"}.write(c))
			})
		}()
		c, _, err := n1.dial(testContext(t), KindPeer, n2)
		if err == nil {
			c.Close()
		}
		if failed := <-answered; errors.Is(failed, os.ErrPermission) {
			t.Skip("only root can play another user")
		} else if failed != nil {
			t.Fatal(failed)
		}
		if want == 0 && err != nil {
			t.Errorf("a program of user %d: %v", uid, err)
		} else if want != 0 {
			wantRefused(t, err, want)
		}
	}
}
