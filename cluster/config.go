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

// Config configures a master's node. Start from DefaultConfig, which sets the defaults.
type Config struct {
	// Name is this master's name within the cluster. It can never be changed.
	Name string
	// DataDir is the directory for the identity, the log and the snapshots. Only one process can
	// use it at a time.
	DataDir string
	// Bind is the Raft listen address, as host:port. Port 0 selects a free port.
	Bind string
	// Advertise is the Raft address that peers dial. It defaults to Bind.
	Advertise string
	// GRPC and HTTP are the advertised addresses, for the member record and redirects.
	GRPC, HTTP string
	// Peers lists the masters that form the cluster, including this one, in any order. All of them
	// must have the same list. A master that joins an existing cluster needs no list.
	Peers []peers.Peer
	// Join, if not nil, makes a master without data join a running cluster instead of forming a new
	// one. The function must ask the cluster to admit this master. It receives the gRPC addresses
	// of the Peers that respond, but may also use other addresses that it knows.
	//
	// If the function returns ErrChangeInProgress, it is called again. It may also return a
	// *fault.Error or any other error.
	Join membership.JoinFunc
	// Admit is like Join, but contacts only the given addresses. AutoJoin and AutoRejoin require
	// it.
	Admit membership.JoinFunc
	// AutoJoin makes a master without data join the cluster if the other Peers have formed it
	// without this master.
	AutoJoin bool
	// AutoRejoin makes a master whose data is corrupt beyond repair move the data aside and rejoin,
	// provided that the other masters have a quorum without it.
	AutoRejoin bool
	// RemoveReplacedAfter is how long a voter must be down before the leader removes it in favor of
	// a master that has joined in the meantime. Zero disables the removal.
	RemoveReplacedAfter time.Duration
	// FinalizeAfter is how long all members must have supported a new feature level before the leader
	// raises the cluster to it.
	FinalizeAfter time.Duration
	// ScrubRate is how many bytes per second the scrubber reads back to detect corruption. Zero
	// disables scrubbing. ScrubInterval is the delay between two scrubs.
	ScrubRate     int64
	ScrubInterval time.Duration
	// Backups configures continuous backups. They are disabled unless Backups.Store is set.
	Backups chain.Config
	// Shared has the settings that must be the same on every master, by name. Masters compare them, so none may be secret.
	Shared map[string]string
	// Rejoin lets this master replace a member with the same name whose data is lost.
	Rejoin bool
	// AwaitRestore makes the master reject work while its state is still unused, so that no work
	// arrives before a restore. It has no effect once the state is in use. See Node.AwaitsRestore.
	AwaitRestore bool
	// Version is the version of the binary, which is shown to operators.
	Version string
	// AllowTwo permits a list of two Peers, although such a cluster tolerates no failure.
	AllowTwo bool
	// Heartbeat is Raft's HeartbeatTimeout, ElectionTimeout and LeaderLeaseTimeout. The three are
	// equal because Raft sends heartbeats serially, and livelocks if the lease is shorter.
	Heartbeat time.Duration
	// ObservedDeath enables fast failover. Followers start an election before Raft's timers expire
	// if they observe that the leader's process has exited, or if a quorum agrees that the leader
	// is unresponsive.
	ObservedDeath bool
	// SessionTTL is the session TTL of workers that do not request one.
	SessionTTL time.Duration
	// LogStore selects the log store of a new data directory: "wal" (the default) or "bolt". For an
	// existing directory, a value that differs from the directory's log store is rejected.
	LogStore string
	// SnapshotBytes and SnapshotAge trigger snapshots. A snapshot is due when the log has grown by
	// SnapshotBytes since the last one, or when the last one is older than SnapshotAge and there
	// are new entries. See scaleThreshold and staggerThreshold in package snapshots for how the size is
	// adjusted.
	SnapshotBytes int64
	SnapshotAge   time.Duration
	// TailBytes is how much of the log before a snapshot is retained, so that a follower can catch
	// up after a short absence without a snapshot.
	TailBytes int64
	// EventBytes limits the event segments on disk, which are in addition to those in memory. Zero
	// stores no events on disk.
	EventBytes int64

	// ArchiveBytes limits the total size of the archive's files. They never take more than a
	// quarter of the disk.
	ArchiveBytes int64
	// OutputBytes limits the total size of the files of stored output.
	OutputBytes int64
	// PayloadMemory is how many bytes of waiting tasks stay in memory; see fsm.Spill.Above.
	PayloadMemory int64
	// QueueDepth limits the number of waiting proposals. Further proposals fail with ErrOverloaded.
	QueueDepth int
	// PushDialer connects to push workers. If it is nil, push workers are not called.
	PushDialer leader.PushDialer
	// TraceEvents, if not nil, receives every trace event while this node is the leader. It is
	// called from one goroutine, in log order, after the entry has been committed and applied.
	TraceEvents func(leader.TraceEvent)
	// DroppedLogLines, if not nil, returns how many lines Logger has dropped.
	DroppedLogLines func() uint64
	// Crash must exit the process immediately. It is called when spilled tasks cannot be read back
	// from disk, or fit neither on disk nor in memory. The state machine may then have stopped in
	// the middle of an entry, so its state must not be observed. If Crash is nil, the goroutine
	// that was using the state panics.
	Crash func(*fault.Error)
	// Negotiator decides which connections between masters use TLS. If it is nil, none does.
	Negotiator *trust.Negotiator
	// Owner limits which users of this machine can connect in plaintext. The node accepts such a
	// connection only from a master that runs as the owner or as root. If Owner is nil, all users
	// are accepted.
	Owner *localuser.Owner
	// Logger receives all of the node's log messages.
	Logger *slog.Logger

	hooks testHooks
}

