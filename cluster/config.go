package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/events"
	"github.com/taskraft/taskraft/cluster/store/logstore"
	"github.com/taskraft/taskraft/cluster/store/logstore/wal"
	"github.com/taskraft/taskraft/cluster/store/output"
	"github.com/taskraft/taskraft/cluster/upkeep/membership"
	"github.com/taskraft/taskraft/cluster/upkeep/pressure"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/security/localuser"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// Config is everything a master's node needs; DefaultConfig fills what has a default.
type Config struct {
	// Name is this master's name within the cluster, for ever.
	Name string
	// DataDir holds identity, log and snapshots; one process at a time.
	DataDir string
	// Bind is the Raft listen address, host:port; port 0 takes any free port.
	Bind string
	// Advertise is the Raft address that peers dial; default: Bind.
	Advertise string
	// GRPC and HTTP are the advertised addresses, for the member record and redirects.
	GRPC, HTTP string
	// Peers is identical on every master that forms a cluster and includes this
	// one; its order is of no meaning. A master that joins needs none.
	Peers []peers.Peer
	// Join, if not nil, makes a master without data join a running cluster instead
	// of forming one: it asks the cluster to take the joiner in, at the given gRPC
	// addresses (those of Peers that answer) or at others that it knows of. Errors:
	// ErrChangeInProgress (it is asked again), a *fault.Error, others.
	Join membership.JoinFunc
	// Admit is like Join, but asks only at the given addresses. AutoJoin and AutoRejoin need it.
	Admit membership.JoinFunc
	// AutoJoin makes a master without data join the cluster that others of Peers have formed without it.
	AutoJoin bool
	// AutoRejoin makes a master whose data is damaged beyond repair set it aside and rejoin, if the
	// others have a quorum without it.
	AutoRejoin bool
	// RemoveReplacedAfter is how long a voter must be down before the leader removes it in favor of a master
	// that has joined meanwhile; 0: never.
	RemoveReplacedAfter time.Duration
	// ScrubRate is how many bytes a second are read back to find damage; 0: none. ScrubInterval is the pause
	// between two scrubs.
	ScrubRate     int64
	ScrubInterval time.Duration
	// Backups configures continuous backups. They are off unless it has a Store.
	Backups chain.Config
	// Shared has the settings that must be the same on every master, by name. Masters compare them, so none may be secret.
	Shared map[string]string
	// Rejoin lets it take the place of a member of its name whose data is lost.
	Rejoin bool
	// AwaitRestore has the master take no work while its table is unused, so that nothing gets
	// ahead of a restore. It has no effect afterwards. See Node.AwaitsRestore.
	AwaitRestore bool
	// Version of the binary, shown to operators.
	Version string
	// AllowTwo accepts a list of two masters, of which neither may fail.
	AllowTwo bool
	// Heartbeat is Raft's HeartbeatTimeout, ElectionTimeout and
	// LeaderLeaseTimeout: serial heartbeats livelock when the lease is shorter.
	Heartbeat time.Duration
	// ObservedDeath lets followers act on the seen death of the leader's process,
	// and on a silence that a majority agrees on, before the timers do.
	ObservedDeath bool
	// SessionTTL is the default for workers that ask for none.
	SessionTTL time.Duration
	// LogStore says what keeps the log of a new data directory, "wal" (the default)
	// or "bolt"; another than an existing directory's is refused.
	LogStore string
	// SnapshotBytes of log since the last snapshot, or SnapshotAge with anything
	// new in it, trigger the next one; see thresholdBytes and staggerBytes.
	SnapshotBytes int64
	SnapshotAge   time.Duration
	// TailBytes of log are kept behind a snapshot, so that a follower that was
	// away for a moment needs no snapshot.
	TailBytes int64
	// EventBytes of segments with events are kept on disk, besides those in memory; 0
	// keeps none there.
	EventBytes int64

	// ArchiveBytes limits the files of the archive. They never take more than a quarter of the disk.
	ArchiveBytes int64
	// OutputBytes limits the files of stored output.
	OutputBytes int64
	// PayloadMemory is how many bytes of waiting tasks stay in memory; see fsm.Spill.Above.
	PayloadMemory int64
	// QueueDepth bounds the proposals waiting; more is ErrOverloaded.
	QueueDepth int
	// PushDialer reaches the workers that serve; nil: they are not called.
	PushDialer leader.PushDialer
	// TraceEvents, if not nil, gets every trace event while this node leads, in log order,
	// from one goroutine, after the entry was committed and applied.
	TraceEvents func(leader.TraceEvent)
	// DroppedLogLines, if not nil, returns how many lines of Logger were lost.
	DroppedLogLines func() uint64
	// Crash ends the process at once: the table cannot read back what it had put on disk. It may have
	// stopped in the middle of an entry, and nobody may see it. nil: whoever needed the table panics.
	Crash func(*fault.Error)
	// Negotiator says which connections between masters are TLS; nil: none is.
	Negotiator *trust.Negotiator
	// Owner is the only user of this machine, besides root, whose masters are answered in plain
	// text; nil: all are.
	Owner *localuser.Owner
	// Logger takes everything the node has to say.
	Logger *slog.Logger

	hooks testHooks
}

