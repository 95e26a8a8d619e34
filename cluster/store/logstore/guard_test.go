package logstore

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// fatalSpy collects the errors passed to OnFatal, and checks that there is only one.
type fatalSpy struct {
	t    testing.TB
	errs chan error
}

func newFatalSpy(t testing.TB) *fatalSpy { return &fatalSpy{t: t, errs: make(chan error, 8)} }

func (f *fatalSpy) report(err error) { f.errs <- err }

func (f *fatalSpy) wait() error {
	f.t.Helper()
	err := <-f.errs
	select {
	case again := <-f.errs:
		f.t.Errorf("a second fatal error: %v", again)
	default:
	}
	return err
}

// wantBlocksUntilClose runs a call that must report a fatal error, and must return only after the
// store is closed.
func (f *fatalSpy) wantBlocksUntilClose(call func() error, s *Store) {
	f.t.Helper()
	done := make(chan error, 1)
	go func() { done <- call() }()
	err := <-f.errs
	select {
	case err := <-done:
		f.t.Errorf("returned %v before the store was closed", err)
	default:
	}
	if err := s.Close(); err != nil {
		f.t.Errorf("close: %v", err)
	}
	if err := <-done; !errors.Is(err, ErrClosed) {
		f.t.Errorf("returned %v, want ErrClosed", err)
	}
	f.errs <- err // put the error back for wait
}

// hangingStore is a store whose writes block on gate if it is set. It runs in a synctest bubble.
type hangingStore struct {
	*Store
	gate  chan struct{}
	start time.Time

	mu     sync.Mutex
	events []string
}

func newHangingStore(t *testing.T) *hangingStore {
	h := &hangingStore{start: time.Now()}
	record := func(format string, args ...any) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.events = append(h.events, fmt.Sprintf("%v ", time.Since(h.start))+fmt.Sprintf(format, args...))
	}
	h.Store = openOwned(t, Config{
		BeforeWrite: func() error {
			if h.gate != nil {
				<-h.gate
			}
			return nil
		},
		OnHang:   func(err error) { record("hang: %s", errorTextWithoutPath(err)) },
		OnResume: func(d time.Duration) { record("resume after %v", d) },
		OnFatal:  func(err error) { record("fatal: %s", errorTextWithoutPath(err)) },
	})
	return h
}

// errorTextWithoutPath returns the text of a *datadir.Error without its path.
func errorTextWithoutPath(err error) string {
	e, _ := errors.AsType[*datadir.Error](err)
	return e.Err.Error()
}

func (h *hangingStore) wantEvents(t *testing.T, want ...string) {
	t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	if diff := cmp.Diff(want, h.events); diff != "" {
		t.Error(diff)
	}
}

func TestSlowWriteIsNotAHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHangingStore(t)
		h.gate = make(chan struct{})
		time.AfterFunc(1900*time.Millisecond, func() { close(h.gate) })
		if err := h.StoreLog(makeEntry(1, 10)); err != nil {
			t.Fatal(err)
		}
		h.wantEvents(t)
	})
}

func TestHangAndResume(t *testing.T) { eachKind(t, testHangAndResume) }

func testHangAndResume(t *testing.T) {
	for _, hung := range []time.Duration{3 * time.Second, 29 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			h := newHangingStore(t)
			h.gate = make(chan struct{})
			time.AfterFunc(hung, func() { close(h.gate) })
			time.AfterFunc(2500*time.Millisecond, func() {
				if !h.Stats().Hung {
					t.Error("stats do not show the hang")
				}
			})
			if err := h.StoreLog(makeEntry(1, 10)); err != nil {
				t.Fatal(err)
			}
			h.wantEvents(t, "2s hang: store entries: log store write exceeded 2s", fmt.Sprintf("%v resume after %v", hung, hung))
			if h.Stats().Hung {
				t.Error("stats still show the hang")
			}
			wantLog(t, h.Store, 1, 1, 10)
			storeEntries(t, h.Store, 2, 9, 10) // the store works normally again
		})
	}
}

