package outbox

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// leaseDuration is how long claimed rows belong to their relay. It is longer than the relay
// normally tries to send them. It is also how long the rows wait if the relay is killed.
const leaseDuration = 10 * time.Second

// claim is a set of rows that one relay has leased. Another relay may claim the rows once the lease
// has expired, so a claim's statements change only the rows whose holder is still this claim.
type claim struct {
	outboxTable
	holder         string
	submitDeadline int64 // the deadline of the claim's submits, in Unix milliseconds on the masters' clock
	claimedAt      time.Time
	rows           []row
}

// lockFreeRows locks the rows that are still free, and returns them. It skips locked rows instead
// of waiting for them.
func (tx *transaction) lockFreeRows(rows []row) ([]row, error) {
	var seq int64
	var ids string
	free := make(map[int64]string, len(rows))
	err := tx.query("SELECT seq, COALESCE(sent_ids, '') FROM TABLE WHERE refused IS NULL AND held_until <= NOW AND seq IN "+
		seqList(rows)+syntaxes[tx.dialect].lockClause, []any{&seq, &ids}, func() { free[seq] = ids })
	return slices.DeleteFunc(slices.Clone(rows), func(r row) bool {
		ids, ok := free[r.seq]
		return !ok || ids != r.sentIDs
	}), err
}

// rowsInOrder returns the locked rows that can be sent without reordering their queues. wanted
// holds the rows that this relay tried to lock, and locked holds those that it got. A row that it
// did not get belongs to another relay, so the later rows of the same queue are omitted.
func rowsInOrder(wanted, locked []row) (rows []row) {
	blocked := map[string]bool{}
	for _, r := range wanted {
		if len(locked) == 0 || locked[0].seq != r.seq {
			blocked[r.tag] = r.tag != ""
			continue
		}
		locked = locked[1:]
		if !blocked[r.tag] {
			rows = append(rows, r)
		}
	}
	return rows
}