// testHooks let tests put faults between the node and its disk and network.
type testHooks struct {
	beforeWrite   func() error
	beforePong    func(context.Context)
	writeDeadline time.Duration
	minStagger    time.Duration
	space         func() (datadir.Space, error)
	probe         func(dir string) (fs string, fsyncP50 time.Duration, err error)
	dial          func(ctx context.Context, addr string) (net.Conn, error)
	events        func(*events.Config)
	archive       func(*archive.Config)
	output        func(*output.Config)
	memory        func() pressure.Usage

	// A simulator's; see Environment.
	listen             func(addr string) (net.Listener, error)
	now                func() time.Time
	disk               wal.Disk
	segmentBytes       int64
	minTrailingEntries uint64
	minLocalBytes      int64
	applied            func(l *raft.Log, done *fsm.Applied, hash uint64)
	restored           func(index uint64)
	beforeRaftPanic    func()
}

// DefaultConfig returns the settings that a master uses unless told otherwise.
func DefaultConfig() Config {
	return Config{
		Heartbeat:     500 * time.Millisecond,
		ObservedDeath: true,
		SessionTTL:    10 * time.Second,
		SnapshotBytes: 256 << 20,
		SnapshotAge:   time.Hour,
		TailBytes:     64 << 20,
		ArchiveBytes:  archive.DefaultBytes,
		OutputBytes:   output.DefaultBytes,
		EventBytes:    events.DefaultConfig().DiskBytes,
		PayloadMemory: 32 << 20,
		QueueDepth:    16384,
		Logger:        slog.Default(),

		AutoRejoin:          true,
		RemoveReplacedAfter: 5 * time.Minute,
		ScrubRate:           8 << 20,
		ScrubInterval:       10 * time.Minute,

		Backups: chain.Config{History: true, FullInterval: 6 * time.Hour, LogInterval: 15 * time.Second, Retention: 3 * 24 * time.Hour},

		hooks: buildHooks(),
	}
}

