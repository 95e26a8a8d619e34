// Taskraft-outbox prints the schema of the outbox table and relays the table's tasks to the
// masters, for applications in any language. It is a separate module, so that masters and SDKs link
// no database driver.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/calls/connenv"
	"github.com/taskraft/taskraft/internal/logqueue"
	"github.com/taskraft/taskraft/internal/security/redact"
	"github.com/taskraft/taskraft/outbox"
)

const usage = `taskraft-outbox relays tasks from a transactional outbox table to the masters.

  taskraft-outbox schema postgres|mysql|sqlite   print the SQL that creates the table
  taskraft-outbox run --database URL [flags]     relay tasks until Ctrl-C or SIGTERM

You can run several relays concurrently. Flags of run, with their environment variables:

`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	stderr := logqueue.New(os.Stderr) // a blocked stderr must not stop the relay
	log.SetOutput(stderr)
	stderr.ReportTo(slog.Default())
	err := run(ctx, os.Args[1:], os.Stdout)
	if err != nil && !errors.Is(err, errUsage) {
		fmt.Fprintln(stderr, "taskraft-outbox:", err)
	}
	stop()
	stderr.Flush()
	if err != nil {
		os.Exit(2)
	}
}

// errUsage means that the arguments were invalid, and that the help has already been printed.
var errUsage = errors.New("usage")

func run(ctx context.Context, args []string, out io.Writer) error {
	cfg, flags := relayFlags()
	if len(args) == 0 || args[0] == "help" || strings.TrimLeft(args[0], "-") == "help" {
		flags.SetOutput(out)
		flags.Usage()
		if len(args) == 0 {
			return errUsage
		}
		return nil
	}
	switch args[0] {
	case "schema":
		if len(args) != 2 {
			return errors.New("schema: want one of postgres, mysql, sqlite")
		}
		dialect, err := parseDialect(args[1])
		if err != nil {
			return err
		}
		_, err = fmt.Fprintln(out, dialect.Schema()+";")
		return err
	case "run":
		flags.SetOutput(redactingWriter{flags.Output()}) // the parser quotes an invalid argument
		if err := flags.Parse(args[1:]); errors.Is(err, flag.ErrHelp) {
			return nil
		} else if err != nil {
			return errUsage
		}
		if flags.NArg() > 0 {
			return fmt.Errorf("run: got %q, want only flags, such as --database URL", redactArg(flags.Arg(0)))
		}
		return runRelay(ctx, cfg)
	}
	return fmt.Errorf("got %q, want schema or run: see taskraft-outbox help", redactArg(args[0]))
}

// redactArg truncates a misplaced argument, so that an error cannot show a database password.
func redactArg(arg string) string {
	if i := strings.IndexAny(arg, ":="); i >= 0 {
		return arg[:i+1] + "…"
	}
	return arg
}

// redactingWriter hides the secrets of the URLs in each message that is written to it.
type redactingWriter struct{ to io.Writer }

func (w redactingWriter) Write(message []byte) (int, error) {
	_, err := io.WriteString(w.to, redact.Text(string(message)))
	return len(message), err
}

// relaySettings holds the flags of the run command.
type relaySettings struct {
	database, masters, tokenFile, keyFile, caFile string
	pollInterval, dedupWindow                     time.Duration
}

func relayFlags() (*relaySettings, *flag.FlagSet) {
	s := new(relaySettings)
	f := flag.NewFlagSet("run", flag.ContinueOnError)
	f.StringVar(&s.database, "database", "", "postgres://…, mysql://… or sqlite:FILE [DATABASE_URL]")
	s.database = os.Getenv("DATABASE_URL") // not the flag's default, because the help would print it with its password
	f.StringVar(&s.masters, "masters", "", "comma-separated gRPC addresses of the masters, or the URL of an ingress [TASKRAFT_MASTERS]")
	f.StringVar(&s.tokenFile, "token-file", "", "file with a token that has the submit role [TASKRAFT_TOKEN_FILE], or put the token itself in TASKRAFT_TOKEN")
	f.StringVar(&s.caFile, "ca-file", "", "file with the output of taskraft key ca, if the token is a JWT [TASKRAFT_CA_FILE]")
	f.StringVar(&s.keyFile, "cluster-key-file", "", "file with the cluster key [TASKRAFT_CLUSTER_KEY_FILE]")
	f.DurationVar(&s.pollInterval, "every", 200*time.Millisecond, "polling interval when the table is empty")
	f.DurationVar(&s.dedupWindow, "keep-ids", time.Minute, "deduplication window: how long a row that reappears still maps to the same task, 10s to 1h")
	f.Usage = func() {
		fmt.Fprint(f.Output(), usage)
		f.PrintDefaults()
	}
	return s, f
}

func runRelay(ctx context.Context, s *relaySettings) error {
	db, err := openDatabase(s.database)
	if err != nil {
		return err
	}
	defer db.Close()
	// A relay runs one statement at a time. It reconnects regularly, because after a failover a
	// former primary may keep responding without having the new rows.
	db.SetMaxOpenConns(1)
	db.SetConnMaxLifetime(time.Minute)
	connectCtx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if err := db.PingContext(connectCtx); err != nil && !errors.Is(err, errNoSQLiteFile) { // the relay logs a missing SQLite file, and waits for it
		return fmt.Errorf("connect to the database: %w", withTLSAdvice(err))
	}
	if len(db.ignored) > 0 {
		slog.Info("parameters of the database URL do not apply to a relay", "names", strings.Join(db.ignored, ","))
	}
	cfg, err := s.clientConfig(connenv.Environment())
	if err != nil {
		return err
	}
	c, err := client.New(cfg)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, stop := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	var rejection error
	watcher.Go(func() {
		rejection = watchCredentials(ctx, c)
		stop()
	})
	err = outbox.Relay(ctx, outbox.Config{DB: db.DB, Dialect: db.dialect, SearchPath: db.searchPath, Client: c, Every: s.pollInterval, KeepIDs: s.dedupWindow})
	stop()
	watcher.Wait()
	return errors.Join(err, rejection)
}
