package mastercmd

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/tuning"
	"github.com/taskraft/taskraft/internal/security/localuser"
)

// masterConfig holds the settings of `taskraft master`.
type masterConfig struct {
	name, dataDir                                                                  string
	peers, join                                                                    []string
	rejoin, awaitRestore                                                           bool
	grpcAddr, raftAddr                                                             string
	httpAddr                                                                       string
	httpHosts                                                                      []string
	advertiseGRPC                                                                  string
	advertiseHTTP                                                                  string
	advertiseRaft                                                                  string
	raftTiming                                                                     string
	logStore                                                                       string
	fastFailover                                                                   bool
	sessionTTL                                                                     time.Duration
	snapshotBytes, tailBytes, eventBytes, archiveBytes, outputBytes, payloadMemory int64
	maxPayload, maxResult                                                          int64
	insecure, allowTwoNodes                                                        bool
	hasClusterKey                                                                  bool

	certFile, certKeyFile string // the public certificate, for browsers
	auditFile             string
	audit                 *slog.Logger // nil without auditFile

	autoJoin, autoRejoin               bool
	removeReplacedAfter, scrubInterval time.Duration
	scrubRate                          int64

	fwpAddr, fwpPasswordFile string
	fwpPasswords             func() []string // returns the current contents of fwpPasswordFile

	oidcSecretFile string

	backups BackupConfig

	sameUser, isSameUserSet bool
	owner                   *localuser.Owner // nil if the master serves all users

	masterRows
}

// masterRows holds the definitions of the settings that are validated in combination. The checks
// use them to name each setting, and the source of its value, in error messages.
type masterRows struct {
	grpcRow, raftRow, httpRow, peersRow, joinRow         *settings.Row
	advertiseGRPCRow, advertiseRaftRow, advertiseHTTPRow *settings.Row
	certRow, certKeyRow, sameUserRow                     *settings.Row
	fwpRow, fwpPasswordRow                               *settings.Row
}

// raftTimings maps each value of --raft-timing to the duration that is used for all of
// HeartbeatTimeout, ElectionTimeout and LeaderLeaseTimeout.
var raftTimings = map[string]time.Duration{
	"default": 500 * time.Millisecond,
	"lan":     250 * time.Millisecond,
	"wan":     2 * time.Second,
}

// NamePattern is the pattern of a master's name.
const NamePattern = `[a-z0-9][a-z0-9-]{0,62}`

func (m *masterConfig) rows() settings.Table {
	return slices.Concat(m.identityRows(), m.fwpRows(), m.accessRows(), m.ssoRows(), m.healingRows(), m.backups.rows(), m.tuningRows())
}

