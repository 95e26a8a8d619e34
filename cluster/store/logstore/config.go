package logstore

import (
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/store/logstore/wal"
)

// Config configures a Store. Zero fields take the defaults described.
type Config struct {
	// Path is the bbolt file, by convention raft.db in the data directory. The caller must hold the
	// directory's lock.
	Path string

	// Owner is datadir.State.Owner, which names the master that the file belongs to. It is ""
	// before the master has adopted a cluster. Open rejects a file with another owner, and a file
	// that has any state when Owner is "".
	Owner string

	// Kind selects the entry backend of a new directory, and defaults to WAL. If it is set, it must
	// match the backend of an existing directory.
	Kind Kind

	// SegmentBytes is the size of a WAL's files. The default is wal.DefaultSegmentBytes.
	SegmentBytes int64

	// CacheBytes and CacheEntries limit the cache of the newest entries, which serves replication
	// to followers that keep up. The defaults are 8 MiB, which is twice what a leader has in
	// flight, and 1,024 entries.
	CacheBytes   int
	CacheEntries int

	// WriteDeadline and HangLimit are how long a write may take, from its start, before OnHang and
	// OnFatal are called. The defaults are 2 s and 30 s. Time in which the process was not running
	// (SIGSTOP, a paused VM) does not count.
	WriteDeadline time.Duration
	HangLimit     time.Duration

	// OnHang, OnResume and OnFatal are described in the package comment. They are
	// called one at a time. They must not write to the store or wait for Raft, which
	// may itself be waiting for the store.
	OnHang   func(err error)
	OnResume func(hung time.Duration)
	OnFatal  func(err error)

	// BeforeStore receives entries, with their checksums, before StoreLogs writes them. It must not
	// modify them.
	BeforeStore func(logs []*raft.Log)
	// AfterStore is called after StoreLogs has stored entries, before it returns.
	AfterStore func()

	// Committed returns the highest index that is known to be committed.
	Committed func() uint64
	// OnReplaced is called when a leader tries to replace committed entries. The store keeps those
	// entries. OnReplaced must not block.
	OnReplaced func(from, to uint64)

	// BeforeWrite is a test hook that runs inside every durable write, under its deadline. It may
	// delay or fail the write.
	BeforeWrite func() error

	// Disk lets simulators observe the writes to a WAL's files.
	Disk wal.Disk

	// BeforeRaftPanic is a hook for simulators. It runs before Raft receives an error that makes it
	// panic. At that point the store has failed and is closed, and a real process would have
	// exited.
	BeforeRaftPanic func()

	// Logger defaults to slog.Default().
	Logger *slog.Logger

	// minCompactBytes overrides defaultMinCompactBytes in tests.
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
