package archive

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
)

// A record that a master does not have is either "gone" from the whole cluster, or "absent" from
// this master only. A record is gone once it has expired. It is also gone once all masters have
// reported that they lack both the record and all older records.
//
// The set of gone records only grows. Masters merge their sets whenever one of them has absent
// records, so they agree without using the log.

// ledgerFileName names a file with a single block, which holds the ledger as JSON.
const ledgerFileName = "ledger"

// unknownNumber is greater than every record number.
const unknownNumber = 1 << 63

// ledger records why a master does not have certain records. Either they are gone from the whole
// cluster (expired or lost), or this master has evicted them for space.
type ledger struct {
	Gone  [fsm.SeriesCount]spans
	Floor [fsm.SeriesCount]uint64 // records up to this number were evicted for space
	// EvictedUntil is the latest finish time among the tasks that were evicted for space.
	EvictedUntil [fsm.SeriesCount]uint64 `json:",omitzero"`
	LostAt       time.Time               `json:",omitzero"`
	// Partial is set if the archive existed before this ledger was started, so that records may
	// have expired without being listed in Gone. It is cleared by the first comparison with the
	// other masters.
	Partial bool `json:",omitempty"`
}

// Inventory describes a master's archive to the other masters.
type Inventory struct {
	ledger
	Have [fsm.SeriesCount]spans
	// Final is, for each series, the record number up to which Have is definitive: the master can
	// get further records only from another master. It is 0 while a restore or a file that cannot
	// be read yet may still supply records.
	Final [fsm.SeriesCount]uint64
}

// Inventory returns this master's inventory without reading the disk. It fails until the files are
// loaded.
func (a *Archive) Inventory(context.Context) (Inventory, error) {
	restoring := a.cfg.IsRestoring()
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.loaded {
		return Inventory{}, errors.New("the archive is not open yet")
	}
	v := Inventory{ledger: a.ledger}
	for i := range a.series {
		s := &a.series[i]
		v.Have[i] = s.coveredSpans()
		if (!restoring || a.state.Origin == "") && len(s.unopened) == 0 && !slices.ContainsFunc(s.files, func(f *archiveFile) bool { return f.unreadable }) {
			v.Final[i] = a.state.Counts[i]
		}
	}
	return v, nil
}

// absentSpans returns the records that this master does not have, except those that are known to be
// gone from the whole cluster. It includes evicted records. The caller must hold mu.
func (a *Archive) absentSpans(seriesID fsm.Series) spans {
	if a.state.Retain == 0 {
		return nil
	}
	return segment.Between(a.erased.allErasedUpTo[seriesID]+1, a.state.Counts[seriesID]).Minus(a.ledger.Gone[seriesID]).Minus(a.series[seriesID].coveredSpans())
}

// missingSpans returns the records that this master should have but does not. It is absentSpans
// without the records that were evicted for space. The caller must hold mu.
func (a *Archive) missingSpans(seriesID fsm.Series) spans {
	return a.absentSpans(seriesID).Minus(segment.Between(1, a.ledger.Floor[seriesID]))
}

// mergeInventories updates the set of records that are gone from the whole cluster. It adds the
// records that any of the inventories lists as gone. If fromAllMembers is set, the inventories come
// from every member, including this master. Only then does it declare further records gone because
// no master has them.
func (a *Archive) mergeInventories(all []Inventory, fromAllMembers bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	l := &a.ledger
	var have [fsm.SeriesCount]spans
	restored := false // some master has records from before a restore
	for seriesID := range fsm.SeriesCount {
		for _, v := range all {
			l.Gone[seriesID], have[seriesID] = l.Gone[seriesID].Plus(v.Gone[seriesID]...), have[seriesID].Plus(v.Have[seriesID]...)
		}
		restored = restored || (len(have[seriesID]) > 0 && have[seriesID][0].From <= a.state.Inherited[seriesID])
	}
	for seriesID := fsm.Series(0); fromAllMembers && seriesID < fsm.SeriesCount; seriesID++ {
		before := a.state.Counts[seriesID]
		inherited := a.state.Inherited[seriesID]
		if len(have[seriesID]) > 0 {
			before = have[seriesID][0].From - 1
		}
		// Only records up to final can be declared gone. They are older than every record that some
		// master has, or come from before a restore. Any later gap still counts as missing.
		final, explainedUpTo := max(before, inherited), majorityEvictionFloor(all, seriesID)
		for _, v := range all {
			final = min(final, v.Final[seriesID])
		}
		// The backup starts where the old cluster's archive started, so older records do not count
		// as lost.
		if restored {
			explainedUpTo = max(explainedUpTo, min(before, inherited))
		}
		gone := a.absentSpans(seriesID).Intersect(segment.Between(1, final)).Minus(have[seriesID])
		if lost := gone.Minus(segment.Between(1, explainedUpTo)).Count(); lost > 0 {
			l.LostAt = time.Now()
			a.cfg.Logger.Warn("archived tasks are lost: no master has them", slog.Uint64("count", lost))
		}
		l.Gone[seriesID] = l.Gone[seriesID].Plus(gone...)
	}
}

// majorityEvictionFloor returns the record number up to which records were evicted by the masters'
// size limits, and so do not count as lost. It takes the median over the masters. The maximum would
// be wrong because one master's eviction does not explain why the others lack a record, and the
// minimum because a new master never had the record.
func majorityEvictionFloor(all []Inventory, seriesID fsm.Series) uint64 {
	var floors []uint64
	for _, v := range all {
		if v.Partial {
			return unknownNumber
		}
		floors = append(floors, v.Floor[seriesID])
	}
	slices.Sort(floors)
	return floors[len(floors)/2]
}

// readLedger reads the ledger file in an existing directory. If the file is unreadable, it returns
// an empty ledger with Partial set, which is later filled in from the other masters.
func readLedger(dir string) (l ledger) {
	b, err := os.ReadFile(filepath.Join(dir, ledgerFileName))
	if err != nil || len(b) == 0 || segment.ForEachBlock(b, func(k *segment.Block) error { return json.Unmarshal(k.Body, &l) }) != nil {
		return ledger{Partial: true}
	}
	return l
}

// saveLedger writes the ledger if it has changed. If that fails, the next call tries again.
func (w *writer) saveLedger() {
	w.mu.Lock()
	body, err := json.Marshal(w.ledger)
	unused := w.state.Counts == [fsm.SeriesCount]uint64{}
	w.mu.Unlock()
	if err != nil || unused || bytes.Equal(body, w.savedLedger) {
		return
	}
	path := filepath.Join(w.cfg.Dir, ledgerFileName)
	k := segment.Block{Body: body}
	if err = os.MkdirAll(w.cfg.Dir, 0o700); err == nil {
		err = segment.ReplaceFile(path, k.Append(nil))
	}
	if err != nil {
		w.cfg.Logger.Debug("failed to write archive ledger", slog.Any("err", err))
		return
	}
	w.savedLedger = body
}
