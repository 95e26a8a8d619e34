package mastercmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/bind"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/explain/healthcheck"
)

const (
	// recommendedOpenFiles is an open-file limit that suffices for tens of thousands of workers and
	// clients.
	recommendedOpenFiles = 65536
	// The heartbeat interval is divided by these numbers to get two limits for the median time of a
	// durable write. Above the first limit, spurious elections are likely. Above the second, a
	// master with --raft-timing lan refuses to start.
	slowWriteDivisor, tooSlowWriteDivisor = 5, 2.5
)

// DoctorCommand returns `taskraft doctor`.
func DoctorCommand(a *app.App) *cobra.Command {
	m := new(masterConfig)
	return a.Command(app.Spec{
		Use: "doctor [--data-dir DIR] [flags]", Short: "Check whether this machine can run a master",
		Long: `Check this machine against a master's configuration: the data directory, its file system and
fsync latency, free space, ports, the open-file limit, time synchronization, the backup
store, and whether the systemd service can write to these directories. It writes only test
files, which it removes. You can run it while a master is running and using its ports.

The exit code is 1 if there is a problem, and 0 if there are only notes.`,
		Example: "  taskraft doctor --data-dir /var/lib/taskraft\n  taskraft doctor --config /etc/taskraft.yaml",
		Rows:    slices.Concat(a.Config.OutputRows(), doctorRows(m)),
		Run:     func(ctx context.Context, _ []string) error { return a.PrintFindings(diagnose(ctx, a, m)) },
	})
}

// doctorRows returns the master's settings that `taskraft doctor` checks the machine against, with
// none of them required.
func doctorRows(m *masterConfig) settings.Table {
	var rows settings.Table
	for _, r := range m.rows() {
		if slices.Contains([]string{"data-dir", "grpc-addr", "raft-addr", "http-addr", "raft-timing"}, r.Flag) || strings.HasPrefix(r.Flag, "backup-") {
			r.Required = false
			rows = append(rows, r)
		}
	}
	return rows
}

// diagnose runs all checks of `taskraft doctor`.
func diagnose(ctx context.Context, a *app.App, m *masterConfig) *healthcheck.List {
	f := new(healthcheck.List)
	dir := "no --data-dir given"
	if m.dataDir != "" {
		dir = diagnoseDataDir(f, m.dataDir, raftTimings[m.raftTiming])
	}
	for _, x := range []struct{ flag, addr string }{{"grpc-addr", m.grpcAddr}, {"raft-addr", m.raftAddr}, {"http-addr", m.httpAddr}} {
		diagnosePort(f, ctx, x.flag, x.addr)
	}
	diagnoseService(ctx, f, m, a.Config.File)
	diagnoseOpenFiles(f)
	if m.backups.location != "" {
		diagnoseBackupStore(ctx, a, m, f, m.backups.location)
	}
	switch synchronized, known := clockSynchronized(); {
	case !known:
		f.Add(healthcheck.Note, "clock", "", "", "this system does not report whether its clock is synchronized")
	case !synchronized:
		f.Add(healthcheck.Note, "clock", "", "run chrony or systemd-timesyncd", "the kernel reports that its clock is not synchronized")
	}
	f.Summary = dir
	return f
}

