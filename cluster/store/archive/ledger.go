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

// A record that a master does not have is either gone for the whole cluster, or lacking on this master. It is
// gone when it has expired, or when all masters have said that they have neither it nor an older one. The set
// only grows, and masters merge it whenever one of them lacks something, so they agree without the log.

// ledgerFileName is a file with one block, which is the ledger as JSON.
const ledgerFileName = "ledger"

// unknownNumber is above every record number.
const unknownNumber = 1 << 63

// ledger is what a master knows about the records that it does not have.
type ledger struct {
	Gone  [fsm.SeriesCount]spans
	Floor [fsm.SeriesCount]uint64 // it has had no room for the records up to here
	// EvictedUntil is when the last of the tasks up to Floor finished.
	EvictedUntil [fsm.SeriesCount]uint64 `json:",omitzero"`
	LostAt       time.Time               `json:",omitzero"`
	// Partial is set until the first comparison if the archive is older than its ledger, and so has expired
	// records without a trace.
	Partial bool `json:",omitempty"`
}

// Inventory is what a master tells others about its archive.
type Inventory struct {
	ledger
	Have [fsm.SeriesCount]spans
	// Final is the number up to which a record that it lacks can only come from another master.
	Final [fsm.SeriesCount]uint64
}

// LegacyInventory is that of a master whose version keeps no ledger.
func LegacyInventory(have [fsm.SeriesCount]segment.Spans) Inventory {
	return Inventory{ledger{Partial: true}, have, [...]uint64{unknownNumber, unknownNumber, unknownNumber}}
}

// Inventory needs no disk. It fails until the files are loaded.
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

// absentSpans returns the records that are neither here nor gone. With mu held.
func (a *Archive) absentSpans(seriesID fsm.Series) spans {
	if a.state.Retain == 0 {
		return nil
	}
	return segment.Between(a.erased.allUpTo[seriesID]+1, a.state.Counts[seriesID]).Minus(a.ledger.Gone[seriesID]).Minus(a.series[seriesID].coveredSpans())
}

// missingSpans returns the records that this master lacks although it had room for them. With mu held.
func (a *Archive) missingSpans(seriesID fsm.Series) spans {
	return a.absentSpans(seriesID).Minus(segment.Between(1, a.ledger.Floor[seriesID]))
}

// mergeInventories learns what is gone from the inventories of some masters. everybody says that they are those of all
// members, including this one.
func (a *Archive) mergeInventories(all []Inventory, fromAllMembers bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	l := &a.ledger
	var have [fsm.SeriesCount]spans
	restored := false // some of what came before a restore is there
	for seriesID := range fsm.SeriesCount {
		for _, v := range all {
			l.Gone[seriesID], have[seriesID] = l.Gone[seriesID].Plus(v.Gone[seriesID]...), have[seriesID].Plus(v.Have[seriesID]...)
		}
		restored = restored || len(have[seriesID]) > 0 && have[seriesID][0].From <= a.state.Inherited[seriesID]
	}
	for seriesID := fsm.Series(0); fromAllMembers && seriesID < fsm.SeriesCount; seriesID++ {
		before, inherited := a.state.Counts[seriesID], a.state.Inherited[seriesID]
		if len(have[seriesID]) > 0 {
			before = have[seriesID][0].From - 1
		}
		final, explainedUpTo := max(before, inherited), majorityEvictionFloor(all, seriesID) // a later hole stays missing, unless a restore has left it
		for _, v := range all {
			final = min(final, v.Final[seriesID])
		}
		if restored { // the backup begins where the old cluster's archive did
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

// majorityEvictionFloor returns the number up to which size limits explain why no master has a record. One master's limit
// does not, and a new master has never had the record.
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

// readLedger returns the ledger of an existing directory. Without a readable one, the other masters' will do.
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
	path, k := filepath.Join(w.cfg.Dir, ledgerFileName), segment.Block{Body: body}
	if err = os.MkdirAll(w.cfg.Dir, 0o700); err == nil {
		err = segment.ReplaceFile(path, k.Append(nil))
	}
	if err != nil {
		w.cfg.Logger.Debug("archive ledger not written", slog.Any("err", err))
		return
	}
	w.savedLedger = body
}
