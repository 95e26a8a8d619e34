package sim

import (
	"bytes"
	"compress/gzip"
	"encoding/gob"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/taskraft/taskraft/fsm"
)

// scripts/sim-released.sh also compiles this file with the code of the last release. It may
// therefore use only names that exist in that release, and those names must not change in this
// package.

var (
	freeze      = flag.Bool("freeze", false, "record seeds for other versions to replay")
	frozenDir   = flag.String("dir", "", "where the recorded seeds are (default testdata/vN)")
	frozenFirst = flag.Uint64("first", 1, "with -freeze: the first seed")
	frozenSeeds = flag.Int("seeds", 48, "with -freeze: how many seeds")
	released    = flag.Bool("released", false, "with -freeze: a seed that fails is recorded up to its failure, since a release's model cannot be fixed")
	frozenLevel = flag.Uint("level", fsm.Level, "with -freeze: the feature level that the seeds must reach, and at which they end")
)

// frozenSeed is the log of a seed, and the states that one version derived from it.
type frozenSeed struct {
	Level   uint16
	Entries []frozenEntry
	States  []frozenState // one after each entry
}

type frozenEntry struct {
	Term uint64
	Data []byte
}

// frozenState describes the state after an entry. Every frozenEvery entries it includes checksums
// of snapshots, because the hash omits the content of sessions, queues, batches and schedules.
type frozenState struct {
	Hash     uint64
	Snapshot uint32
	Restored uint32 // the checksum of the first state of a cluster that restores the snapshot as a backup
}

const frozenEvery = 64

// TestFrozenSeeds applies the logs that the simulators of other versions wrote. This version must
// make the same decisions, and write the same snapshots (C5).
func TestFrozenSeeds(t *testing.T) {
	if *freeze {
		freezeSeeds(t)
		return
	}
	pattern := "testdata/v*/*.seed"
	if *frozenDir != "" {
		pattern = filepath.Join(*frozenDir, "*.seed")
	}
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) == 0 {
		t.Fatalf("no files match %s: %v", pattern, err)
	}
	if testing.Short() {
		files = files[max(len(files)-4, 0):]
	}
	for _, file := range files {
		f := readSeed(t, file)
		for i, got := range f.replay(t) {
			if got != f.States[i] {
				e, _ := fsm.DecodeEntry(f.Entries[i].Data)
				t.Errorf("%s, entry %d: state %+v, want %+v (C5): %.600v", file, i+1, got, f.States[i], fmt.Sprint(e.Commands))
				break
			}
		}
	}
}

// replay returns the state after each entry, until one raises the feature level above f.Level. It
// continues from some of its snapshots, like a master that restarts.
func (f *frozenSeed) replay(t *testing.T) (states []frozenState) {
	t.Helper()
	restore := func(b []byte) *fsm.Machine {
		m, err := fsm.Restore(bytes.NewReader(b))
		if err != nil {
			t.Fatalf("entry %d: %v (C3)", len(states)+1, err)
		}
		return m
	}
	m := fsm.New()
	for i, entry := range f.Entries {
		e, err := fsm.DecodeEntry(bytes.Clone(entry.Data))
		if err != nil {
			t.Fatalf("entry %d: %v (C5)", i+1, err)
		}
		m.Apply(uint64(i+1), entry.Term, e)
		if m.FeatureLevel() > f.Level {
			break
		}
		s := frozenState{Hash: m.Hash()}
		if i%frozenEvery == 0 {
			b, turn := snapshot(m), i/frozenEvery
			other := restore(b)
			other.Rebase(fsm.RebasePoint{Index: 9, Term: 2, Now: e.Now, Level: f.Level, Paused: turn%2 == 0, KeepTokens: turn%3 == 0, RestoreID: "0123456789abcdef"})
			s.Snapshot, s.Restored = crc32.ChecksumIEEE(b), crc32.ChecksumIEEE(snapshot(other))
			if turn%5 == 0 {
				m = restore(b)
			}
		}
		states = append(states, s)
	}
	return states
}

// logRecorder collects a simulation's log by acting as its trace writer. A trace line is written
// before each entry, and the entry is then appended to the follower's log, which may be dropped
// before the next line. The recorder therefore keeps a pointer to the element that the next entry
// will fill.
type logRecorder struct {
	env     *simEnv
	next    *record
	entries []frozenEntry
	atLevel int // the number of entries that were applied at frozenLevel
}

func (r *logRecorder) Write(line []byte) (int, error) {
	if r.next != nil && r.next.data != nil {
		r.entries = append(r.entries, frozenEntry{r.next.term, r.next.data})
		if uint(r.env.table.FeatureLevel()) == *frozenLevel {
			r.atLevel++
		}
	}
	f := r.env.follower
	f.log = slices.Grow(f.log, 1)
	r.next = &f.log[:len(f.log)+1][len(f.log)]
	return len(line), nil
}

func freezeSeeds(t *testing.T) {
	t.Helper()
	dir := *frozenDir
	if dir == "" {
		dir = fmt.Sprintf("testdata/v%d", *frozenLevel)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for seed, left := *frozenFirst, *frozenSeeds; left > 0; seed++ {
		r := &logRecorder{env: newSimEnv(seed, nil)}
		if r.env.cfg.oldLevel || seed%crowdEvery == 0 {
			continue
		}
		r.env.trace = r
		playNamed(t, r.env, seed)
		if r.atLevel < frozenEvery {
			continue
		}
		f := &frozenSeed{Level: uint16(*frozenLevel), Entries: r.entries}
		f.States = f.replay(t)
		f.Entries = f.Entries[:len(f.States)]
		var b bytes.Buffer
		z := gzip.NewWriter(&b)
		if err := errors.Join(gob.NewEncoder(z).Encode(f), z.Close(), os.WriteFile(fmt.Sprintf("%s/%d.seed", dir, seed), b.Bytes(), 0o644)); err != nil {
			t.Fatal(err)
		}
		left--
	}
}

// playNamed runs a seed, and reports its number if it fails.
func playNamed(t *testing.T, env *simEnv, seed uint64) {
	t.Helper()
	defer func() {
		switch p := recover(); {
		case p == nil:
		case *released:
			fmt.Printf("seed %d ends early in the release's own simulator: %v\n", seed, p)
		default:
			t.Fatalf("%v; again: go run ./verify/sim/simulate -seed %d", p, seed)
		}
	}()
	env.play()
}

func readSeed(t *testing.T, file string) (f frozenSeed) {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	z, err := gzip.NewReader(bytes.NewReader(b))
	if err == nil {
		err = gob.NewDecoder(z).Decode(&f)
	}
	if err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	return f
}
