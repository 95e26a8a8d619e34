package outbox

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/client/taskjson"
)

const (
	// most is the number of rows in a page.
	most = 200
	// pageBytes limits the tasks that are read at once, unless the first alone is larger.
	pageBytes = 8 << 20
	// rowBytes is twice the largest payload, which leaves room for base64.
	rowBytes = 32 << 20
)

// row is one task of the outbox, or what is left of submitted ones.
type row struct {
	seq    int64
	size   int           // of the task's JSON
	holder string        // a claim's key, or the tag of the queue for which the row is parked
	held   time.Duration // how much longer; not positive if the row is free
	ids    string        // of submitted tasks, with commas; empty: the row is a task

	task    client.Task
	invalid error  // why there is no task
	tag     string // of the task's queue; empty without a task, so that the row has no order

	// These are known once the row is claimed.
	id    string
	sent  time.Duration // how long ago it was first sent
	first bool          // nobody has sent it before
	until int64         // no submit of it counts later; see freeing.go
}

// page returns the oldest rows, at most limit of them, without the rows that are parked with one of
// the skipped tags. cut reports that their size allowed no more.
func (t *table) page(ctx context.Context, limit int, skipped []string) (page []row, cut bool, err error) {
	find := `SELECT seq, SIZE, COALESCE(holder, ''), held_until - NOW, COALESCE(sent_ids, '') FROM taskraft_outbox
		WHERE refused IS NULL AND (sent_ids IS NULL OR held_until <= NOW)`
	if len(skipped) > 0 { // tags are hexadecimal, so they need no escaping
		find += " AND (holder IS NULL OR holder NOT IN ('" + strings.Join(skipped, "','") + "'))"
	}
	err = t.read(ctx, func(tx *transaction) error {
		var r row
		var held int64
		size := 0
		err := tx.query(find+" ORDER BY seq LIMIT "+strconv.Itoa(limit), []any{&r.seq, &r.size, &r.holder, &held, &r.ids}, func() {
			r.held, r.invalid = time.Duration(held)*time.Millisecond, nil
			if r.size > rowBytes {
				r.invalid = fmt.Errorf("task: got %d bytes of JSON, want at most %d", r.size, rowBytes)
			} else if size += r.size; size > pageBytes && len(page) > 0 {
				cut = true
			}
			if !cut {
				page = append(page, r)
			}
		})
		if err == nil {
			page, err = tx.decode(page)
		}
		return err
	})
	if err != nil {
		return nil, false, fmt.Errorf("find rows: %w", t.withAdvice(err))
	}
	return page, cut, nil
}

// decode reads the tasks of a page. It drops the rows that another relay has sent in the meantime.
func (tx *transaction) decode(page []row) ([]row, error) {
	wanted := slices.DeleteFunc(slices.Clone(page), func(r row) bool { return r.ids != "" || r.invalid != nil })
	if len(wanted) == 0 {
		return page, nil
	}
	var seq int64
	var text []byte
	texts := make(map[int64][]byte, len(wanted))
	err := tx.query("SELECT seq, task FROM taskraft_outbox WHERE sent_ids IS NULL AND seq IN "+list(wanted),
		[]any{&seq, &text}, func() { texts[seq] = text })
	if err != nil {
		return nil, err
	}
	kept := page[:0]
	for _, r := range page {
		if r.ids == "" && r.invalid == nil {
			text, ok := texts[r.seq]
			if !ok {
				continue
			}
			if r.task, _, r.invalid = taskjson.Decode(text, client.Task{}); r.invalid == nil {
				r.invalid = cmp.Or(checkAlone(r.task), checkQueue(r.task.Queue))
			}
			if r.invalid == nil {
				r.task.Queue = cmp.Or(r.task.Queue, "default")
				r.tag = tagOf(r.task.Queue)
			}
		}
		kept = append(kept, r)
	}
	return kept, nil
}

const queueForm = `[a-z0-9][a-z0-9_.-]{0,63}`

var validQueue = regexp.MustCompile("^" + queueForm + "$")

// checkQueue rejects a name that no queue can have. The masters check a token's permissions first, so
// the row would otherwise wait for a permission that cannot be granted.
func checkQueue(name string) error {
	if name != "" && !validQueue.MatchString(name) {
		return fmt.Errorf("queue: got %.80q, want %s", name, queueForm)
	}
	return nil
}

// choose returns the rows of a page that are next, and the rows to park because their queue backs
// off. No row is next that has a held row of its queue before it. learned reports a backoff that
// another relay has begun.
func (r *relay) choose(page []row) (next, parking []row, learned bool) {
	behind := map[string]bool{}
	for _, row := range page {
		switch {
		case row.held > 0:
			behind[row.tag] = row.tag != ""
			if row.tag != "" && row.holder == row.tag {
				r.backoffs.learn(row.tag, time.Now().Add(row.held))
				learned = true
			}
		case r.backoffs.waits(row.tag):
			parking = append(parking, row)
		case !behind[row.tag]:
			next = append(next, row)
		}
	}
	return next, parking, learned
}

// list writes the rows' numbers for IN.
func list(rows []row) string {
	texts := make([]string, len(rows))
	for i, r := range rows {
		texts[i] = strconv.FormatInt(r.seq, 10)
	}
	return "(" + strings.Join(texts, ",") + ")"
}