// identityRows returns the settings for the master's name, data directory, membership and
// addresses.
func (m *masterConfig) identityRows() settings.Table {
	m.peersRow = app.Setting("master.peers", settings.Row{
		Flag: "peers", Arg: "NAME=HOST:PORT,...", List: true, Value: settings.List(&m.peers, CheckPeer),
		Doc: "form a new cluster: the name and Raft address of every master; use the same list on all masters", Example: "n1=127.0.0.1:7401",
	})
	m.joinRow = app.Setting("master.join", settings.Row{
		Flag: "join", Arg: "HOST:PORT,...", List: true, Value: settings.List(&m.join, settings.CheckDialAddr),
		Doc: "join a running cluster: the gRPC address of any of its masters", Example: "127.0.0.1:7400",
	})
	m.grpcRow = app.Setting("master.grpc_addr", settings.Row{
		Flag: "grpc-addr", Arg: "HOST:PORT", Default: "127.0.0.1:7400", Value: settings.Text(&m.grpcAddr, settings.CheckListenAddr),
		Doc: "listen address for workers and clients (gRPC)", Example: "127.0.0.1:7400",
	})
	m.raftRow = app.Setting("master.raft_addr", settings.Row{
		Flag: "raft-addr", Arg: "HOST:PORT", Default: "127.0.0.1:7401", Value: settings.Text(&m.raftAddr, settings.CheckListenAddr),
		Doc: "listen address for other masters (Raft)", Example: "127.0.0.1:7401",
	})
	m.httpRow = app.Setting("master.http_addr", settings.Row{
		Flag: "http-addr", Arg: "HOST:PORT", Default: "127.0.0.1:7402", Value: settings.Text(&m.httpAddr, settings.CheckListenAddr),
		Doc: "listen address for the HTTP API, dashboard, health checks and metrics", Example: "127.0.0.1:7402",
	})
	m.advertiseGRPCRow = app.Setting("master.advertise_grpc", settings.Row{
		Flag: "advertise-grpc", Arg: "HOST:PORT", Value: settings.Text(&m.advertiseGRPC, settings.CheckDialAddr),
		Doc: "gRPC address to advertise (default --grpc-addr; if that is a wildcard address, the host of the Raft address is used)", Example: "n1.example:7400",
	})
	m.advertiseRaftRow = app.Setting("master.advertise_raft", settings.Row{
		Flag: "advertise-raft", Arg: "HOST:PORT", Value: settings.Text(&m.advertiseRaft, settings.CheckDialAddr),
		Doc: "Raft address to advertise (default this master's entry in --peers, or --raft-addr)", Example: "n1.example:7401",
	})
	m.advertiseHTTPRow = app.Setting("master.advertise_http", settings.Row{
		Flag: "advertise-http", Arg: "HOST:PORT", Value: settings.Text(&m.advertiseHTTP, settings.CheckDialAddr),
		Doc: "HTTP address to advertise (default --http-addr; a wildcard address is handled as for gRPC)", Example: "n1.example:7402",
	})
	return settings.Table{
		app.Setting("master.name", settings.Row{
			Flag: "name", Arg: "NAME", Required: true, Value: settings.Text(&m.name, settings.Match("a name", NamePattern)),
			Doc: "name of this master, as listed in --peers", Example: "n1",
		}),
		app.Setting("master.data_dir", settings.Row{
			Flag: "data-dir", Arg: "DIR", Required: true, Value: settings.Path(&m.dataDir),
			Doc: "directory for the Raft log and snapshots", Example: "/var/lib/taskraft",
		}),
		m.peersRow, m.joinRow,
		app.Setting("master.await_restore", settings.Row{
			Flag: "await-restore", Value: settings.Switch(&m.awaitRestore),
			Doc: "in a new cluster, accept no work until a backup has been restored; set it on every master. It has no effect after the restore",
		}),
		app.Setting("master.rejoin", settings.Row{
			Flag: "rejoin", Value: settings.Switch(&m.rejoin),
			Doc: "after losing the data directory: replace the former member of the same name",
		}),
		m.grpcRow, m.raftRow, m.httpRow,
		m.advertiseGRPCRow, m.advertiseRaftRow, m.advertiseHTTPRow,
		app.Setting("master.http_hosts", settings.Row{
			Flag: "http-host", Arg: "NAME,...", List: true, Value: settings.List(&m.httpHosts, checkHost),
			Doc: "additional host names that browsers use to reach the HTTP address, for example behind a proxy", Example: "tasks.example",
		}),
	}
}

