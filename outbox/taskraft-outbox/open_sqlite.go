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

	"github.com/taskraft/taskraft/internal/security/redact"
)

// errNoSQLiteFile means that the application has not created its SQLite database yet.
var errNoSQLiteFile = errors.New("the SQLite file does not exist")

func openSQLite(rest string) (*sql.DB, error) {
	if _, err := findSQLiteFile(rest); err != nil && !errors.Is(err, errNoSQLiteFile) {
		return nil, err
	}
	return sql.OpenDB(sqliteConnector(rest)), nil
}

// sqliteConnector resolves the file of a URL for each new connection. It never creates the file,
// because an empty file in the wrong place would hide the file that the application creates later.
type sqliteConnector string

func (c sqliteConnector) Connect(context.Context) (driver.Conn, error) {
	file, err := findSQLiteFile(string(c))
	if err != nil {
		return nil, err
	}
	return c.Driver().Open("file:" + (&url.URL{Path: file}).EscapedPath() + "?mode=rw&_pragma=busy_timeout(10000)&_pragma=journal_mode(WAL)")
}

func (sqliteConnector) Driver() driver.Driver { return &sqlite.Driver{} }

// findSQLiteFile returns the file that a URL names, given the URL without its scheme. Frameworks
// disagree: sqlite:///app.db is absolute in Rails but relative in Django and Symfony, and Prisma's
// paths are relative to its own directory. findSQLiteFile returns the first candidate that exists.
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
		decoded, _ := url.PathUnescape(file) // empty if the name contains a literal %
		for _, file := range []string{file, decoded} {
			if _, err := os.Stat(file); err == nil {
				return filepath.Clean(file), nil
			}
		}
	}
	for i, file := range candidates {
		candidates[i] = redact.URL(file) // the URL may be meant for a database server
	}
	return "", fmt.Errorf("%w: looked for %s", errNoSQLiteFile, strings.Join(candidates, " and "))
}
