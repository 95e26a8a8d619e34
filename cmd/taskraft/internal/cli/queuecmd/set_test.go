package queuecmd

import (
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings/settingstest"
)

func TestSizeAndRateSpellings(t *testing.T) {
	for _, tt := range []struct {
		flag, typed string
		want        any
	}{
		{"max-bytes", "10 MB", int64(10_000_000)},
		{"max-bytes", "10mb", int64(10_000_000)},
		{"max-bytes", "10Mi", int64(10 << 20)},
		{"max-bytes", "1.5GiB", int64(3 << 29)},
		{"max-bytes", "10M", "write 10MB for powers of 1000, or 10MiB for powers of 1024"},
		{"rate", "100/sec", "100/s"},
		{"rate", "10/min", "10/m"},
		{"rate", "5 per minute", "5/m"},
	} {
		f := new(queueFlags)
		problems := settingstest.Resolve(f.rows(), nil, "--"+tt.flag+"="+tt.typed)
		got := map[string]any{"max-bytes": f.maxBytes, "rate": app.RateValue(&f.rate).String()}[tt.flag]
		settingstest.Check(t, tt.flag, tt.typed, problems, got, tt.want)
	}
}
