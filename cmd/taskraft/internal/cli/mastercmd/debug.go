package mastercmd

import (
	"context"
	"encoding/json"
	"log/slog"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/logtail"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/server/web/debug"
)

// recentLogBytes is how much of its log a master keeps for `taskraft debug bundle`.
const recentLogBytes = 1 << 20

// debugSources returns the data that a master provides for a debug bundle, and a logger that also
// writes to the bundle's recent log. The settings are safe to include, because they hold only the
// paths of keys and passwords.
func debugSources(log *slog.Logger, rows settings.Table) (debug.Sources, *slog.Logger) {
	type setting struct {
		Path   string `json:"path"`
		Value  string `json:"value"`
		Origin string `json:"origin"`
	}
	var all []setting
	for _, r := range rows {
		all = append(all, setting{r.Path, r.DisplayValue(), r.Origin().String()})
	}
	text, _ := json.MarshalIndent(all, "", "  ") // strings always marshal
	level := slog.LevelInfo                      // record info messages even if --log-level hides them from stderr
	if log.Enabled(context.Background(), slog.LevelDebug) {
		level = slog.LevelDebug
	}
	tail := logtail.New(recentLogBytes)
	recent := slog.NewJSONHandler(tail, &slog.HandlerOptions{Level: level})
	// The in-memory handler comes first, so that it has the last record even if writing to stderr
	// blocks.
	return debug.Sources{Settings: append(text, '\n'), Log: tail.Bytes}, slog.New(slog.NewMultiHandler(recent, log.Handler()))
}
