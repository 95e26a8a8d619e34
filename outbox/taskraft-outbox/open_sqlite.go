package main

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"modernc.org/sqlite"
)

// errNoSQLiteFile means that the application has not created its SQLite database yet.
var errNoSQLiteFile = errors.New("the SQLite file does not exist")

func openSQLite(rest string) (*sql.DB, error) {
	if _, err := findSQLiteFile(rest); err != nil && !errors.Is(err, errNoSQLiteFile) {
		return nil, err
	}
	return sql.OpenDB(sqliteConnector(rest)), nil
}

// sqliteConnector looks for the file of a URL at each connection. It never creates one: an empty file in
// the wrong place would hide the one that the application creates later.
type sqliteConnector string

func (c sqliteConnector) Connect(context.Context) (driver.Conn, error) {
	file, err := findSQLiteFile(string(c))
	if err != nil {
		return nil, err
	}
	return c.Driver().Open("file:" + (&url.URL{Path: file}).EscapedPath() + "?mode=rw&_pragma=busy_timeout(10000)&_pragma=journal_mode(WAL)")
}

func (sqliteConnector) Driver() driver.Driver { return &sqlite.Driver{} }

// findSQLiteFile returns the file that the rest of a URL names. Frameworks disagree: sqlite:///app.db is
// absolute in Rails and relative in Django and Symfony, and Prisma's paths begin in its own
// directory. The first reading under which the file exists applies.
func findSQLiteFile(rest string) (string, error) {
	path, slashes := strings.CutPrefix(rest, "//")
	if name := strings.Trim(path, "/"); name == "" || name == ":memory:" {
		return "", errors.New("want sqlite:FILE: a relay cannot reach a database in another process's memory")
	}
	path = strings.NewReplacer( // Symfony's placeholders
		"/%kernel.project_dir%", ".", "%kernel.project_dir%", ".", "%kernel.environment%", cmp.Or(os.Getenv("APP_ENV"), "dev"),
	).Replace(path)
	candidates := []string{path}
	if relative, ok := strings.CutPrefix(path, "/"); ok && slashes {
		candidates = append(candidates, relative)
	} else if !ok {
		candidates = append(candidates, filepath.Join("prisma", path))
	}
	for _, file := range candidates {
		decoded, _ := url.PathUnescape(file) // empty if the file has a % of its own
		for _, file := range []string{file, decoded} {
			if _, err := os.Stat(file); err == nil {
				return filepath.Clean(file), nil
			}
		}
	}
	return "", fmt.Errorf("%w: looked for %s", errNoSQLiteFile, strings.Join(candidates, " and "))
}
