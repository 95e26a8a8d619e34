package trust

import (
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestCloseOutdated(t *testing.T) {
	key, file := Pin{1}, filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte(NewToken(key)), 0o600); err != nil {
		t.Fatal(err)
	}
	p, err := FromTokenFile(file, "")
	if err != nil {
		t.Fatal(err)
	}
	connect := func() (open func() bool) {
		raw, _ := net.Pipe()
		if err := p.trackConn(&Conn{raw: raw, peer: Identity{Key: key}}); err != nil {
			t.Fatal(err)
		}
		return func() bool { return raw.SetDeadline(time.Time{}) == nil }
	}
	began, old := time.Now(), connect()
	if p.CloseOutdated(began) {
		t.Error("a rejection of the present token is retried")
	}
	p.reload(fileContent{text: NewToken(key)}, slog.New(slog.DiscardHandler))
	fresh := connect()
	if !old() {
		t.Error("a rotation closes connections")
	}
	for range 2 { // two calls were rejected
		if retry := p.CloseOutdated(began); !retry || old() || !fresh() {
			t.Errorf("retry %v, the old connection is open: %v, the new one: %v", retry, old(), fresh())
		}
	}
	if p.CloseOutdated(time.Now().Add(time.Second)) {
		t.Error("a later rejection is retried")
	}
}
