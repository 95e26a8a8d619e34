package outbox

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// A PostgreSQL connection that names no client encoding uses the database's, such as LATIN1. The
// package cannot change that setting, because the connection may belong to the application.

// escapeNonASCII returns JSON with the same meaning that is valid in any encoding.
func escapeNonASCII(json []byte) string {
	var b strings.Builder
	b.Grow(len(json))
	for _, r := range string(json) {
		if r < utf8.RuneSelf {
			b.WriteByte(byte(r))
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&b, `\u%04x`, unit)
		}
	}
	return b.String()
}

// readAsUTF8 has PostgreSQL convert the task of a row to UTF-8. If the task has a byte that is no
// character in the database's encoding, it returns unconverted, so that the row cannot block others.
func (tx *transaction) readAsUTF8(seq int64, unconverted []byte) ([]byte, error) {
	if _, err := tx.exec("SAVEPOINT convert_task"); err != nil {
		return nil, err
	}
	text := unconverted
	var converted []byte
	err := tx.query("SELECT convert_to(task::text, 'UTF8') FROM taskraft_outbox WHERE sent_ids IS NULL AND seq = "+strconv.FormatInt(seq, 10),
		[]any{&converted}, func() { text = converted })
	if err != nil {
		_, err = tx.exec("ROLLBACK TO SAVEPOINT convert_task")
	}
	return text, err
}
