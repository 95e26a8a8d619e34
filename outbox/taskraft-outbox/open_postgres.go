package main

import (
	"cmp"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
)

// libpqParameters are the connection parameters that the driver implements as libpq does, and the
// settings that decide what a session can see.
var libpqParameters = []string{
	"host", "port", "user", "password", "passfile", "dbname", "database", "service", "servicefile", "connect_timeout",
	"target_session_attrs", "application_name", "options", "role", "krbsrvname", "krbspn", "require_auth", "channel_binding",
	"sslpassword", "sslsni", "sslnegotiation", "sslcertmode", "min_protocol_version", "max_protocol_version",
}

func openPostgreSQL(rest string, p parameters) (db *sql.DB, searchPath string, err error) {
	cfg, searchPath, err := postgresConfig(rest, p)
	if err != nil {
		return nil, "", err
	}
	return stdlib.OpenDB(*cfg), searchPath, nil
}

func postgresConfig(rest string, p parameters) (cfg *pgx.ConnConfig, searchPath string, err error) {
	o, err := p.takeTLS()
	if err != nil {
		return nil, "", err
	}
	query := url.Values{}
	set := func(name, value string) {
		if value != "" {
			query.Set(name, value)
		}
	}
	if o.mode == tlsVerifyCA && os.Getenv("PGSSLMODE") == "verify-full" {
		o.mode = tlsVerifyFull // a CA in the URL must not weaken PGSSLMODE
	}
	set("sslmode", o.mode.String())
	set("sslrootcert", o.ca)
	set("sslcert", o.cert)
	set("sslkey", o.key)
	set("user", p.take("username"))
	for _, name := range libpqParameters {
		set(name, p.take(name))
	}
	searchPath = p.take("search_path", "schema_search_path", "currentSchema")
	if schema := p.take("schema"); schema != "" { // Prisma's schema is a single, case-sensitive name
		searchPath = cmp.Or(searchPath, pgx.Identifier{schema}.Sanitize())
	}
	if mode := p["gssencmode"].value; mode == "disable" || mode == "prefer" {
		p.take("gssencmode")
	}
	if p.take("hostaddr") != "" {
		return nil, "", errors.New("the parameter hostaddr is not supported: use host")
	}
	for _, name := range p.names() {
		// A name with a dot is a custom PostgreSQL setting. Pass it on, because row-level security
		// policies may depend on it.
		if strings.Contains(name, ".") && !securityParameter.MatchString(normalizeName(name)) {
			set(name, p.take(name))
		}
	}
	if err := p.checkRemaining(); err != nil {
		return nil, "", err
	}
	// Frameworks end a password at the last @. pgx would take the first, and show the rest as a host name.
	rest = strings.Replace(rest, "@", "%40", max(strings.Count(rest, "@")-1, 0))
	cfg, err = pgx.ParseConfig("postgres:" + rest + "?" + strings.ReplaceAll(query.Encode(), "+", "%20"))
	if file, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, "", fmt.Errorf("read a file that the URL names: %w", file)
	} else if err != nil {
		return nil, "", errors.New("want postgres://USER:PASSWORD@HOST:PORT/NAME, with valid parameters and a percent-encoded password")
	}
	// Behind PgBouncer, each transaction may get another server connection, which lacks the statements
	// that this one has prepared.
	cfg.DefaultQueryExecMode = pgx.QueryExecModeExec
	return cfg, searchPath, nil
}