// tuningRows returns the settings for timing, storage, size limits and safety overrides.
func (m *masterConfig) tuningRows() settings.Table {
	defaults := cluster.DefaultConfig()
	return settings.Table{
		app.Setting("master.raft_timing", settings.Row{
			Flag: "raft-timing", Arg: "default|lan|wan", Default: "default", Value: settings.Text(&m.raftTiming, settings.OneOf("default", "lan", "wan")),
			Doc: "election timeout and leader lease: 500ms, 250ms or 2s respectively; must be the same on every master",
		}),
		app.Setting("master.observed_death", settings.Row{
			Flag: "observed-death", Default: "true", Value: settings.Switch(&m.fastFailover),
			Doc: "start an election early when the leader's process is seen to have exited, or when a majority finds the leader silent",
		}),
		app.Setting("master.session_ttl", settings.Row{
			Flag: "session-ttl", Arg: "DURATION", Default: settings.ShortDuration(defaults.SessionTTL), Value: settings.Duration(&m.sessionTTL, time.Second, 24*time.Hour),
			Doc: "how long a worker keeps its tasks without a heartbeat, unless it sets its own --ttl",
		}),
		app.Setting("master.log_store", settings.Row{
			Flag: "log-store", Arg: "wal|bolt", Value: settings.Text(&m.logStore, settings.OneOf("wal", "bolt")),
			Doc: "log storage for a new data directory: segment files (wal) or bbolt (default wal; an existing directory keeps its format)",
		}),
		app.Setting("master.snapshot_bytes", settings.Row{
			Flag: "snapshot-bytes", Arg: "SIZE", Default: settings.FormatSize(defaults.SnapshotBytes), Value: settings.Size(&m.snapshotBytes, 64<<10, 64<<30),
			Doc: "take a snapshot after this much log; after as little as half of it if the last snapshot was small, up to four times as much if it was large and the master is busy, and an eighth less on each successive master to stagger them",
		}),
		app.Setting("master.tail_bytes", settings.Row{
			Flag: "tail-bytes", Arg: "SIZE", Default: settings.FormatSize(defaults.TailBytes), Value: settings.Size(&m.tailBytes, 1<<20, 64<<30),
			Doc: "amount of log to keep after a snapshot, so that lagging masters can catch up",
		}),
		app.Setting("master.archive_bytes", settings.Row{
			Flag: "archive-bytes", Arg: "SIZE", Default: settings.FormatSize(defaults.ArchiveBytes), Value: settings.Size(&m.archiveBytes, 1<<20, 1<<44),
			Doc: "disk space for archived tasks, and at most a quarter of the disk; the oldest large values are removed first, then successes",
		}),
		app.Setting("master.output_bytes", settings.Row{
			Flag: "output-bytes", Arg: "SIZE", Default: settings.FormatSize(defaults.OutputBytes), Value: settings.Size(&m.outputBytes, 1<<20, 1<<40),
			Doc: "disk space for the compressed output of tasks; the oldest output is removed first",
		}),
		app.Setting("master.event_bytes", settings.Row{
			Flag: "event-bytes", Arg: "SIZE", Default: settings.FormatSize(defaults.EventBytes), Value: settings.Size(&m.eventBytes, 0, 64<<30),
			Doc: "disk space for the event log (taskraft events); 0B keeps only recent events, in memory",
		}),
		app.Setting("master.payload_memory", settings.Row{
			Flag: "payload-memory", Arg: "SIZE", Default: settings.FormatSize(defaults.PayloadMemory), Value: settings.Size(&m.payloadMemory, 0, 1<<40),
			Doc: "memory for waiting tasks; above it, they are kept on disk. Finished tasks get three times as much",
		}),
		app.Setting("master.max_payload", settings.Row{
			Flag: "max-payload", Arg: "SIZE", Default: "64KiB", Value: settings.Size(&m.maxPayload, 1<<10, 1<<20),
			Doc: "largest payload that travels inline instead of as a blob; must be the same on every master",
		}),
		app.Setting("master.max_result", settings.Row{
			Flag: "max-result", Arg: "SIZE", Default: "64KiB", Value: settings.Size(&m.maxResult, 1<<10, 1<<20),
			Doc: "largest result that travels inline instead of as a blob; must be the same on every master",
		}),
		app.Setting("master.insecure", settings.Row{
			Flag: "insecure", Value: settings.Switch(&m.insecure),
			Doc: "allow plaintext on addresses that other machines can reach; without a cluster key, everybody then has full access",
		}),
		app.Setting("master.allow_two_nodes", settings.Row{
			Flag: "allow-two-nodes", Value: settings.Switch(&m.allowTwoNodes),
			Doc: "allow a cluster of two masters, which cannot survive any failure",
		}),
	}
}

// CheckPeer validates NAME=HOST:PORT.
func CheckPeer(s string) error {
	invalid := &settings.Invalid{Problem: "not a peer", Want: "NAME=HOST:PORT"}
	name, addr, found := strings.Cut(s, "=")
	if !found {
		return invalid
	}
	if err := settings.Match("a name", NamePattern)(name); err != nil {
		return err
	}
	return settings.CheckDialAddr(addr)
}

