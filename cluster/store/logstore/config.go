package logstore

import (
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/store/logstore/wal"
)

// Config is what a Store needs; zero fields take the defaults given.
type Config struct {
	// Path is the file, by convention raft.db in the data directory, whose lock
	// the caller holds.
	Path string

	// Owner is datadir.State.Owner: the master that the file belongs to, "" before the
	// master has adopted a cluster. A file of another owner is refused, and so is a
	// file with state in it when Owner is "".
	Owner string

	// Kind says what keeps the entries of a new directory, WAL by default; another
	// than an existing directory's is refused.
	Kind Kind

	// SegmentBytes is the size of a WAL's files. Default wal.DefaultSegmentBytes.
	SegmentBytes int64

	// CacheBytes and CacheEntries bound the cache of the newest entries, which
	// serves replication to followers that keep up. Default 8 MiB, twice what a leader has in flight, and 1,024.
	CacheBytes   int
	CacheEntries int

	// WriteDeadline is how long a write may take before OnHang; HangLimit, from
	// the start of the write, before OnFatal. Default 2 s and 30 s. Time in which
	// the process itself did not run (SIGSTOP, a frozen VM) does not count.
	WriteDeadline time.Duration
	HangLimit     time.Duration

	// OnHang, OnResume and OnFatal are described in the package comment. They are
	// called one at a time. They must not write to the store or wait for Raft, which
	// may itself be waiting for the store.
	OnHang   func(err error)
	OnResume func(hung time.Duration)
	OnFatal  func(err error)

	// BeforeStore is given entries before StoreLogs writes them, with their checksums. It must not change them.
	BeforeStore func(logs []*raft.Log)
	// AfterStore is called when StoreLogs has stored entries, before it returns.
	AfterStore func()

	// Committed returns up to which entry the log is known to be committed.
	Committed func() uint64
	// OnReplaced is called when a leader has other entries in the place of committed ones,
	// which are kept. It must not wait.
	OnReplaced func(from, to uint64)

	// BeforeWrite, for tests, runs inside every durable write, under its deadline:
	// it may delay the write or fail it.
	BeforeWrite func() error

	// Disk, for simulators, watches the writes to the files of a WAL.
	Disk wal.Disk

	// BeforeRaftPanic, for simulators, runs before Raft is given an error that it panics on: the
	// store has failed and is closed, and the process should have ended.
	BeforeRaftPanic func()

	// Logger defaults to slog.Default().
	Logger *slog.Logger

	// minCompactBytes replaces defaultMinCompactBytes in tests.
	minCompactBytes int64
}

func (c *Config) setDefaults() {
	if c.SegmentBytes == 0 {
		c.SegmentBytes = wal.DefaultSegmentBytes
	}
	if c.CacheBytes == 0 {
		c.CacheBytes = 8 << 20
	}
	if c.CacheEntries == 0 {
		c.CacheEntries = 1024
	}
	if c.WriteDeadline == 0 {
		c.WriteDeadline = 2 * time.Second
	}
	if c.HangLimit == 0 {
		c.HangLimit = 30 * time.Second
	}
	if c.OnHang == nil {
		c.OnHang = func(error) {}
	}
	if c.OnResume == nil {
		c.OnResume = func(time.Duration) {}
	}
	if c.OnFatal == nil {
		c.OnFatal = func(error) {}
	}
	if c.Committed == nil {
		c.Committed = func() uint64 { return 0 }
	}
	if c.OnReplaced == nil {
		c.OnReplaced = func(uint64, uint64) {}
	}
	if c.BeforeWrite == nil {
		c.BeforeWrite = func() error { return nil }
	}
	if c.BeforeStore == nil {
		c.BeforeStore = func([]*raft.Log) {}
	}
	if c.AfterStore == nil {
		c.AfterStore = func() {}
	}
	if c.BeforeRaftPanic == nil {
		c.BeforeRaftPanic = func() {}
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	if c.minCompactBytes == 0 {
		c.minCompactBytes = defaultMinCompactBytes
	}
}
