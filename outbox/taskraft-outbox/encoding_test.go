package main

import (
	"database/sql"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/client"
)

// TestPostgreSQLEncodings relays tasks with accents from databases that do not use UTF-8.
func TestPostgreSQLEncodings(t *testing.T) {
	s := &testApp{name: "postgres", address: startPostgres(t)}
	_, s.api = startCluster(t)
	s.db, _ = connect(t, s.address)
	for _, encoding := range []string{"latin1", "win1252"} {
		_, err := s.db.ExecContext(t.Context(), "CREATE DATABASE "+encoding+" TEMPLATE template0 ENCODING '"+encoding+"'")
		must(t, err)
		db, d := connect(t, strings.Replace(s.address, "/postgres?", "/"+encoding+"?", 1))
		queue := s.name + "-" + encoding
		inTransaction(t, db, true, func(tx *sql.Tx) {
			// In the first row, the byte 0x81 is no character of WIN1252. The others have ë and ü.
			if encoding == "win1252" {
				_, err := tx.ExecContext(t.Context(), `INSERT INTO taskraft_outbox (task) VALUES (E'{"kind": "\x81"}')`)
				must(t, err)
			}
			_, err := tx.ExecContext(t.Context(), `INSERT INTO taskraft_outbox (task) VALUES (E'{"queue": "`+queue+`", "kind": "Zo\xeb M\xfcller"}')`)
			must(t, err)
			must(t, d.Submit(t.Context(), tx, client.Task{Queue: queue, Kind: "Zoë Müller 😀"}))
		})
		startRelay(t, db, d, s.api)
		if diff := cmp.Diff([]string{"Zoë Müller", "Zoë Müller 😀"}, s.awaitKinds(t, encoding, 2)); diff != "" {
			t.Errorf("%s, -want +got:\n%s", encoding, diff)
		}
	}
}
