package pressure

import (
	"log/slog"
	"testing"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

func TestDiskWarning(t *testing.T) {
	d := &Disk{SetLow: func(bool) {}, SetExhausted: func(bool) {}, Log: slog.New(slog.DiscardHandler)}
	if d.Filling() {
		t.Error("filling before the first measurement")
	}
	for _, step := range []struct {
		freeGiB uint64
		filling bool
	}{{9, false}, {7, true}, {3, false}} {
		d.Measure = func() (datadir.Space, error) { return datadir.Space{Free: step.freeGiB << 30, Total: 100 << 30}, nil }
		d.checkSpace(0)
		if d.Filling() != step.filling {
			t.Errorf("%d of 100 GiB free: filling %v", step.freeGiB, d.Filling())
		}
	}
}
