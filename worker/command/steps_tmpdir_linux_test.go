package command

import (
	"crypto/rand"
	"log/slog"
	"strings"
	"testing"
)

func TestStepsWithALongTMPDIR(t *testing.T) {
	t.Setenv("TMPDIR", "/"+strings.Repeat("x", maxSocketPathBytes))
	port := (&runner{log: slog.Default()}).startStepServer(t.Context(), rand.Text())
	if port == nil {
		t.Fatal("commands cannot record steps")
	}
	port.close()
}
