package main

import (
	"context"
	"database/sql"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/outbox"
)

// databases has a function for each kind of database, which starts an empty database and returns
// its address.
var databases = map[string]func(*testing.T) string{
	"postgres":  startPostgres,
	"pgbouncer": startPgBouncer,
	"mysql":     startMariaDB,
	"sqlite": func(t *testing.T) string {
		file := filepath.Join(t.TempDir(), "app data.db")
		must(t, os.WriteFile(file, nil, 0o600))
		return "sqlite:" + file
	},
}

func startPostgres(t *testing.T) string { return startPostgresWith(t) }

func startPostgresWith(t *testing.T, options ...string) string {
	bin := filepath.Dir(findProgram(t, "initdb", "/usr/lib/postgresql/*/bin"))
	dir, runAs := newServerDir(t)
	mustRun(t, dir, append(runAs, filepath.Join(bin, "initdb"), "--no-sync", "-D", dir+"/data", "-U", "app", "--auth=trust", "--encoding=UTF8", "--locale=C"))
	port := startServer(t, dir, runAs, func(port string) []string {
		return append([]string{filepath.Join(bin, "postgres"), "-D", dir + "/data", "-h", "127.0.0.1", "-p", port, "-k", dir, "-c", "max_connections=100"}, options...)
	})
	return "postgres://app@127.0.0.1:" + port + "/postgres?sslmode=disable"
}

// startPgBouncer starts PostgreSQL behind PgBouncer in transaction mode, without prepared statements.
func startPgBouncer(t *testing.T) string {
	server := findProgram(t, "pgbouncer", "/usr/sbin")
	direct, err := url.Parse(startPostgres(t))
	must(t, err)
	connect(t, direct.String()) // PgBouncer waits for 15 s after a failed connection
	version, err := exec.CommandContext(t.Context(), server, "--version").Output()
	must(t, err)
	dir, runAs := newServerDir(t)
	port := startServer(t, dir, runAs, func(port string) []string {
		ini := "[databases]\npostgres = host=127.0.0.1 user=app port=" + direct.Port() + "\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = " + port +
			"\nunix_socket_dir =\nauth_type = any\npool_mode = transaction\nserver_round_robin = 1\n"
		if !regexp.MustCompile(`PgBouncer 1\.(1|20)`).Match(version) {
			ini += "max_prepared_statements = 0\n"
		}
		must(t, os.WriteFile(dir+"/ini", []byte(ini), 0o644))
		return []string{server, dir + "/ini"}
	})
	return "postgres://app@127.0.0.1:" + port + "/postgres"
}

func startMariaDB(t *testing.T) string { return startMariaDBWith(t) }

// startMariaDBWith starts MariaDB with extra options. If the environment variable MYSQLD names a
// MySQL server binary, it starts that server instead.
func startMariaDBWith(t *testing.T, options ...string) string {
	dir, runAs := newServerDir(t)
	server := os.Getenv("MYSQLD")
	if server != "" {
		mustRun(t, dir, append(runAs, server, "--no-defaults", "--initialize-insecure", "--datadir="+dir+"/data"))
		must(t, os.WriteFile(dir+"/init.sql", []byte("CREATE DATABASE test;\n"), 0o644))
		options = append(options, "--mysqlx=OFF", "--init-file="+dir+"/init.sql")
	} else {
		server = findProgram(t, "mariadbd", "/usr/sbin")
		mustRun(t, dir, append(runAs, findProgram(t, "mariadb-install-db", "/usr/bin"), "--no-defaults", "--auth-root-authentication-method=normal", "--datadir="+dir+"/data"))
	}
	port := startServer(t, dir, runAs, func(port string) []string {
		return append([]string{server, "--no-defaults", "--datadir=" + dir + "/data", "--bind-address=127.0.0.1", "--port=" + port, "--socket=" + dir + "/s"}, options...)
	})
	return "mysql://root@127.0.0.1:" + port + "/test"
}

// findProgram returns the path of a server's program, or skips the test if the program is not
// installed.
func findProgram(t *testing.T, name, dir string) string {
	t.Helper()
	if path, err := exec.LookPath(name); err == nil {
		return path
	}
	found, _ := filepath.Glob(filepath.Join(dir, name))
	if len(found) == 0 {
		t.Skipf("%s is not installed: make outbox installs it", name)
	}
	return slices.Max(found)
}

// newServerDir returns a directory for a server, and the command prefix that runs the server as the
// directory's owner. Database servers refuse to run as root, so root runs them as the user nobody.
// They keep the capability to read any file, because their programs may be in a clone that only
// root can enter.
func newServerDir(t *testing.T) (dir string, runAs []string) {
	t.Helper()
	dir, err := os.MkdirTemp("", "outbox-")
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(dir)) })
	if os.Getuid() != 0 {
		return dir, []string{"env"}
	}
	u, err := user.Lookup("nobody")
	must(t, err)
	uid, err := strconv.Atoi(u.Uid)
	must(t, err)
	gid, err := strconv.Atoi(u.Gid)
	must(t, err)
	must(t, os.Chown(dir, uid, gid))
	return dir, []string{
		"setpriv", "--reuid", u.Uid, "--regid", u.Gid, "--init-groups", "--pdeathsig", "KILL",
		"--securebits", "+no_setuid_fixup", "--inh-caps", "+dac_read_search", "--ambient-caps", "+dac_read_search",
	}
}

// startServer runs a server until the test ends, and returns its port. It does not wait until the
// server responds.
func startServer(t *testing.T, dir string, runAs []string, args func(port string) []string) string {
	t.Helper()
	ports, err := localcluster.FreePorts(1)
	must(t, err)
	port := strconv.Itoa(ports[0])
	all := append(slices.Clone(runAs), args(port)...)
	path, err := exec.LookPath(all[0])
	must(t, err)
	p, err := localcluster.Start(localcluster.Spec{Name: "database", Path: path, Args: all[1:], Dir: dir, Log: filepath.Join(dir, "log")})
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(string(p.LogTail(4 << 10)))
		}
		must(t, p.Kill())
	})
	return port
}

func mustRun(t *testing.T, dir string, args []string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", args, err, out)
	}
}

// connect waits until a database responds, and creates the outbox table.
func connect(t *testing.T, address string) (*sql.DB, outbox.Dialect) {
	t.Helper()
	opened, err := openDatabase(address)
	must(t, err)
	db, d := opened.DB, opened.dialect
	t.Cleanup(func() { must(t, db.Close()) })
	must(t, localcluster.Poll(timeoutContext(t, time.Minute), 50*time.Millisecond, "the database answers", func() bool {
		return db.PingContext(t.Context()) == nil
	}))
	for range 2 { // the second run checks that an existing table is no error
		_, err = db.ExecContext(t.Context(), d.Schema())
		must(t, err)
	}
	return db, d
}

func timeoutContext(t *testing.T, limit time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeoutCause(t.Context(), limit, fmt.Errorf("not within %v", limit))
	t.Cleanup(cancel)
	return ctx
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