// claimRows tries to lease the rows in wanted, so that this relay can submit them. deadline is the
// time after which those submits must have no effect. The claim can lack some of the rows, because
// other relays may have claimed them first.
func (t *outboxTable) claimRows(ctx context.Context, wanted []row, deadline int64) (*claim, error) {
	var key [16]byte
	_, _ = rand.Read(key[:]) // never fails
	c := &claim{outboxTable: *t, holder: hex.EncodeToString(key[:]), submitDeadline: deadline, claimedAt: time.Now()}
	err := t.write(ctx, func(tx *transaction) error {
		locked, err := tx.lockFreeRows(wanted)
		c.rows = rowsInOrder(wanted, locked)
		if err != nil || len(c.rows) == 0 {
			return err
		}
		var got row
		var sent int64
		i := 0
		err = tx.query("SELECT id, CASE WHEN sent_at IS NULL THEN 1 ELSE 0 END, COALESCE(NOW - sent_at, 0), sent_until FROM taskraft_outbox WHERE seq IN "+
			seqList(c.rows)+" ORDER BY seq", []any{&got.id, &got.isFirstSend, &sent, &got.sentUntil}, func() {
			r := &c.rows[i]
			r.id = got.id
			r.isFirstSend = got.isFirstSend
			r.sinceFirstSend = time.Duration(sent) * time.Millisecond
			r.sentUntil = got.sentUntil
			i++
			if r.sentIDs == "" {
				r.sentUntil = max(r.sentUntil, deadline)
			}
		})
		if err != nil {
			return err
		}
		_, err = tx.exec(`UPDATE TABLE SET holder = ?, held_until = NOW + ?, sent_at = COALESCE(sent_at, NOW),
			sent_until = CASE WHEN sent_ids IS NULL AND sent_until < ? THEN ? ELSE sent_until END
			WHERE seq IN `+seqList(c.rows), c.holder, leaseDuration.Milliseconds(), deadline, deadline)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("claim rows: %w", err)
	}
	return c, nil
}

// park marks rows whose queues are backing off, so that later polls can skip them. It sets each
// row's holder column to its queueTag, unless the row is leased or locked. It reports whether it
// has marked any row.
func (t *outboxTable) park(ctx context.Context, rows []row) (parked bool, err error) {
	if len(rows) == 0 {
		return false, nil
	}
	err = t.write(ctx, func(tx *transaction) error {
		locked, err := tx.lockFreeRows(rows)
		parked = len(locked) > 0
		if err != nil || !parked {
			return err
		}
		var tags strings.Builder
		for _, r := range locked {
			fmt.Fprintf(&tags, " WHEN %d THEN '%s'", r.seq, r.tag)
		}
		_, err = tx.exec("UPDATE TABLE SET holder = CASE seq" + tags.String() + " END WHERE seq IN " + seqList(locked))
		return err
	})
	if err != nil {
		return false, fmt.Errorf("park rows: %w", err)
	}
	return parked, nil
}

const removeStatement = "REMOVE WHERE holder = ? AND seq IN "

// remove deletes rows that need no further work.
func (c *claim) remove(ctx context.Context, rows []row) error {
	return c.execOnRows(ctx, "remove rows", removeStatement, rows)
}

// reject marks a row that can never become a task, and stores the cause in its refused column.
func (c *claim) reject(ctx context.Context, r row, cause string) error {
	const statement = "UPDATE TABLE SET refused = ?, sent_at = NULL, held_until = 0 WHERE holder = ? AND seq IN "
	return c.execOnRows(ctx, "reject row", statement, []row{r}, sanitizeText(cause))
}

// sanitizeText escapes and truncates a text, so that it fits a column in any character set. A cause
// that could not be stored would leave its row at the head of the outbox forever.
func sanitizeText(text string) string {
	const maxBytes = 4 << 10
	var b strings.Builder
	for _, r := range text {
		switch {
		case b.Len() > maxBytes:
			return b.String() + "..."
		case ' ' <= r && r <= '~':
			b.WriteRune(r)
		default:
			b.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		}
	}
	return b.String()
}

// backOff makes a rejected row unavailable to all relays for a delay, and marks it with its
// queueTag. During that time, the row blocks the later rows of its queue.
func (c *claim) backOff(ctx context.Context, r row, delay time.Duration) error {
	set := "holder = ?, held_until = NOW + ?"
	if r.isFirstSend {
		set += ", sent_at = NULL"
	}
	return c.execOnRows(ctx, "park row", "UPDATE TABLE SET "+set+" WHERE holder = ? AND seq IN ", []row{r}, r.tag, delay.Milliseconds())
}

// release gives up the lease on rows, so that any relay may claim them after a delay.
//
// Set unsent only if it is certain that the masters have not accepted these rows. If this claim was
// the first to send a row, release then also clears the row's sent_at column, so that it counts as
// never sent.
func (c *claim) release(ctx context.Context, rows []row, delay time.Duration, unsent bool) error {
	var neverSent, maybeSent []row
	for _, r := range rows {
		if unsent && r.isFirstSend {
			neverSent = append(neverSent, r)
		} else {
			maybeSent = append(maybeSent, r)
		}
	}
	const op = "release rows"
	err := c.execOnRows(ctx, op, "UPDATE TABLE SET held_until = NOW + ?, sent_at = NULL WHERE holder = ? AND seq IN ", neverSent, delay.Milliseconds())
	if err != nil {
		return err
	}
	return c.execOnRows(ctx, op, "UPDATE TABLE SET held_until = NOW + ? WHERE holder = ? AND seq IN ", maybeSent, delay.Milliseconds())
}

// execOnRows runs a statement on those of the rows that the claim still holds. The statement must
// end with "holder = ? AND seq IN ". op names the operation in the error.
func (c *claim) execOnRows(ctx context.Context, op, statement string, rows []row, args ...any) error {
	if len(rows) == 0 {
		return nil
	}
	err := c.write(ctx, func(tx *transaction) error {
		_, err := tx.exec(statement+seqList(rows), append(args, c.holder)...)
		return err
	})
	if err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	return nil
}