func checkHost(s string) error {
	if s == "" || strings.ContainsAny(s, ":/ ") {
		return &settings.Invalid{Problem: "not a host name", Want: "a name without a port"}
	}
	return nil
}

// Command returns `taskraft master`.
func Command(a *app.App) *cobra.Command {
	m := new(masterConfig)
	rows := slices.Concat(m.rows(), a.Config.KeyRows(), a.Config.LogRows())
	resolvedRows := m.masterRows // saved for Check, because another call of m.rows would replace them
	return a.Command(app.Spec{
		Use:   "master --name NAME --data-dir DIR --peers NAME=HOST:PORT,… | --join HOST:PORT [flags]",
		Short: "Run a master (server node)",
		Long: `Run one master (server node) of a cluster. On SIGTERM or SIGINT the master shuts down
gracefully, transferring leadership first. A second signal makes it exit immediately.

To form a new cluster, every master listed in --peers must start once. After that, a quorum
(a majority of the masters) is enough. Use --join to join a running cluster instead. A
master that already has data restarts with the same flags, and ignores --join. Use --rejoin to replace
a member whose disk was lost.`,
		Example: `  taskraft master --name n1 --data-dir data/n1 --peers n1=127.0.0.1:7401
  taskraft master --name n2 --data-dir data/n2 --join 127.0.0.1:7400 \
    --grpc-addr 127.0.0.1:7410 --raft-addr 127.0.0.1:7411`,
		Rows: rows,
		Init: tuning.RelaxTimers, StartsMasters: true,
		Check: func() []settings.Problem {
			m.masterRows = resolvedRows
			return append(checkNoToken(a), checkMaster(a, m, net.DefaultResolver)...)
		},
		Run: func(ctx context.Context, _ []string) error { return runMaster(ctx, a, m, rows) },
	})
}

// peerList parses --peers, which CheckPeer has validated.
func (m *masterConfig) peerList() []cluster.Peer {
	var peers []cluster.Peer
	for _, s := range m.peers {
		name, addr, _ := strings.Cut(s, "=")
		peers = append(peers, cluster.Peer{Name: name, Raft: addr})
	}
	return peers
}

// ownPeerAddr returns this master's Raft address in --peers, or "" if it is not listed.
func (m *masterConfig) ownPeerAddr() string {
	for _, p := range m.peerList() {
		if p.Name == m.name {
			return p.Raft
		}
	}
	return ""
}

func (m *masterConfig) clusterConfig(version string) cluster.Config {
	cfg := cluster.DefaultConfig()
	cfg.Name = m.name
	cfg.DataDir = m.dataDir
	cfg.Peers = m.peerList()
	cfg.Version = version
	cfg.Bind = m.raftAddr
	cfg.Advertise = m.advertiseRaft
	if cfg.Advertise == "" {
		cfg.Advertise = m.ownPeerAddr()
	}
	cfg.Heartbeat = raftTimings[m.raftTiming]
	cfg.LogStore = m.logStore
	cfg.ObservedDeath = m.fastFailover
	cfg.AllowTwo = m.allowTwoNodes
	cfg.Rejoin, cfg.AwaitRestore = m.rejoin, m.awaitRestore
	cfg.AutoJoin = m.autoJoin
	cfg.AutoRejoin = m.autoRejoin
	cfg.RemoveReplacedAfter = m.removeReplacedAfter
	cfg.ScrubRate, cfg.ScrubInterval = m.scrubRate, m.scrubInterval
	cfg.Backups, cfg.Shared = m.backups.Config, m.sharedSettings()
	cfg.SessionTTL = m.sessionTTL
	cfg.SnapshotBytes = m.snapshotBytes
	cfg.TailBytes = m.tailBytes
	cfg.EventBytes = m.eventBytes
	cfg.ArchiveBytes, cfg.OutputBytes = m.archiveBytes, m.outputBytes
	cfg.PayloadMemory = m.payloadMemory
	return cfg
}

// Settings returns the settings of a master.
func Settings() settings.Table { return new(masterConfig).rows() }
