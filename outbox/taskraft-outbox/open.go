package main

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/taskraft/taskraft/outbox"
)

// parseDialect parses the name of a database, in the spellings that users and frameworks use.
func parseDialect(name string) (outbox.Dialect, error) {
	base, _, _ := strings.Cut(normalizeName(name), "+") // SQLAlchemy appends the driver
	switch strings.TrimPrefix(base, "pdo") {
	case "postgres", "postgresql", "pgsql", "psql", "pg", "postgis", "timescale", "timescalegis":
		return outbox.PostgreSQL, nil
	case "mysql", "mysql2", "mysqli", "mysqlgis", "mysqlconnector", "mariadb", "trilogy":
		return outbox.MySQL, nil
	case "sqlite", "sqlite3", "spatialite", "file":
		return outbox.SQLite, nil
	}
	return "", fmt.Errorf("got database %q, want postgres, mysql or sqlite", redactArg(name))
}

// database is a connection pool, together with the settings from its URL.
type database struct {
	*sql.DB
	dialect    outbox.Dialect
	searchPath string
	ignored    []string // the names of the parameters that are meant for the application
}

// openDatabase opens the database at a URL, in the forms that frameworks use for DATABASE_URL.
// Errors never show the URL, which may contain a password.
func openDatabase(address string) (*database, error) {
	address = strings.TrimSpace(address)
	if n := len(address); n > 1 && address[0] == address[n-1] && strings.Contains(`"'`, address[:1]) {
		address = address[1 : n-1] // docker --env-file keeps the quotes of a .env file
	}
	if address == "" {
		return nil, errors.New("run: --database or DATABASE_URL is missing")
	}
	scheme, rest, ok := strings.Cut(address, ":")
	if !ok || strings.Contains(scheme, "=") { // a list of KEY=VALUE, which may have a password before its first colon
		return nil, errors.New("--database: want postgres://…, mysql://… or sqlite:FILE")
	}
	dialect, err := parseDialect(scheme)
	if err != nil {
		return nil, err
	}
	d := &database{dialect: dialect}
	rest, query, _ := strings.Cut(rest, "?")
	if dialect != outbox.SQLite && hasStrayAtSign(rest, query) {
		return nil, errors.New("--database: the URL has an @ after its host: percent-encode the password, as in %40 for @, %2F for /, %3F for ? and %23 for #")
	}
	p, err := parseParameters(query)
	if err == nil {
		switch dialect {
		case outbox.PostgreSQL:
			d.DB, d.searchPath, err = openPostgreSQL(rest, p)
		case outbox.MySQL:
			d.DB, err = openMySQL(rest, p)
		case outbox.SQLite:
			d.DB, err = openSQLite(rest)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("--database: %w", err)
	}
	d.ignored = p.names()
	return d, nil
}

// hasStrayAtSign reports whether an unescaped password seems to extend into the URL's path or
// query. The middle of that password would be looked up as a host name, and errors would show its
// end.
func hasStrayAtSign(rest, query string) bool {
	rest = strings.TrimPrefix(rest, "//")
	name, _, _ := strings.Cut(query, "=")
	end := strings.IndexAny(rest, "/#")
	return (end >= 0 && strings.Contains(rest[end:], "@")) || strings.Contains(name, "@")
}
