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

// Disk monitors the free space once a second. Below the watermark, new submits are rejected while
// completions continue, and the leader tries to hand leadership over. To avoid flapping, the space
// must stay above the watermark for a while before submits resume.
type Disk struct {
	SetLow       func(bool) // starts or stops rejecting submits
	SetExhausted func(bool) // receives datadir.Space.IsExhausted after each measurement
	Log          *slog.Logger
	Measure      func() (datadir.Space, error)
	// Shed frees disk space that the log has preallocated for later entries. If all is set, it
	// frees nearly all of that space, and otherwise at most one unused file.
	Shed     func(all bool)
	FsyncP99 func() time.Duration
	Limit    time.Duration // the FsyncP99 above which leadership becomes unstable

	space atomic.Pointer[datadir.Space] // the last measurement

	low          atomic.Bool
	fsyncTooSlow atomic.Bool
}

const (
	SpaceCheckInterval  = time.Second // time between measurements
	spaceRecoveryChecks = 10          // consecutive measurements with enough space before submits resume
	// handoverRetryInterval is the time between attempts to hand leadership over while the disk is
	// low.
	handoverRetryInterval = 10 * time.Second
)

// Run monitors the disk until ctx is done. It calls handOver periodically while the disk is low.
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

// Slow reports whether writes take too long for Raft's heartbeat timeout.
func (d *Disk) Slow() bool { return d.fsyncTooSlow.Load() }

// Space returns the last measurement, which is zero before the first.
func (d *Disk) Space() *datadir.Space { return cmp.Or(d.space.Load(), new(datadir.Space)) }

// Now returns the free space. It measures again unless the last measurement found plenty.
func (d *Disk) Now() datadir.Space {
	if last := d.Space(); !last.IsTight() {
		return *last
	}
	s, err := d.Measure()
	if err != nil {
		return datadir.Space{Free: math.MaxInt64} // assume enough space, because a write will reveal any problem
	}
	return s
}

// checkSpace measures the free space once. It takes and returns the number of consecutive
// measurements that found enough.
func (d *Disk) checkSpace(goodChecks int) int {
	s, err := d.Measure()
	if err != nil {
		d.Log.Debug("failed to measure free disk space", slog.Any("err", err))
		return goodChecks
	}
	d.space.Store(&s)
	d.SetExhausted(s.IsExhausted())
	if s.IsLow() {
		if !d.low.Load() {
			d.Log.Warn("disk is low, refusing submits", slog.Uint64("free", s.Free), slog.Uint64("total", s.Total))
			d.SetLow(true) // reject submits before the alarm reports it
			d.low.Store(true)
		}
		return 0
	}
	goodChecks++
	if goodChecks >= spaceRecoveryChecks && d.low.Load() {
		d.Log.Info("disk has space again", slog.Uint64("free", s.Free))
		d.SetLow(false)
		d.low.Store(false)
	}
	return goodChecks
}

// checkLatency compares the write latency with Limit, and logs when the disk becomes slow.
func (d *Disk) checkLatency() {
	p99 := d.FsyncP99()
	slow := p99 > d.Limit
	if slow && !d.fsyncTooSlow.Load() {
		d.Log.Warn("disk is too slow for the raft heartbeat interval", slog.Duration("p99", p99), slog.Duration("limit", d.Limit))
	}
	d.fsyncTooSlow.Store(slow)
}
