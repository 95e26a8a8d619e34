package app

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
)

func TestColorsAreResetAfterError(t *testing.T) {
	failing := func(*App) *cobra.Command {
		return &cobra.Command{SilenceErrors: true, SilenceUsage: true, RunE: func(*cobra.Command, []string) error {
			return errors.New("sold out\x1b[8m")
		}}
	}
	var terminal strings.Builder
	a := &App{Program: Program{Root: failing}, Out: io.Discard, Err: show.NewScreen(&terminal, func() int { return defaultTerminalWidth })}
	a.Run(t.Context(), nil)
	if got := terminal.String(); !strings.Contains(got, "sold out") || !strings.HasSuffix(got, "\x1b[0m") {
		t.Errorf("the terminal got %q, want the error and then a reset", got)
	}
}
