package command

import (
	"crypto/rand"
	"log/slog"
	"os"
	"strconv"
	"syscall"
	"testing"
)

// wantPrivateStepSocket starts a step server, and checks that only the user with this id can
// connect to its socket, even if the worker's umask restricts nothing.
func wantPrivateStepSocket(t *testing.T, runAs *account, uid string) {
	t.Helper()
	r := &runner{log: slog.Default(), runAs: runAs}
	umask := syscall.Umask(0)
	server := r.startStepServer(t.Context(), rand.Text())
	syscall.Umask(umask)
	if server == nil {
		t.Fatal("commands cannot record steps")
	}
	defer server.close()
	info, err := os.Stat(server.listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	owner := strconv.Itoa(int(info.Sys().(*syscall.Stat_t).Uid))
	if info.Mode().Perm() != 0o600 || owner != uid {
		t.Errorf("got the mode %04o and the owner %s, want 0600 and %s", info.Mode().Perm(), owner, uid)
	}
}

func TestStepSocketIsPrivate(t *testing.T) {
	t.Run("same user", func(t *testing.T) {
		wantPrivateStepSocket(t, nil, strconv.Itoa(os.Geteuid()))
	})
	t.Run("other user", func(t *testing.T) {
		u := unprivilegedUser(t)
		runAs, err := lookupAccount(u.Username)
		if err != nil {
			t.Fatal(err)
		}
		wantPrivateStepSocket(t, runAs, u.Uid)
	})
}