var namePattern = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,62}$`)

// validate checks the whole configuration and reports every problem, one per line.
func (c *Config) validate() error {
	var problems []error
	addProblem := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }
	checkRange := func(setting string, got, low, high time.Duration) {
		if got < low || got > high {
			addProblem("%s: got %s, want %s to %s", setting, got, low, high)
		}
	}
	if !namePattern.MatchString(c.Name) {
		addProblem("name: got %q, want %s", c.Name, namePattern)
	}
	if c.DataDir == "" {
		addProblem("data directory: missing")
	}
	if err := validateHostPort(c.Bind, true); err != nil {
		addProblem("raft address: %w", err)
	}
	if c.Advertise != "" {
		if err := validateHostPort(c.Advertise, false); err != nil {
			addProblem("advertised raft address: %w", err)
		}
	}
	problems = append(problems, c.validatePeers()...)
	checkRange("heartbeat", c.Heartbeat, 50*time.Millisecond, time.Minute)
	checkRange("session ttl", c.SessionTTL, time.Second, 24*time.Hour)
	checkRange("snapshot age", c.SnapshotAge, time.Second, 30*24*time.Hour)
	if c.LogStore != "" && c.LogStore != string(logstore.WAL) && c.LogStore != string(logstore.Bolt) {
		addProblem("log store: got %q, want wal or bolt", c.LogStore)
	}
	if c.SnapshotBytes < 1<<16 {
		addProblem("snapshot bytes: got %d, want at least %d", c.SnapshotBytes, 1<<16)
	}
	if c.TailBytes < 0 {
		addProblem("tail bytes: got %d, want 0 or more", c.TailBytes)
	}
	if c.PayloadMemory < 0 {
		addProblem("payload memory: got %d, want 0 or more", c.PayloadMemory)
	}
	if c.OutputBytes <= 0 {
		addProblem("output bytes: got %d, want 1 or more", c.OutputBytes)
	}
	if c.ArchiveBytes <= 0 {
		addProblem("archive bytes: got %d, want 1 or more", c.ArchiveBytes)
	}
	if c.EventBytes < 0 {
		addProblem("event bytes: got %d, want 0 or more", c.EventBytes)
	}
	if c.ScrubRate > 0 {
		checkRange("scrub interval", c.ScrubInterval, time.Millisecond, 30*24*time.Hour)
	}
	if b := c.Backups; b.Store != nil && min(b.FullInterval, b.LogInterval, b.Retention) <= 0 {
		addProblem("backup intervals and retention: got %v, %v and %v, want more than 0", b.FullInterval, b.LogInterval, b.Retention)
	}
	if c.QueueDepth < 1 {
		addProblem("queue depth: got %d, want at least 1", c.QueueDepth)
	}
	if c.Logger == nil {
		addProblem("logger: missing")
	}
	return errors.Join(problems...)
}

// validatePeers checks the list by itself and that this node is on it.
func (c *Config) validatePeers() (problems []error) {
	addProblem := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }
	names, addresses := map[string]bool{}, map[string]bool{}
	selfListed := false
	for _, p := range c.Peers {
		if !namePattern.MatchString(p.Name) {
			addProblem("peers: name %q, want %s", p.Name, namePattern)
		}
		if err := validateHostPort(p.Raft, false); err != nil {
			addProblem("peers: %s: %w", p.Name, err)
		}
		if names[p.Name] {
			addProblem("peers: %s is listed twice", p.Name)
		}
		if addresses[p.Raft] {
			addProblem("peers: address %s is listed twice", p.Raft)
		}
		names[p.Name], addresses[p.Raft] = true, true
		if p.Name != c.Name {
			continue
		}
		selfListed = true
		if c.Advertise != "" && c.Advertise != p.Raft {
			addProblem("peers: %s is listed at %s, but this node advertises %s", p.Name, p.Raft, c.Advertise)
		}
	}
	if !selfListed && (c.Join == nil || len(c.Peers) > 0) {
		addProblem("peers: this node, %q, is not on the list", c.Name)
	}
	if len(c.Peers) == 0 && c.Join != nil {
		if err := validateHostPort(c.self().Raft, false); err != nil {
			addProblem("raft address of a master that joins: %w", err)
		}
	}
	if len(c.Peers) == 2 && !c.AllowTwo {
		addProblem("peers: two masters cannot lose one: list one, three or five")
	}
	return problems
}

// sortedPeers returns the peers by name, the order that every node agrees on.
func (c *Config) sortedPeers() []peers.Peer {
	return slices.SortedFunc(slices.Values(c.Peers), func(a, b peers.Peer) int { return strings.Compare(a.Name, b.Name) })
}

// self returns this node's line of the list, or what it would be.
func (c *Config) self() peers.Peer {
	i := slices.IndexFunc(c.Peers, func(p peers.Peer) bool { return p.Name == c.Name })
	if i < 0 {
		return peers.Peer{Name: c.Name, Raft: cmp.Or(c.Advertise, c.Bind)}
	}
	return c.Peers[i]
}

// validateHostPort checks an address; any allows port 0 and an empty host.
func validateHostPort(s string, allowWildcard bool) error {
	host, port, err := net.SplitHostPort(s)
	if err != nil {
		return fmt.Errorf("got %q, want host:port", s)
	}
	n, err := net.LookupPort("tcp", port)
	if err != nil || n < 0 || (n == 0 && !allowWildcard) {
		return fmt.Errorf("got %q, want a port from 1 to 65535", s)
	}
	if ip := net.ParseIP(host); !allowWildcard && (host == "" || (ip != nil && ip.IsUnspecified())) {
		return fmt.Errorf("got %q, want an address that peers can dial", s)
	}
	return nil
}
