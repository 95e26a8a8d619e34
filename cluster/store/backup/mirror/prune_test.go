package mirror

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/backup/keyring"
	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// lockingStore rejects the deletion of files that are younger than lock.
type lockingStore struct {
	chain.Dir
	lock    time.Duration
	created map[string]time.Time
}

func (s lockingStore) Put(ctx context.Context, name string, content *io.SectionReader) error {
	s.created[name] = time.Now()
	return s.Dir.Put(ctx, name, content)
}

func (s lockingStore) Delete(ctx context.Context, name string) error {
	if time.Since(s.created[name]) < s.lock {
		return errors.New("the object is locked")
	}
	return s.Dir.Delete(ctx, name)
}

// uploadEnv is a fakeSource together with its Uploader and a simulated list of erasures.
type uploadEnv struct {
	*testing.T
	fakeSource
	cfg      chain.Config
	uploader *Uploader
	erased   uint64
	erasures []*fsmpb.Erasure
}

func newUploadEnv(t *testing.T, lock time.Duration) *uploadEnv {
	store := lockingStore{chain.Dir(t.TempDir()), lock, map[string]time.Time{}}
	b := &uploadEnv{T: t, cfg: chain.Config{Repository: chain.Repository{Store: store}, Retention: time.Hour}}
	b.newLeader()
	return b
}

func (b *uploadEnv) newLeader() {
	b.uploader = NewUploader(b.cfg, "c", newSpool(b.T), new(chain.Counters), discardLogger, &b.fakeSource)
}

func (b *uploadEnv) useKeys(text string) {
	keys, err := keyring.Parse(text)
	if err != nil {
		b.Fatal(err)
	}
	b.cfg.Cipher = keys
	b.newLeader()
}

func (b *uploadEnv) passAfter(d time.Duration) {
	<-time.After(d)
	firstErr := b.uploader.Pass(b.Context(), State{time.Now(), b.erased, true, b.erasures})
	if got, err := Verify(b.Context(), b.cfg.Repository, "c"); firstErr != nil || err != nil || len(got.Lost) > 0 || slices.Contains(got.Gaps, "tape") {
		b.Fatalf("pass: %v; verification: %+v, %v", firstErr, got, err)
	}
}

func (b *uploadEnv) grow(positions int) {
	for range positions {
		n := b.have.Count()
		b.data[n] = 'x'
		b.have = segment.Between(0, n)
		b.passAfter(time.Second)
	}
}

// restoredCount returns how many positions a restore recovers for a state with the given number of
// deletions.
func (b *uploadEnv) restoredCount(erased uint64) int {
	to, err := restoreFakeSource(b.T, b.cfg.Repository, stateAfterDeletions(erased))
	if err != nil {
		b.Error(err)
	}
	return bytes.Count(to.data[:], []byte("x"))
}

func TestRestoreToBeforeDeletionIncludesTasks(t *testing.T) {
	const oldKey, newKey = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=", "EEEEEEEEEEEEEEEEEEEEEEEEEEEEEEEEEEEEEEEEEEE="
	for name, rewrite := range map[string]func(*uploadEnv){
		"a merge":   func(*uploadEnv) {},
		"a new key": func(b *uploadEnv) { b.useKeys(newKey + "\n" + oldKey) },
		"old age":   func(b *uploadEnv) { b.passAfter(maxFileAge) },
		"a gap in the deletions": func(b *uploadEnv) {
			for range 3 {
				b.eraseOthers(2 * fsm.KeepErasures)
				b.passAfter(time.Second)
			}
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newUploadEnv(t, 0)
			b.useKeys(oldKey)
			b.grow(3)
			b.data[1] = 0
			b.erase(&fsmpb.Erasure{Task: 1000})
			rewrite(b)
			b.grow(filesPerMerge + 1)
			b.newLeader()
			b.passAfter(b.cfg.Retention / 2)
			if got := b.restoredCount(0); got != 20 {
				t.Errorf("after %s, %d of 20 positions are restored", name, got)
			}
			if name == "a merge" {
				b.passAfter(maxFileAge)
			}
			b.passAfter(b.cfg.Retention)
			if got := b.restoredCount(0); got != 19 {
				t.Errorf("long after %s, the store has %d positions, want 19", name, got)
			}
		})
	}
}

func TestLockedFilesAreDeletedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newUploadEnv(t, time.Minute)
		b.grow(filesPerMerge + 1)
		b.newLeader()
		b.grow(1)
		b.passAfter(time.Minute)
		files, err := b.cfg.List(t.Context(), Dir("c"))
		if got := b.restoredCount(0); err != nil || len(files) != 4 || got != filesPerMerge+2 {
			t.Errorf("%d files have %d positions, want a merged file, two others and a manifest: %v", len(files), got, err)
		}
	})
}

func TestRestoreReportsLostFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newUploadEnv(t, 0)
		b.grow(2)
		if err := b.cfg.Remove(t.Context(), b.uploader.files["tape"][0].File); err != nil {
			t.Fatal(err)
		}
		to, err := restoreFakeSource(t, b.cfg.Repository, fsm.Archive{})
		if !errors.Is(err, ErrSkipped) || to.data[1] != 'x' {
			t.Errorf("got %v and %q, want ErrSkipped and the other file", err, to.data[:2])
		}
	})
}