// testHooks let tests inject faults between the node and its disk and network.
type testHooks struct {
	beforeWrite        func() error
	beforePong         func(context.Context)
	writeDeadline      time.Duration
	minElectionStagger time.Duration
	space              func() (datadir.Space, error)
	probeDisk          func(dir string) (fs string, fsyncP50 time.Duration, err error)
	dial               func(ctx context.Context, addr string) (net.Conn, error)
	tuneEvents         func(*events.Config)
	tuneArchive        func(*archive.Config)
	tuneOutput         func(*output.Config)
	memory             func() pressure.Usage

	// The remaining hooks are for simulators. See Environment.
	listen             func(addr string) (net.Listener, error)
	now                func() time.Time
	disk               wal.Disk
	segmentBytes       int64
	minTrailingEntries uint64
	minLocalBytes      int64
	onApplied          func(l *raft.Log, done *fsm.Applied, hash uint64)
	onRestored         func(index uint64)
	beforeRaftPanic    func()
}

// DefaultConfig returns a master's default settings.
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
		RemoveReplacedAfter: 5 * time.Minute, FinalizeAfter: 7 * 24 * time.Hour,
		ScrubRate:     8 << 20,
		ScrubInterval: 10 * time.Minute,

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

// validatePeers checks that the peer list is well-formed and includes this node.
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
			addProblem("raft address of a joining master: %w", err)
		}
	}
	if len(c.Peers) == 2 && !c.AllowTwo {
		addProblem("peers: two masters cannot tolerate a failure: list one, three or five")
	}
	return problems
}

// sortedPeers returns the peers sorted by name, so that all nodes have the same order.
func (c *Config) sortedPeers() []peers.Peer {
	return slices.SortedFunc(slices.Values(c.Peers), func(a, b peers.Peer) int { return strings.Compare(a.Name, b.Name) })
}

// self returns this node's entry in Peers. If the node is not listed, self builds an entry from its
// name and address.
func (c *Config) self() peers.Peer {
	i := slices.IndexFunc(c.Peers, func(p peers.Peer) bool { return p.Name == c.Name })
	if i < 0 {
		return peers.Peer{Name: c.Name, Raft: cmp.Or(c.Advertise, c.Bind)}
	}
	return c.Peers[i]
}

// validateHostPort checks a host:port address. If allowWildcard is set, it accepts port 0 and an
// empty or unspecified host.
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
