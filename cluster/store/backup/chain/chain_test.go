package chain

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster/store/backup/keyring"
	"github.com/taskraft/taskraft/fsm"
)

func TestNameFormat(t *testing.T) {
	const name = "c1/t1-0000000000000005-0000000000000009-19700101T000001.000000002Z-000000ff-0123456789abcdef0123456789abcdef-plain.log"
	if f, ok := parseName(name); !ok || f.First != 5 || f.Last != 9 || f.Mark != 255 || !f.Time.Equal(time.Unix(1, 2)) {
		t.Errorf("parsed as %+v, %t", f, ok)
	}
	for _, foreign := range []string{"", "a/" + name, name + ".copy", strings.Replace(name, "-0", "-", 1)} {
		if _, ok := parseName(foreign); ok {
			t.Errorf("%q was accepted", foreign)
		}
	}
}

func TestPointInTimeAndRetention(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		other := File{Cluster: "c2", Timeline: "t", Kind: Log, Time: time.Unix(1, 0), Sum: strings.Repeat("0", 32), Key: plaintextKeyID}
		w.files[other.Name()], w.files["c1/notes.txt"] = nil, nil
		w.cfg.FullInterval, w.cfg.Retention = time.Minute, 2*time.Minute
		_, stop := w.startShipper()
		advance(time.Hour)
		if len(w.storedFiles()) > 0 {
			t.Fatal("an unused cluster was backed up")
		}
		hashes := make(map[time.Time]uint64)
		for range 50 {
			w.submitTasks(1)
			hashes[time.Now()] = w.hash()
		}
		advance(w.cfg.LogInterval)
		stop()
		for at, hash := range hashes {
			if time.Since(at) <= w.cfg.Retention {
				w.wantRestoredHash(at, hash)
			}
		}
		if _, err := w.replay(time.Now().Add(-5 * time.Minute)); !errors.Is(err, ErrNoBackup) || !strings.Contains(err.Error(), "earliest") {
			t.Errorf("a replay beyond the retention: %v", err)
		}
		advance(1000 * time.Hour)
		w.setFault(storeIsDown)
		before := len(w.storedFiles())
		_, stop = w.startShipper()
		stop()
		if len(w.storedFiles()) != before {
			t.Error("files were deleted without a new full backup")
		}
		w.setFault(nil)
		w.cfg.FullInterval = time.Hour
		_, stop = w.startShipper()
		w.wantCaughtUp(2)
		stop()
		if len(w.files) != len(w.storedFiles())+2 || len(w.storedFiles()) > 6 {
			t.Errorf("%d files remain, %d of them ours", len(w.files), len(w.storedFiles()))
		}
	})
}

func TestOverlappingLeaders(t *testing.T) {
	withTestEnv(t, func(_ *testing.T, w *testEnv) {
		_, depose := w.startShipper()
		w.submitTasks(6)
		w.startShipper()
		w.submitTasks(8)
		depose()
		w.submitTasks(4)
		w.wantCaughtUp(1)
	})
}

func TestRewoundClusterStartsATimeline(t *testing.T) {
	withTestEnv(t, func(_ *testing.T, w *testEnv) {
		_, stop := w.startShipper()
		w.submitTasks(5)
		w.wantCaughtUp(1)
		stop()
		w.machine, w.entries = fsm.New(), nil
		w.submitTasks(7) // with the same indexes and terms
		w.startShipper()
		w.submitTasks(3)
		w.wantCaughtUp(2)
	})
}

func TestStoreFaults(t *testing.T) {
	for name, fault := range map[string]func(context.Context, string, []byte) error{
		"down":       storeIsDown,
		"hanging":    func(ctx context.Context, _ string, _ []byte) error { <-ctx.Done(); return ctx.Err() },
		"corrupting": func(_ context.Context, _ string, b []byte) error { b[len(b)/2]++; return nil },
	} {
		t.Run(name, func(t *testing.T) {
			withTestEnv(t, func(t *testing.T, w *testEnv) {
				s, _ := w.startShipper()
				w.submitTasks(5)
				w.setFault(fault)
				w.submitTasks(10)
				if age, _ := s.Ages(); age < time.Minute || w.counters.Failures.Load() == 0 {
					t.Errorf("the age is %v after %d failures", age, w.counters.Failures.Load())
				}
				w.setFault(nil)
				w.wantCaughtUp(1)
				if age, _ := s.Ages(); age > w.cfg.LogInterval {
					t.Errorf("the age is still %v", age)
				}
			})
		})
	}
}

func TestGapNeedsAFullBackup(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		w.cfg.FullInterval = time.Minute
		s, _ := w.startShipper()
		w.submitTasks(5)
		w.setFault(fullBackupsHang)
		w.submitTasks(10)
		w.wantCaughtUp(1) // log shipping does not wait for full backups
		before := w.hash()
		w.withLock(func() { w.compacted = 16 })
		w.submitTasks(10)
		_, err := w.replay(time.Time{})
		gap, ok := errors.AsType[*IncompleteError](err)
		if age, _ := s.Ages(); !ok || age < time.Minute {
			t.Fatalf("with a gap the age is %v, and a replay returns %v", age, err)
		}
		w.wantRestoredHash(gap.Until, before)
		w.setFault(nil)
		advance(5 * time.Minute)
		w.wantRestoredHash(time.Time{}, w.hash())
	})
}

