package mastercmd

import (
	"log/slog"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/tuning"
	"github.com/taskraft/taskraft/internal/clock/zones"
)

const (
	// minOpenFiles is the lowest open-file limit with which a master starts. It needs one
	// descriptor for each worker, client and master, and some for its stores.
	minOpenFiles = 1024
	// softMemoryLimitFraction is the fraction of the cgroup's memory limit that becomes the default
	// GOMEMLIMIT.
	softMemoryLimitFraction = 0.9
)

// checkOpenFileLimit returns an error if the open-file limit is too low for a master. The Go
// runtime has already raised the soft limit to the hard limit.
func checkOpenFileLimit() error {
	files, err := openFileLimit()
	if err != nil {
		return exit.With(exit.Bind, "", "read the open-file limit: %w", err)
	}
	if files < minOpenFiles {
		return exit.With(exit.Bind, "raise it with ulimit -n 65536, or LimitNOFILE=65536 in the systemd unit", "open files: nofile %d < %d", files, minOpenFiles)
	}
	return nil
}

// checkTimeZone warns about an invalid TZ, which Go silently replaces with UTC.
func checkTimeZone(a *app.App, log *slog.Logger) {
	name, ok := app.LookupEnv(a.Env, "TZ")
	if !ok || name == "" {
		return
	}
	name = strings.TrimPrefix(name, ":")
	if _, err := zones.Load(name); err != nil && !isFile(name) {
		log.Warn("unknown time zone: using UTC", "tz", name)
	}
}

func isFile(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
}

// tuneMemory configures the garbage collector, except where the operator has set GOMEMLIMIT or
// GOGC.
func tuneMemory(env []string) {
	if _, set := app.LookupEnv(env, "GOMEMLIMIT"); !set {
		if cgroupLimit := tuning.MemoryLimit(); cgroupLimit > 0 {
			debug.SetMemoryLimit(int64(float64(cgroupLimit) * softMemoryLimitFraction))
		}
	}
	if _, set := app.LookupEnv(env, "GOGC"); !set {
		tuning.PaceCollector()
	}
}

// memorySettings returns the GOGC and the GOMEMLIMIT in effect.
func memorySettings() (gogc, limit string) {
	gogc, limit = strconv.Itoa(tuning.GCPercent()), "none"
	if n := debug.SetMemoryLimit(-1); n < math.MaxInt64 {
		limit = settings.FormatSize(n >> 20 << 20)
	}
	return gogc, limit
}

func gomaxprocs() int { return runtime.GOMAXPROCS(0) }
