package chain

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cluster/store/backup/keyring"
)

// faultyStore passes each download through a function.
type faultyStore struct {
	Store
	onGet downloadFault
}

type downloadFault func(ctx context.Context, name string, body io.Reader) io.Reader

func (s faultyStore) Get(ctx context.Context, name string, offset int64) (io.ReadCloser, error) {
	body, err := s.Store.Get(ctx, name, offset)
	return io.NopCloser(s.onGet(ctx, name, body)), err
}

// stalledReader blocks until its context is done.
type stalledReader struct{ ctx context.Context }

func (r stalledReader) Read([]byte) (int, error) {
	<-r.ctx.Done()
	return 0, r.ctx.Err()
}

// withBackedUpEnv runs test with an encrypted store that has several full backups and a log.
func withBackedUpEnv(t *testing.T, test func(*testing.T, *testEnv)) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		keys, err := keyring.Parse(strings.Repeat("A", 43) + "=")
		must(t, err)
		w.cfg.Cipher = keys
		w.cfg.FullInterval = 2 * time.Minute
		w.submitTasks(1)
		_, stop := w.startShipper()
		w.submitTasks(45)
		advance(w.cfg.LogInterval)
		stop()
		w.cfg.OutageTimeout = 5 * time.Minute
		test(t, w)
	})
}

func TestReplayResumesDownloads(t *testing.T) {
	for name, ending := range map[string]func(context.Context) io.Reader{
		"breaks":     func(context.Context) io.Reader { return iotest.ErrReader(ErrUnavailable) },
		"stalls":     func(ctx context.Context) io.Reader { return stalledReader{ctx} },
		"ends early": func(context.Context) io.Reader { return strings.NewReader("") },
	} {
		t.Run(name, func(t *testing.T) {
			withBackedUpEnv(t, func(t *testing.T, w *testEnv) {
				w.cfg.OutageTimeout = 0 // as on a master
				w.cfg.Store = faultyStore{w, func(ctx context.Context, _ string, body io.Reader) io.Reader {
					part, err := io.ReadAll(io.LimitReader(body, 50))
					must(t, err)
					if len(part) < 50 {
						return strings.NewReader(string(part))
					}
					return io.MultiReader(strings.NewReader(string(part)), ending(ctx))
				}}
				w.wantRestoredHash(time.Time{}, w.hash())
			})
		})
	}
}

func TestReplayDuringAnOutage(t *testing.T) {
	for _, kind := range []string{Full, Log} {
		withBackedUpEnv(t, func(t *testing.T, w *testEnv) {
			end := time.Now().Add(4 * time.Minute)
			w.cfg.Store = faultyStore{w, func(_ context.Context, name string, body io.Reader) io.Reader {
				if strings.HasSuffix(name, kind) && time.Now().Before(end) {
					return iotest.ErrReader(ErrUnavailable)
				}
				return body
			}}
			w.wantRestoredHash(time.Time{}, w.hash())

			start := time.Now()
			end = start.Add(time.Hour)
			_, err := w.replay(time.Time{})
			_, incomplete := errors.AsType[*IncompleteError](err)
			if !errors.Is(err, ErrUnavailable) || incomplete || errors.Is(err, backup.ErrDamaged) {
				t.Errorf("unavailable %s files: %v", kind, err)
			}
			if waited := time.Since(start); waited > 2*w.cfg.OutageTimeout {
				t.Errorf("unavailable %s files: waited for %v", kind, waited)
			}
		})
	}
}

func TestReplaySkipsOneUnavailableFullBackup(t *testing.T) {
	withBackedUpEnv(t, func(t *testing.T, w *testEnv) {
		newest := Chains(w.storedFiles())[0].Full.Name()
		w.cfg.Store = faultyStore{w, func(_ context.Context, name string, body io.Reader) io.Reader {
			if name == newest {
				return iotest.ErrReader(ErrUnavailable)
			}
			return body
		}}
		w.wantRestoredHash(time.Time{}, w.hash())
	})
}

func TestCorruptEncryptedFileIsDamaged(t *testing.T) {
	withBackedUpEnv(t, func(t *testing.T, w *testEnv) {
		f := w.storedFiles()[0]
		w.files[f.Name()][f.Size/2] ^= 1
		if err := w.cfg.Read(t.Context(), f, io.Discard); !errors.Is(err, backup.ErrDamaged) {
			t.Errorf("a changed file: %v", err)
		}
	})
}

// slowListingStore lists a number of files, one per second, and then hangs if hangs is set.
type slowListingStore struct {
	Store
	files int
	hangs bool
}

func (s slowListingStore) List(ctx context.Context, _ string, found func(string, int64)) error {
	for range s.files {
		<-time.After(time.Second)
		found("unknown", 1)
	}
	if s.hangs {
		<-ctx.Done()
	}
	return ctx.Err()
}

func TestOutageTimeoutEndsRequestsThatHang(t *testing.T) {
	withBackedUpEnv(t, func(t *testing.T, w *testEnv) {
		f := w.storedFiles()[0]
		list := func(s Store) error {
			w.cfg.Store = s
			_, err := w.cfg.List(t.Context(), "")
			return err
		}
		downloadAfter := func(bytes int64) error {
			w.cfg.Store = faultyStore{w, func(ctx context.Context, _ string, body io.Reader) io.Reader {
				part := io.LimitReader(body, bytes)
				bytes = 0
				return io.MultiReader(part, stalledReader{ctx})
			}}
			return w.cfg.Check(t.Context(), f)
		}
		for _, timeout := range []time.Duration{3 * time.Second, 30 * time.Second} {
			w.cfg.OutageTimeout = timeout
			for name, request := range map[string]func() error{
				"listing":          func() error { return list(slowListingStore{hangs: true}) },
				"download":         func() error { return downloadAfter(0) },
				"started download": func() error { return downloadAfter(10) },
			} {
				start := time.Now()
				err := request()
				if waited := time.Since(start); !errors.Is(err, ErrUnavailable) || waited < timeout || waited > timeout+minStallTimeout {
					t.Errorf("%s with a timeout of %v: %v after %v", name, timeout, err, waited)
				}
			}
			if err := list(slowListingStore{files: 100}); err != nil {
				t.Errorf("a long listing with a timeout of %v: %v", timeout, err)
			}
		}
	})
}
