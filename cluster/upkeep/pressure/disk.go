package pressure

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/internal/clock/aligned"
)

// Disk looks at the free space once a second. Under the watermark new
// submits are refused, completions are not, and leadership moves on. Enough
// space must stay for a while before it counts, or the node would flap.
type Disk struct {
	SetLow       func(bool) // new submits
	SetExhausted func(bool) // see datadir.Space.IsExhausted
	Log          *slog.Logger
	Measure      func() (datadir.Space, error)
	Shed         func(all bool) // what the log keeps for later
	FsyncP99     func() time.Duration
	Limit        time.Duration // of fsyncP99; beyond it leadership becomes unstable

	space atomic.Pointer[datadir.Space] // at the last look

	low  atomic.Bool
	slow atomic.Bool
}

const (
	SpaceCheckInterval  = time.Second // the interval of measurements
	spaceRecoveryChecks = 10          // looks in a row with enough space
	// handoverRetryInterval is the pause between attempts to hand leadership over.
	handoverRetryInterval = 10 * time.Second
)

// Run watches until ctx ends; handOver is called while the disk is low.
func (d *Disk) Run(ctx context.Context, handOver func(context.Context)) {
	goodChecks := 0
	var lastHandover time.Time
	for {
		goodChecks = d.checkSpace(goodChecks)
		d.Shed(d.Space().IsTight())
		d.checkLatency()
		if d.low.Load() && time.Since(lastHandover) >= handoverRetryInterval {
			lastHandover = time.Now()
			handOver(ctx)
		}
		if !await.Sleep(ctx, aligned.Next(SpaceCheckInterval)) {
			return
		}
	}
}

// Low reports whether the free space is below the watermark.
func (d *Disk) Low() bool { return d.low.Load() }

// Filling reports whether the free space is less than twice the watermark, and submits are still accepted.
func (d *Disk) Filling() bool {
	s := d.space.Load()
	return s != nil && s.IsTight() && !d.Low()
}

// Slow reports whether writes take too long for the heartbeat.
func (d *Disk) Slow() bool { return d.slow.Load() }

// Space returns the last measurement, which is zero before the first.
func (d *Disk) Space() *datadir.Space { return cmp.Or(d.space.Load(), new(datadir.Space)) }

// Now returns the free space. It measures again unless there was plenty at the last look.
func (d *Disk) Now() datadir.Space {
	if last := d.Space(); !last.IsTight() {
		return *last
	}
	s, err := d.Measure()
	if err != nil {
		return datadir.Space{Free: math.MaxInt64} // a write will tell
	}
	return s
}

// checkSpace measures once and returns how long there has been enough space.
func (d *Disk) checkSpace(goodChecks int) int {
	s, err := d.Measure()
	if err != nil {
		d.Log.Debug("free space unknown", slog.Any("err", err))
		return goodChecks
	}
	d.space.Store(&s)
	d.SetExhausted(s.IsExhausted())
	if s.IsLow() {
		if !d.low.Load() {
			d.Log.Warn("disk is low, refusing submits", slog.Uint64("free", s.Free), slog.Uint64("total", s.Total))
			d.SetLow(true) // before the alarm says so
			d.low.Store(true)
		}
		return 0
	}
	if goodChecks++; goodChecks >= spaceRecoveryChecks && d.low.Load() {
		d.Log.Info("disk has space again", slog.Uint64("free", s.Free))
		d.SetLow(false)
		d.low.Store(false)
	}
	return goodChecks
}

// checkLatency compares the time of writes with what the heartbeat allows.
func (d *Disk) checkLatency() {
	p99 := d.FsyncP99()
	slow := p99 > d.Limit
	if slow && !d.slow.Load() {
		d.Log.Warn("disk is slow for this heartbeat", slog.Duration("p99", p99), slog.Duration("limit", d.Limit))
	}
	d.slow.Store(slow)
}
