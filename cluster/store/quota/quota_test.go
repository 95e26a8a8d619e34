package quota

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

func TestBudget(t *testing.T) {
	for name, c := range map[string]struct {
		above      int64 // MiB above the watermark
		lasts      time.Duration
		have, want [storeCount]int64 // MiB
		atRisk     bool
	}{
		"plenty":            {1000, time.Hour, [...]int64{100, 500}, [...]int64{100, 500}, false},
		"filling":           {100, time.Hour, [...]int64{100, 500}, [...]int64{100, 500}, true},
		"briefly low":       {-100, 50 * time.Second, [...]int64{100, 500}, [...]int64{100, 500}, true},
		"output is enough":  {50, time.Hour, [...]int64{100, 500}, [...]int64{86, 500}, true},
		"low":               {-100, time.Hour, [...]int64{100, 500}, [...]int64{64, 372}, true},
		"beyond help":       {-500, time.Hour, [...]int64{100, 500}, [...]int64{100, 500}, true},
		"too small to help": {10, time.Hour, [...]int64{1, 5}, [...]int64{1, 5}, true},
		"no history":        {-100, time.Hour, [storeCount]int64{}, [storeCount]int64{}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, used := Budget{Log: slog.New(slog.DiscardHandler)}, c.have
			disk := datadir.Space{Free: uint64(datadir.Watermark + c.above<<20), Total: 4 << 30}
			for began := time.Now(); time.Since(began) < c.lasts; time.Sleep(5 * time.Second) {
				for s := range storeCount {
					freed := max(used[s]-b.Limit(s, used[s]<<20, disk)>>20, 0)
					used[s], disk.Free = used[s]-freed, disk.Free+uint64(freed<<20)
				}
			}
			if used != c.want || b.AtRisk() != c.atRisk {
				t.Errorf("%s: %v MiB are left, want %v; at risk: %v", name, used, c.want, b.AtRisk())
			}
		})
	}
}