// OnResume is called only after both hung writes have returned.
func TestResumeWaitsForAllHungWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHangingStore(t)
		h.gate = make(chan struct{})
		time.AfterFunc(4*time.Second, func() { h.gate <- struct{}{} })
		time.AfterFunc(7*time.Second, func() { h.gate <- struct{}{} })
		done := make(chan error)
		go func() { done <- h.StoreLog(makeEntry(1, 10)) }()
		go func() { done <- h.Set([]byte("k"), []byte("v")) }()
		if err := errors.Join(<-done, <-done); err != nil {
			t.Fatal(err)
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		if len(h.events) != 2 || !strings.HasPrefix(h.events[0], "2s hang") || h.events[1] != "7s resume after 7s" {
			t.Errorf("events %q", h.events)
		}
	})
}

// A write that hangs for 30 s is fatal. It is never acknowledged, even if it returns later.
func TestHangLimit(t *testing.T) { eachKind(t, testHangLimit) }

func testHangLimit(t *testing.T) {
	t.Run("hung write", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			h := newHangingStore(t)
			h.gate = make(chan struct{})
			done := make(chan error, 1)
			go func() { done <- h.StoreLog(makeEntry(1, 10)) }()
			time.Sleep(40 * time.Second)
			if err := h.Close(); err == nil || !strings.Contains(err.Error(), "a write has not returned") {
				t.Errorf("close = %v", err)
			}
			close(h.gate)
			if err := <-done; !errors.Is(err, ErrClosed) {
				t.Errorf("a write past the limit returned %v", err)
			}
			h.wantEvents(t,
				"2s hang: store entries: log store write exceeded 2s",
				"30s fatal: store entries: log store write exceeded 30s: check the disk")
			if err := h.db.Close(); err != nil {
				t.Error(err)
			}
		})
	})
}

// A write that returns after the limit blocks until Close.
func TestWriteReturningAfterLimitBlocks(t *testing.T) { eachKind(t, testLateReturn) }

func testLateReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHangingStore(t)
		h.gate = make(chan struct{})
		time.AfterFunc(31*time.Second, func() { close(h.gate) })
		done := make(chan error, 1)
		go func() { done <- h.StoreLog(makeEntry(1, 10)) }()
		time.Sleep(60 * time.Second)
		select {
		case err := <-done:
			t.Errorf("a write past the limit returned %v", err)
		default:
		}
		h.wantEvents(t,
			"2s hang: store entries: log store write exceeded 2s",
			"30s fatal: store entries: log store write exceeded 30s: check the disk")
		if err := h.Close(); err != nil {
			t.Fatal(err)
		}
		<-done
	})
}

// A hung write that then fails calls OnFatal without OnResume.
func TestHungWriteFails(t *testing.T) { eachKind(t, testHungWriteFails) }

func testHungWriteFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHangingStore(t)
		h.cfg.BeforeWrite = func() error {
			time.Sleep(5 * time.Second)
			return syscall.EIO
		}
		done := make(chan error, 1)
		go func() { done <- h.StoreLog(makeEntry(1, 10)) }()
		time.Sleep(10 * time.Second)
		h.wantEvents(t,
			"2s hang: store entries: log store write exceeded 2s",
			"5s fatal: store entries: input/output error")
		if err := h.Close(); err != nil {
			t.Fatal(err)
		}
		<-done
	})
}

// Time in which the process did not run is not attributed to the disk.
func TestProcessPauseIsNotAHang(t *testing.T) {
	g := newGuard(&Config{
		WriteDeadline: 2 * time.Second, HangLimit: 30 * time.Second,
		OnHang: func(err error) { t.Errorf("hang: %v", err) }, OnFatal: func(err error) { t.Errorf("fatal: %v", err) },
	})
	w := g.startWatchdog("store entries")
	g.mu.Lock()
	w.lastCheck = w.lastCheck.Add(-time.Hour) // the previous check was an hour ago
	g.mu.Unlock()
	w.check()
	w.finish(nil)
}

// Any failed write is fatal, whether the disk is full, returns an I/O error or makes the backend
// panic. No write follows it.
func TestWriteErrors(t *testing.T) { eachKind(t, testWriteErrors) }

