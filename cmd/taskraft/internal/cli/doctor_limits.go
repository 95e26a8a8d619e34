package cli

import (
	"log/slog"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/tuning"
)

const (
	// leastFiles is the least number of open files that a master starts with: one
	// per worker, client and master, and its stores.
	leastFiles = 1024
	// memoryShare of the control group's memory is where collection gets eager.
	memoryShare = 0.9
)

// checkSystem refuses to start masters where none run.
func checkSystem() error {
	if runtime.GOOS == "windows" {
		return fail(exitUsage, "run the masters on Linux or macOS, and connect to them with --masters HOST:PORT", "masters run on Linux and macOS, not on Windows")
	}
	return nil
}

// checkLimits refuses to start where the system's limits are too low. Go has
// raised the soft limit to the hard one before.
func checkLimits() error {
	files, err := openFiles()
	if err != nil {
		return fail(exitBind, "", "read the open-file limit: %w", err)
	}
	if files < leastFiles {
		return fail(exitBind, "raise it with ulimit -n 65536, or LimitNOFILE=65536 in the systemd unit", "open files: nofile %d < %d", files, leastFiles)
	}
	return nil
}

// checkTimeZone warns of a TZ that Go replaces by UTC without a word.
func (a *app) checkTimeZone(log *slog.Logger) {
	name, ok := lookupEnv(a.Env, "TZ")
	if !ok || name == "" {
		return
	}
	name = strings.TrimPrefix(name, ":")
	if _, err := time.LoadLocation(name); err != nil && !isFile(name) {
		log.Warn("unknown time zone: using UTC", "tz", name)
	}
}

func isFile(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
}

func lookupEnv(env []string, name string) (string, bool) {
	for _, kv := range env {
		if key, value, ok := strings.Cut(kv, "="); ok && key == name {
			return value, true
		}
	}
	return "", false
}

// tuneMemory sets the collector where the operator did not.
func tuneMemory(env []string) {
	if _, set := lookupEnv(env, "GOMEMLIMIT"); !set {
		if most := tuning.MemoryLimit(); most > 0 {
			debug.SetMemoryLimit(int64(float64(most) * memoryShare))
		}
	}
	if _, set := lookupEnv(env, "GOGC"); !set {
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