func TestLostFileTriggersFullBackup(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		w.startShipper()
		w.submitTasks(10)
		must(t, w.Delete(t.Context(), w.storedFiles()[1].Name()))
		advance(auditInterval)
		w.wantCaughtUp(2)
	})
}

func TestReplayWithCorruptFiles(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		w.cfg.FullInterval = 2 * time.Minute
		_, stop := w.startShipper()
		w.submitTasks(25)
		w.wantCaughtUp(2)
		stop()
		c := Chains(w.storedFiles())[0]
		w.files[c.Full.Name()][40]++
		w.wantRestoredHash(time.Time{}, w.hash())
		w.files[c.End.Name()][10]++
		_, err := w.replay(time.Time{})
		e, ok := errors.AsType[*IncompleteError](err)
		if !ok {
			t.Fatalf("a replay of a damaged log: %v", err)
		}
		if s, err := w.replay(e.Until); err != nil || s.Info.Index != c.End.First-1 || s.Skipped == nil {
			t.Errorf("a replay up to the damage: %+v, %v", s, err)
		}
	})
}

func TestCorruptUploadDoesNotHideDuplicate(t *testing.T) {
	withTestEnv(t, func(_ *testing.T, w *testEnv) {
		_, stop := w.startShipper()
		w.submitTasks(10)
		w.wantCaughtUp(1)
		stop()
		torn := w.storedFiles()[1]
		torn.Sum = strings.Repeat("0", 32) // sorts before the intact file
		w.files[torn.Name()] = []byte("torn")
		w.wantRestoredHash(time.Time{}, w.hash())
	})
}

func TestCorruptInheritedFullBackupIsReplaced(t *testing.T) {
	withTestEnv(t, func(_ *testing.T, w *testEnv) {
		_, stop := w.startShipper()
		w.submitTasks(5)
		stop()
		w.files[w.storedFiles()[0].Name()][40]++
		w.startShipper()
		advance(auditInterval)
		w.wantCaughtUp(2)
	})
}

func TestRetentionIgnoresAnAbandonedTimeline(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		w.cfg.FullInterval, w.cfg.Retention = 5*time.Minute, 4*time.Minute
		w.startShipper()
		w.submitTasks(5)
		deposed := NewShipper(w.cfg, w, "c1", &w.counters, nil)
		deposed.timeline = "abandoned"
		_, err := deposed.uploadFullBackup(t.Context())
		must(t, err)
		w.submitTasks(25)
		at, hash := time.Now(), w.hash()
		w.submitTasks(20)
		w.wantRestoredHash(at, hash)
	})
}

func TestEncryptionAndKeyRotation(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		old := strings.Repeat("A", 43) + "=\n"
		next := strings.Repeat("E", 43) + "=\n"
		use := func(text string) {
			keys, err := keyring.Parse(text)
			must(t, err)
			w.cfg.Cipher = keys
		}
		for i, text := range []string{old, next + old} {
			use(text)
			_, stop := w.startShipper()
			w.submitTasks(5)
			w.wantCaughtUp(i + 1)
			stop()
		}
		first := Chains(w.storedFiles())[1]
		_, err := w.replay(first.Until)
		must(t, err)
		if bytes.Contains(w.files[first.Full.Name()], []byte("cluster_id")) {
			t.Error("the backup is readable")
		}
		moved := first.End
		moved.Timeline = "other"
		w.files[moved.Name()] = w.files[first.End.Name()]
		if w.cfg.Read(t.Context(), moved, io.Discard) == nil {
			t.Error("a renamed file was decrypted")
		}
		use(old)
		if _, err := w.replay(time.Time{}); err == nil || !strings.Contains(err.Error(), "lacks key") {
			t.Errorf("a replay without the new key: %v", err)
		}
		if slices.ContainsFunc([]string{"", "password", old + "AAAA"}, func(s string) bool { _, err := keyring.Parse(s); return err == nil }) {
			t.Error("an invalid key file was accepted")
		}
	})
}

func TestDir(t *testing.T) {
	d, ctx := Dir(t.TempDir()), t.Context()
	content := func() *io.SectionReader { return io.NewSectionReader(strings.NewReader("abc"), 0, 3) }
	if err := (d + "/unmounted").Put(ctx, "a/1", content()); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a missing directory: %v", err)
	}
	for _, name := range []string{"a/1", "a/2", "ab/1"} {
		must(t, d.Put(ctx, name, content()))
	}
	must(t, errors.Join(d.Delete(ctx, "a/2"), d.Delete(ctx, "a/3")))
	for dir, want := range map[string]int{"": 2, "a": 1} {
		sizes := make(map[string]int64)
		if err := d.List(ctx, dir, func(name string, size int64) { sizes[name] = size }); err != nil || len(sizes) != want || sizes["a/1"] != 3 {
			t.Errorf("List(%q) = %v, %v", dir, sizes, err)
		}
	}
}

func TestUndeletableFilesDoNotFailBackups(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		w.cfg.FullInterval, w.cfg.Retention = time.Minute, time.Minute
		w.undeletable = true
		w.startShipper()
		w.submitTasks(50)
		if n := w.counters.Failures.Load(); n > 0 {
			t.Errorf("%d backups have failed", n)
		}
	})
}
