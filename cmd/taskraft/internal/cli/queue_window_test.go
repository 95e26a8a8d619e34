package cli

import (
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/tasktest"
)

func TestIdempotencyWindow(t *testing.T) {
	m, err := tasktest.Open(tasktest.Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	do := func(line string) string {
		t.Helper()
		r := run(t, append([]string{"--masters", m.Addrs()[0]}, strings.Fields(line)...)...)
		r.wantCode(t, exit.OK)
		return strings.Join(strings.Fields(r.out), " ")
	}
	do("queue set mail --idempotency-window 35d")
	do("submit --queue mail --request-id order-17 --kind send")
	if got := do("queue get mail"); !strings.Contains(got, "idempotency window 840h0m0s idempotency keys 1") {
		t.Errorf("with a window: %s", got)
	}
	if got := do("queue set mail --unset idempotency-window"); strings.Contains(got, "idempotency window") {
		t.Errorf("after --unset: %s", got)
	}
}
