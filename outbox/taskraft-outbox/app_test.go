package main

import (
	"bufio"
	"context"
	"database/sql"
	"fmt"
	"io"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/calls/leaderconn/leaderconntest"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/faultproxy"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/outbox"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// testApp represents an application with a database. The names of its queues start with its name.
type testApp struct {
	db            *sql.DB
	dialect       outbox.Dialect
	api           *client.Client
	name, address string
}

// insert adds n rows for a queue, whose kinds count up from first.
func (s *testApp) insert(t *testing.T, tx outbox.Execer, queue string, first, n int) {
	t.Helper()
	values := make([]string, n)
	for i := range values {
		values[i] = fmt.Sprintf(`('{"queue": "%s-%s", "kind": "%d"}')`, s.name, queue, first+i)
	}
	_, err := tx.ExecContext(t.Context(), "INSERT INTO taskraft_outbox (task) VALUES "+strings.Join(values, ","))
	must(t, err)
}

// awaitKinds waits until a queue has n tasks, and returns their kinds in the order of their
// submits.
func (s *testApp) awaitKinds(t *testing.T, queue string, n int) (kinds []string) {
	t.Helper()
	var found []*taskraftv1.Task
	must(t, localcluster.Poll(timeoutContext(t, 2*time.Minute), 100*time.Millisecond, fmt.Sprintf("%s has %d tasks", queue, n), func() bool {
		found = nil
		for task, err := range s.api.List(t.Context(), "queue="+s.name+"-"+queue, client.WithLinearizable()) {
			must(t, err)
			found = append(found, task)
		}
		return len(found) >= n
	}))
	slices.SortFunc(found, func(a, b *taskraftv1.Task) int { return int(a.GetId()) - int(b.GetId()) })
	for _, task := range found {
		kinds = append(kinds, task.GetSpec().GetKind())
	}
	return kinds
}

func (s *testApp) expectInOrder(t *testing.T, queue string, n int) {
	t.Helper()
	want := make([]string, n)
	for i := range want {
		want[i] = strconv.Itoa(i)
	}
	if diff := cmp.Diff(want, s.awaitKinds(t, queue, n)); diff != "" {
		t.Error(invariant.Violation("S1, S3", "tasks of %s, -want +got:\n%s", queue, diff))
	}
}

func (s *testApp) awaitRowCount(t *testing.T, condition string, n int) {
	t.Helper()
	must(t, localcluster.Poll(timeoutContext(t, time.Minute), 50*time.Millisecond, fmt.Sprintf("%d rows have %s", n, condition), func() bool {
		return countRows(t, s.db, condition) == n
	}))
}

// testOrder checks that a full queue and a rejected row neither block nor reorder other rows, with
// three relays. The full queue must keep its order too.
func (s *testApp) testOrder(t *testing.T) {
	limit := func(n uint64) {
		_, err := s.api.UpdateQueue(t.Context(), s.name+"-full", client.QueueSettings{MaxTasks: &n})
		must(t, err)
	}
	limit(3)
	inTransaction(t, s.db, true, func(tx *sql.Tx) {
		s.insert(t, tx, "full", 0, 900)
		for i := range 5 {
			s.insert(t, tx, "account", 100*i, 100)
			s.insert(t, tx, "full", 900+i, 1)
			must(t, s.dialect.Submit(t.Context(), tx, client.Task{Queue: s.name + "-account", Kind: "orphan", After: []uint64{1 << 40}}))
		}
	})
	for i := range 50 {
		s.insert(t, s.db, "account", 500+i, 1)
	}
	s.expectInOrder(t, "account", 550)
	s.expectInOrder(t, "full", 3)
	limit(1000)
	s.expectInOrder(t, "full", 905)
	s.awaitRowCount(t, "refused IS NOT NULL", 5)
	_, err := s.db.ExecContext(t.Context(), "DELETE FROM taskraft_outbox WHERE refused IS NOT NULL")
	must(t, err)
}

// testUnstorableRows checks that a row is rejected like any other if it is too large to read or to
// send, or if the database cannot store its error unchanged. Large rows are read a few at a time.
func (s *testApp) testUnstorableRows(t *testing.T) {
	query, _, err := s.dialect.Insert(client.Task{Kind: "k"})
	must(t, err)
	unreadable, payload := 33<<20, 16<<20
	if s.dialect == outbox.MySQL { // within the default of max_allowed_packet
		unreadable, payload = 9<<20, 5<<20
	}
	rows := []string{`{"kind": "` + strings.Repeat("x", unreadable) + `"}`, `{"😀\u0000": 1}`, `{"kind": "k", "after_items": [0]}`}
	rows = append(rows, fmt.Sprintf(`{"queue": "%s-large", "kind": "%s"}`, s.name, strings.Repeat("x", 5<<20)))
	for i := range 4 {
		rows = append(rows, fmt.Sprintf(`{"queue": "%s-large", "kind": "%d"%s}`, s.name, i, strings.Repeat(" ", 3<<20)))
	}
	rows = append(rows, fmt.Sprintf(`{"queue": "%s-large", "kind": "4", "payload": "%s"}`, s.name, strings.Repeat("xxxx", payload/3)))
	inTransaction(t, s.db, true, func(tx *sql.Tx) {
		for _, row := range rows {
			_, err := tx.ExecContext(t.Context(), query, row)
			must(t, err)
		}
	})
	s.expectInOrder(t, "large", 5)
	s.awaitRowCount(t, "refused IS NOT NULL", 4)
	_, err = s.db.ExecContext(t.Context(), "DELETE FROM taskraft_outbox WHERE refused IS NOT NULL")
	must(t, err)
}

// testOpenTransactions checks that rows become tasks and are deleted while transactions with rows
// before, between and after them stay open. MySQL chooses its query plan by the table's size, so
// the test tries several sizes.
func (s *testApp) testOpenTransactions(t *testing.T) {
	if s.dialect == outbox.SQLite {
		return // SQLite allows only one writer at a time
	}
	for _, n := range []int{1, 4, 75} {
		t.Run(strconv.Itoa(n), func(t *testing.T) {
			queue := "beside-" + strconv.Itoa(n)
			for i := range 3 {
				tx, err := s.db.BeginTx(t.Context(), nil)
				must(t, err)
				defer tx.Rollback()
				s.insert(t, tx, "uncommitted", 0, 1)
				if i < 2 {
					s.insert(t, s.db, queue, i*n, n)
				}
			}
			startRelay(t, s.db, s.dialect, s.api)
			s.expectInOrder(t, queue, 2*n)
			s.awaitRowCount(t, unsentRows, 0)
		})
	}
}

// testSilentConnections imitates a failover, after which the old connections stay open but never
// respond. It happens just before a commit, for which database/sql has no deadline.
func (s *testApp) testSilentConnections(t *testing.T) {
	if s.dialect == outbox.SQLite || s.name == "pgbouncer" {
		return
	}
	u, err := url.Parse(s.address)
	must(t, err)
	var silenced atomic.Bool
	silenceFirstCommit := func(*bufio.Reader) (faultproxy.Filters, error) {
		silent := false
		return faultproxy.Filters{
			Requests: func(data []byte) bool {
				commits := strings.Contains(string(data), "COMMIT") && !strings.Contains(string(data), "COMMITTED")
				if commits && !silent {
					silent = silenced.CompareAndSwap(false, true)
				}
				return !silent || len(data) == 0
			},
			Replies: func(data []byte) bool { return len(data) > 0 }, // the relay never sees the server close
		}, nil
	}
	proxy, err := faultproxy.Listen("127.0.0.1:0", faultproxy.Config{To: u.Host, Connect: silenceFirstCommit})
	must(t, err)
	t.Cleanup(proxy.Close)
	u.Host, u.RawQuery = proxy.Addr(), "sslmode=disable"
	db, err := openDatabase(u.String())
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	s.insert(t, s.db, "failover", 0, 2)
	startRelay(t, db.DB, s.dialect, s.api)
	s.expectInOrder(t, "failover", 2)
	s.awaitRowCount(t, unsentRows, 0)
	if !silenced.Load() {
		t.Error("no connection went silent")
	}
}

// testTimeZone checks that the times in MySQL do not depend on the session's time zone.
func (s *testApp) testTimeZone(t *testing.T) {
	if s.dialect != outbox.MySQL {
		return
	}
	db, _ := connect(t, s.address)
	db.SetMaxOpenConns(1)
	// The second 02:30 of a night in which summer time ends. A conversion from local time picks the first.
	const instant = 1761442200
	for _, statement := range []string{
		"INSERT INTO mysql.time_zone VALUES (9999, 'N')",
		"INSERT INTO mysql.time_zone_name VALUES ('Test/Summer', 9999)",
		"INSERT INTO mysql.time_zone_transition_type VALUES (9999, 0, 3600, 0, 'W'), (9999, 1, 7200, 1, 'S')",
		"INSERT INTO mysql.time_zone_transition VALUES (9999, 1743296400, 1), (9999, 1761440400, 0)",
		"SET time_zone = 'Test/Summer'", "SET timestamp = " + strconv.Itoa(instant),
	} {
		_, err := db.ExecContext(t.Context(), statement)
		must(t, err)
	}
	s.insert(t, db, "summer", 0, 1)
	s.awaitRowCount(t, "created_at = '2025-10-26 01:30:00'", 1)
	startRelay(t, db, s.dialect, s.api)
	s.awaitRowCount(t, fmt.Sprintf("sent_ids IS NOT NULL AND sent_at = %d000", instant), 1)
}

// testSchema checks that the program finds the table in the schema that Prisma's URL names, even
// behind PgBouncer.
func (s *testApp) testSchema(t *testing.T, c *localcluster.Cluster) {
	if s.dialect != outbox.PostgreSQL {
		return
	}
	inTransaction(t, s.db, true, func(tx *sql.Tx) {
		_, err := tx.ExecContext(t.Context(), `CREATE SCHEMA "Shop"; SET LOCAL search_path = "Shop"; `+s.dialect.Schema())
		must(t, err)
		s.insert(t, tx, "schema", 0, 2)
	})
	address, _, _ := strings.Cut(s.address, "?")
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() {
		ended <- run(ctx, []string{
			"run", "--database", address + "?schema=Shop&connection_limit=5&pgbouncer=true&serverVersion=16&charset=utf8&pool=5",
			"--masters", strings.Join(c.Addrs(), ","), "--keep-ids", "10s",
		}, io.Discard)
	}()
	defer func() { stop(); must(t, <-ended) }()
	s.expectInOrder(t, "schema", 2)
	must(t, localcluster.Poll(timeoutContext(t, time.Minute), 100*time.Millisecond, "the ids are freed", func() bool {
		var n int
		must(t, s.db.QueryRowContext(t.Context(), `SELECT count(*) FROM "Shop".taskraft_outbox`).Scan(&n))
		return n == 0
	}))
}

// testNoPlaintext checks that a URL that requires TLS does not connect to a server without TLS.
func (s *testApp) testNoPlaintext(t *testing.T) {
	if s.dialect == outbox.SQLite || (s.dialect == outbox.MySQL && os.Getenv("MYSQLD") != "") {
		return // MySQL generates a certificate
	}
	address, _, _ := strings.Cut(s.address, "?")
	queries := []string{"ssl-mode=VERIFY_IDENTITY", "ssl_mode=required", "sslaccept=strict", "ssl=true", "tls=skip-verify"}
	if s.dialect == outbox.MySQL {
		queries = append(queries, "sslaccept=accept_invalid_certs")
	}
	for _, query := range queries {
		if got := probeTransport(t, address+"?"+query, "SELECT 1"); !strings.Contains(got, "TLS") {
			t.Errorf("%s: got %q, want an error about TLS", query, got)
		}
	}
}

// probeTransport connects and runs a query. It returns "encrypted" if the query finds a row,
// "plaintext" if it finds none, and otherwise the text of the error.
func probeTransport(t *testing.T, address, query string) string {
	db, err := openDatabase(address)
	must(t, err)
	defer db.Close()
	rows, err := db.QueryContext(t.Context(), query)
	if err != nil {
		return err.Error()
	}
	defer rows.Close()
	if rows.Next() {
		return "encrypted"
	}
	return "plaintext"
}

// TestForbiddenQueuesDoNotBlockOthers checks that the queues that the relay's token may not use
// back off, even if there are more of them than fit into a page. The rows behind them must become
// tasks, and so must their own rows once they are allowed.
func TestForbiddenQueuesDoNotBlockOthers(t *testing.T) {
	t.Parallel()
	c, api := startCluster(t)
	db, d := connect(t, databases["sqlite"](t))
	s := &testApp{db: db, dialect: d, api: api, name: "shop"}
	inTransaction(t, db, true, func(tx *sql.Tx) {
		for i := range 250 {
			s.insert(t, tx, "forbidden-"+strconv.Itoa(i), 0, 2)
		}
		s.insert(t, tx, "Invalid", 0, 1)
		s.insert(t, tx, "mail", 0, 3)
	})
	var allowed atomic.Bool
	startRelay(t, db, d, newInterceptedClient(t, c, func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		m, _ := req.(*taskraftv1.SubmitTasksRequest)
		if !allowed.Load() && slices.ContainsFunc(m.GetTasks(), func(s *taskraftv1.TaskSpec) bool { return s.GetQueue() != "shop-mail" }) {
			return leaderconntest.Status(codes.PermissionDenied, reason.NoRight, nil)
		}
		return next(ctx, method, req, reply, conn, opts...)
	}))
	s.expectInOrder(t, "mail", 3)
	s.awaitRowCount(t, "refused LIKE 'queue: %'", 1) // no permission would help this row
	_, err := db.ExecContext(t.Context(), "DELETE FROM taskraft_outbox WHERE refused IS NOT NULL")
	must(t, err)
	allowed.Store(true)
	s.awaitRowCount(t, unsentRows, 0)
	s.expectInOrder(t, "forbidden-249", 2)
}
