package trust

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

var someJWT = "eyJhbGciOiJFUzI1NiJ9.e30." + strings.Repeat("s", 86)

func writeTestFile(t *testing.T, file, text string, mode os.FileMode) string {
	t.Helper()
	if err := errors.Join(os.WriteFile(file, []byte(text), mode), os.Chmod(file, mode)); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestOnlyAJWTMayBeWorldReadable(t *testing.T) {
	dir, key := t.TempDir(), newTestKey(t)
	ca := writeTestFile(t, filepath.Join(dir, "ca"), string(key.Certificate()), 0o644)
	for i, tt := range []struct {
		text string
		mode os.FileMode
		ok   bool
	}{
		{someJWT, 0o644, true},
		{someJWT, 0o666, false},
		{NewToken(key.pin), 0o644, false},
		{someJWT + "\n" + NewToken(key.pin), 0o644, false},
	} {
		if _, err := FromTokenFile(writeTestFile(t, filepath.Join(dir, "token"), tt.text, tt.mode), ca); (err == nil) != tt.ok {
			t.Errorf("case %d: %v", i, err)
		}
	}
}

func TestJWTAndCAFileAreReloaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, next := newTestKey(t), newTestKey(t)
		ca := writeTestFile(t, filepath.Join(t.TempDir(), "ca"), string(old.Certificate()), 0o644)
		r := newWatchedFile(t, func(path string) (*Credentials, error) { return FromTokenFile(path, ca) }, someJWT)
		p := r.creds
		raw, _ := net.Pipe()
		if err := p.trackConn(&Conn{raw: raw, peer: Identity{Key: old.pin}}); err != nil {
			t.Fatal(err)
		}
		open := func() bool { return !p.CloseOutdated(time.Now()) && raw.SetDeadline(time.Time{}) == nil }

		r.write(someJWT + "2")
		writeTestFile(t, ca, string(old.Certificate())+string(next.Certificate()), 0o644)
		r.secretsAfter(2 * pollInterval)
		if p.JWT() != someJWT+"2" || !p.Trusts(next.pin) || !open() {
			t.Error("want the new JWT and both keys, on the same connection")
		}
		r.write("")
		if !p.RereadJWT() || p.JWT() != someJWT+"2" {
			t.Error("a file that is being written has replaced the JWT")
		}
		r.write(someJWT + "3")
		writeTestFile(t, ca, string(next.Certificate()), 0o644)
		r.secretsAfter(2 * pollInterval)
		if p.Trusts(old.pin) || open() {
			t.Error("the old key is still trusted")
		}
		if log := r.log.take(); strings.Contains(log, "eyJ") {
			t.Errorf("the log has a JWT: %s", log)
		}
	})
}
