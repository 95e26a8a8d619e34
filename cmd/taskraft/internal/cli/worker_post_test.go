package cli

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

// A worker does not start without a valid --post URL, or with an invalid signing key.
func TestPostSettings(t *testing.T) {
	dir := t.TempDir()
	key := filepath.Join(dir, "sign.key")
	run(t, "key", "signing", key).wantCode(t, exit.OK, "")
	run(t, "key", "signing", key).wantCode(t, exit.Conflict, "exists")
	wrong := filepath.Join(dir, "wrong.key")
	if err := os.WriteFile(wrong, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		args []string
		want string
	}{
		{nil, "--post URL"},
		{[]string{"--post", "127.0.0.1:3000"}, "not an HTTP URL"},
		{[]string{"--sign-key", key}, "given without --post"},
		{[]string{"--post", "http://127.0.0.1:1/", "--sign-key", wrong}, "key 1: want whsec_"},
	} {
		run(t, append([]string{"worker", "run", "--masters", "127.0.0.1:1"}, tt.args...)...).wantCode(t, exit.Usage, tt.want)
	}
}