// diagnoseDataDir checks the data directory, or its parent if it does not exist yet. It returns a
// description for the summary line.
func diagnoseDataDir(f *healthcheck.List, path string, heartbeat time.Duration) string {
	const check = "data_dir"
	probeDir := path
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		probeDir = filepath.Dir(filepath.Clean(path))
		f.Add(healthcheck.Note, check, path, "", "does not exist yet: the master creates it on first start")
	case err != nil:
		f.Add(healthcheck.Problem, check, path, "run this as the user that the master runs as", "cannot be inspected: %v", err)
		return path
	case !info.IsDir():
		f.Add(healthcheck.Problem, check, path, "specify a directory", "is not a directory")
		return path
	case info.Mode().Perm()&0o002 != 0:
		f.Add(healthcheck.Problem, check, path, "chmod 700 "+path, "is writable by other users (mode %04o)", info.Mode().Perm())
	}
	if reason := datadir.CondemnedReason(path); reason != "" {
		f.Add(healthcheck.Problem, check, path, "", "must not be used: %s", reason)
	}
	fs, p50, err := datadir.Probe(probeDir)
	if err != nil {
		f.Add(healthcheck.Problem, check, probeDir, "create it, or make the master's user its owner", "is not writable: %v", err)
		return path
	}
	switch {
	case datadir.IsVolatileFS(fs):
		f.Add(healthcheck.Note, "file_system", probeDir, "use a real disk, except in tests", "is on %s, which loses all data at power-off", fs)
	case datadir.IsNetworkFS(fs):
		f.Add(healthcheck.Problem, "file_system", probeDir, "use a local disk", "is on %s, where locks and fsync are unreliable", fs)
	}
	took := show.Duration(p50)
	switch {
	case float64(p50) > float64(heartbeat)/tooSlowWriteDivisor:
		f.Add(healthcheck.Problem, "disk_speed", probeDir, "use a faster disk, or a slower --raft-timing on every master", "takes %s for a durable write (median), and the heartbeat interval is %s", took, heartbeat)
	case p50 > heartbeat/slowWriteDivisor:
		f.Add(healthcheck.Note, "disk_speed", probeDir, "use a faster disk, or a slower --raft-timing on every master", "takes %s for a durable write (median), and the heartbeat interval is %s", took, heartbeat)
	}
	diagnoseDiskSpace(f, probeDir)
	return fmt.Sprintf("%s on %s, durable write %s (median)", path, fs, took)
}

func diagnoseDiskSpace(f *healthcheck.List, dir string) {
	switch s, err := datadir.Measure(dir); {
	case err != nil:
		f.Add(healthcheck.Problem, "disk_space", dir, "use a local disk", "does not report its free space: %v", err)
	case s.Free < datadir.StartMinimum:
		f.Add(healthcheck.Problem, "disk_space", dir, "free some disk space", "has %d MiB free: a master needs at least %d to start", s.Free>>20, datadir.StartMinimum>>20)
	case s.IsLow():
		f.Add(healthcheck.Problem, "disk_space", dir, "free some disk space", "has %d MiB of %d free: submits would be rejected", s.Free>>20, s.Total>>20)
	}
}

// diagnosePort checks that a master could listen on addr.
func diagnosePort(f *healthcheck.List, ctx context.Context, flag, addr string) {
	if addr == "" {
		return
	}
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
	if err == nil {
		_ = l.Close()
		return
	}
	failure, _ := errors.AsType[*exit.Failure](bind.ListenFailure(flag, addr, err))
	text := strings.TrimPrefix(failure.Error(), "--"+flag+": ")
	if _, holder := bind.PortOwner(portOf(addr)); holder == "taskraft" && errors.Is(err, syscall.EADDRINUSE) {
		f.Add(healthcheck.Note, "port", "--"+flag, "", "%s: a master is running here", text)
		return
	}
	f.Add(healthcheck.Problem, "port", "--"+flag, failure.Try, "%s", text)
}

func portOf(addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return port
}

func diagnoseOpenFiles(f *healthcheck.List) {
	const advice = "raise it with ulimit -n 65536, or LimitNOFILE=65536 in the systemd unit"
	switch files, err := openFileLimit(); {
	case err != nil:
		f.Add(healthcheck.Problem, "open_files", "", advice, "the limit cannot be read: %v", err)
	case files < minOpenFiles:
		f.Add(healthcheck.Problem, "open_files", "", advice, "the limit is %d, a master needs %d", files, minOpenFiles)
	case files < recommendedOpenFiles:
		f.Add(healthcheck.Note, "open_files", "", advice, "the limit is %d: enough for about %d workers and clients", files, files/2)
	}
}