func testWriteErrors(t *testing.T) {
	calls := map[string]func(*Store) error{
		"StoreLog":    func(s *Store) error { return s.StoreLog(makeEntry(11, 10)) },
		"StoreLogs":   func(s *Store) error { return s.StoreLogs([]*raft.Log{makeEntry(11, 10), makeEntry(12, 10)}) },
		"DeleteRange": func(s *Store) error { return s.DeleteRange(1, 5) },
		"Set":         func(s *Store) error { return s.Set([]byte("k"), []byte("v")) },
		"SetUint64":   func(s *Store) error { return s.SetUint64(keyCurrentTerm, 3) },
		"vote": func(s *Store) error {
			if err := s.SetUint64(keyVoteTerm, 3); err != nil {
				return err
			}
			return s.Set(keyVoteCand, []byte("n2"))
		},
	}
	for faultName, fault := range map[string]func() error{
		"ENOSPC": func() error { return syscall.ENOSPC },
		"EDQUOT": func() error { return syscall.EDQUOT },
		"EIO":    func() error { return syscall.EIO },
		"EROFS":  func() error { return syscall.EROFS },
		"panic":  func() error { panic("page 7 already freed") },
	} {
		for name, call := range calls {
			t.Run(faultName+"/"+name, func(t *testing.T) {
				f := newFatalSpy(t)
				s := openOwned(t, Config{OnFatal: f.report})
				storeEntries(t, s, 1, 10, 10)
				s.cfg.BeforeWrite = fault
				f.wantBlocksUntilClose(func() error { return call(s) }, s)
				err := f.wait()
				wantError(t, err, datadir.Disk, s.cfg.Path)
				if faultName != "panic" && !errors.Is(err, fault()) {
					t.Errorf("fatal = %v, want %v in it", err, fault())
				}
				s.cfg.BeforeWrite = nil
				s.cfg.OnFatal = nil
				again := mustOpen(t, s.cfg)
				if name != "DeleteRange" {
					wantLog(t, again, 1, 10, 10)
				}
				wantVote(t, again, 0, "")
			})
		}
	}
}

// After a failure, no call reaches the backend, and none returns before Close.
func TestAllCallsBlockAfterFailure(t *testing.T) { eachKind(t, testAllCallsBlock) }

func testAllCallsBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFatalSpy(t)
		s := openOwned(t, Config{OnFatal: f.report})
		storeEntries(t, s, 1, 10, 10)
		writes := s.Stats().Writes
		s.cfg.BeforeWrite = func() error { return syscall.EIO }
		calls := []func() error{
			func() error { return s.StoreLog(makeEntry(11, 10)) },
			func() error { return s.StoreLog(makeEntry(11, 10)) },
			func() error { return s.DeleteRange(1, 3) },
			func() error { return s.GetLog(10, new(raft.Log)) },
			func() error { return s.Set([]byte("k"), nil) },
			func() error { return s.SetUint64(keyVoteTerm, 9) },
			func() error { _, err := s.Get(keyVoteCand); return err },
			func() error { _, err := s.GetUint64(keyCurrentTerm); return err },
		}
		done := make(chan error, len(calls))
		for i, call := range calls {
			go func() { done <- call() }()
			synctest.Wait()
			if i == 0 {
				s.cfg.BeforeWrite = func() error { return nil } // the disk recovers, but too late
			}
		}
		if len(done) > 0 {
			t.Errorf("%d calls were answered, first %v", len(done), <-done)
		}
		wantError(t, f.wait(), datadir.Disk, "input/output error")
		if got := s.Stats().Writes; got != writes {
			t.Errorf("%d writes after the failure", got-writes)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		for range calls {
			if err := <-done; !errors.Is(err, ErrClosed) {
				t.Errorf("returned %v, want ErrClosed", err)
			}
		}
	})
}

func TestClosed(t *testing.T) { eachKind(t, testClosed) }

func testClosed(t *testing.T) {
	s := openOwned(t, Config{CacheEntries: 1, OnFatal: func(err error) { t.Errorf("fatal: %v", err) }})
	storeEntries(t, s, 1, 3, 10)
	for range 2 {
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
	for _, err := range []error{
		s.StoreLog(makeEntry(4, 1)), s.GetLog(1, new(raft.Log)), s.Set([]byte("k"), nil), s.DeleteRange(1, 2),
	} {
		if !errors.Is(err, ErrClosed) {
			t.Errorf("error = %v, want ErrClosed", err)
		}
	}
}
