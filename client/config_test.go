package client_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// However a Config is printed, the output has the token's id and not the token.
func TestConfigHidesItsToken(t *testing.T) {
	line := trust.NewToken(trust.Pin{1})
	token, err := trust.ParseToken(line)
	if err != nil {
		t.Fatal(err)
	}
	cfg := client.Config{Masters: []string{"n1:7400"}, Token: line}
	var log bytes.Buffer
	for _, h := range []slog.Handler{slog.NewTextHandler(&log, nil), slog.NewJSONHandler(&log, nil)} {
		slog.New(h).Info("start", "cfg", cfg, "pointer", &cfg, "in", struct{ Cfg client.Config }{cfg})
	}
	for _, text := range []string{
		fmt.Sprintf("%v", cfg), fmt.Sprintf("%+v", cfg), fmt.Sprintf("%#v", cfg), fmt.Sprintf("%+v", &cfg), fmt.Sprintf("%s", cfg),
		fmt.Sprintf("%+v", struct{ Cfg client.Config }{cfg}), log.String(),
	} {
		if strings.Contains(text, line[7:20]) || !strings.Contains(text, token.ID().Short()) || !strings.Contains(text, "n1:7400") {
			t.Errorf("printed as %s", text)
		}
	}
}

// A token that cannot work is rejected before any call, and no error reveals the token.
func TestInvalidTokenIsRejectedByNew(t *testing.T) {
	line := trust.NewToken(trust.Pin{1})
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte(line), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, want string
		cfg        client.Config
		final      bool
	}{
		{"cut", "it is truncated or corrupted", client.Config{Token: line[:40]}, true},
		{"of another kind", "it must begin with tktok1_", client.Config{Token: trust.NewKey()}, true},
		{"in place of a file", "got the secret itself", client.Config{TokenFile: line}, false},
		{"twice", "more than one of", client.Config{Token: line, TokenFile: file}, false},
	} {
		c.cfg.Masters = []string{"127.0.0.1:1"}
		_, err := client.New(c.cfg)
		if err == nil || !strings.Contains(err.Error(), c.want) || errors.Is(err, client.ErrNotTrusted) != c.final || strings.Contains(err.Error(), line[7:20]) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
	c, err := client.New(client.Config{Masters: []string{"127.0.0.1:1"}, TokenFile: file})
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
}
