package events

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	format "github.com/taskraft/taskraft/cluster/store/segment"
)

// load opens the newest contiguous run of segments, schedules the others for removal, and returns
// the last entry that the run covers.
func (d *diskWriter) load() uint64 {
	cfg := &d.ring.cfg
	err := os.MkdirAll(cfg.Dir, 0o700)
	var entries []os.DirEntry
	if err == nil {
		entries, err = os.ReadDir(cfg.Dir) // sorted by name, and thus by first entry
	}
	if err != nil {
		cfg.Logger.Warn("events are kept in memory only", slog.String("dir", cfg.Dir), slog.Any("err", err))
		return 0
	}
	entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool { return !e.Type().IsRegular() }) // a segment is always a regular file
	var good []*segment
	for _, e := range slices.Backward(entries) {
		from, isSegment := parseSegmentName(e.Name())
		path := filepath.Join(cfg.Dir, e.Name())
		if strings.HasSuffix(path, segmentSuffix+format.UnfinishedSuffix) {
			d.pathsToRemove = append(d.pathsToRemove, path)
		}
		if !isSegment {
			continue
		}
		seg, err := openSegment(path, cfg.Owner, from)
		switch {
		case err != nil:
		case len(good) == 0:
			if err = seg.truncateTornTail(); err == nil && seg.to < seg.from {
				err = format.ErrDamaged // the segment has no complete block
			}
		default:
			seg.to = good[len(good)-1].from - 1
		}
		if err != nil {
			cfg.Logger.Warn("dropped unreadable event segment", slog.String("segment", path), slog.Any("err", err))
			d.pathsToRemove = append(d.pathsToRemove, path)
			if len(good) > 0 {
				break // keeping older segments would leave a gap in the ring
			}
			continue
		}
		good = append(good, seg)
	}
	d.dropBeforeGap(entries, good)
	slices.Reverse(good)
	d.segments = good
	if len(good) > 0 {
		d.writtenIndex = good[len(good)-1].to
	}
	return d.writtenIndex
}

// dropBeforeGap schedules the removal of all segment files that are older than the successfully
// loaded segments. good lists the loaded segments, newest first.
func (d *diskWriter) dropBeforeGap(entries []os.DirEntry, good []*segment) {
	if len(good) == 0 {
		return
	}
	for _, e := range entries {
		path := filepath.Join(d.ring.cfg.Dir, e.Name())
		if from, isSegment := parseSegmentName(e.Name()); isSegment && from < good[len(good)-1].from && !slices.Contains(d.pathsToRemove, path) {
			d.pathsToRemove = append(d.pathsToRemove, path)
		}
	}
}

// truncateTornTail scans the newest segment, and truncates it after its last complete block.
func (seg *segment) truncateTornTail() error {
	f, err := os.OpenFile(seg.path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	to, end, offsets, err := seg.scan(f, seg.size)
	if err == nil && end < seg.size {
		err = f.Truncate(end)
	}
	seg.to = to
	seg.size = end
	seg.index = offsets
	return err
}
