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
	// maxPageRows is the number of rows in a page.
	maxPageRows = 200
	// maxPageBytes limits the tasks that are read at once, unless the first alone is larger.
	maxPageBytes = 8 << 20
	// maxRowBytes is twice the largest payload, which leaves room for base64.
	maxRowBytes = 32 << 20
)

// row is one task of the outbox, or what is left of submitted ones.
type row struct {
	seq            int64
	size           int           // of the task's JSON
	holder         string        // a claim's key, or the tag of the queue for which the row is parked
	leaseRemaining time.Duration // how much longer; not positive if the row is free
	sentIDs        string        // of submitted tasks, with commas; empty: the row is a task

	task       client.Task
	invalidErr error  // why there is no task
	tag        string // of the task's queue; empty without a task, so that the row has no order

	// These are known once the row is claimed.
	id             string
	sinceFirstSend time.Duration // how long ago it was first sent
	isFirstSend    bool          // nobody has sent it before
	sentUntil      int64         // no submit of it counts later; see freeing.go
}

// readPage returns the oldest rows, at most limit of them, without the rows that are parked with one of
// the skipped tags. cut reports that their size allowed no more.
func (t *outboxTable) readPage(ctx context.Context, limit int, skipped []string) (page []row, truncated bool, err error) {
	find := `SELECT seq, SIZE, COALESCE(holder, ''), held_until - NOW, COALESCE(sent_ids, '') FROM taskraft_outbox
		WHERE refused IS NULL AND (sent_ids IS NULL OR held_until <= NOW)`
	if len(skipped) > 0 { // tags are hexadecimal, so they need no escaping
		find += " AND (holder IS NULL OR holder NOT IN ('" + strings.Join(skipped, "','") + "'))"
	}
	err = t.read(ctx, func(tx *transaction) error {
		var r row
		var held int64
		size := 0
		err := tx.query(find+" ORDER BY seq LIMIT "+strconv.Itoa(limit), []any{&r.seq, &r.size, &r.holder, &held, &r.sentIDs}, func() {
			r.leaseRemaining, r.invalidErr = time.Duration(held)*time.Millisecond, nil
			if r.size > maxRowBytes {
				r.invalidErr = fmt.Errorf("task: got %d bytes of JSON, want at most %d", r.size, maxRowBytes)
			} else if size += r.size; size > maxPageBytes && len(page) > 0 {
				truncated = true
			}
			if !truncated {
				page = append(page, r)
			}
		})
		if err == nil {
			page, err = tx.loadTasks(page)
		}
		return err
	})
	if err != nil {
		return nil, false, fmt.Errorf("find rows: %w", t.withAdvice(err))
	}
	return page, truncated, nil
}

// loadTasks reads the tasks of a page. It drops the rows that another relay has sent in the meantime.
func (tx *transaction) loadTasks(page []row) ([]row, error) {
	wanted := slices.DeleteFunc(slices.Clone(page), func(r row) bool { return r.sentIDs != "" || r.invalidErr != nil })
	if len(wanted) == 0 {
		return page, nil
	}
	var seq int64
	var text []byte
	texts := make(map[int64][]byte, len(wanted))
	err := tx.query("SELECT seq, task FROM taskraft_outbox WHERE sent_ids IS NULL AND seq IN "+seqList(wanted),
		[]any{&seq, &text}, func() { texts[seq] = text })
	if err != nil {
		return nil, err
	}
	kept := page[:0]
	for _, r := range page {
		if r.sentIDs == "" && r.invalidErr == nil {
			text, ok := texts[r.seq]
			if !ok {
				continue
			}
			if r.task, _, r.invalidErr = taskjson.Decode(text, client.Task{}); r.invalidErr == nil {
				r.invalidErr = cmp.Or(checkSelfContained(r.task), checkQueue(r.task.Queue))
			}
			if r.invalidErr == nil {
				r.task.Queue = cmp.Or(r.task.Queue, "default")
				r.tag = queueTag(r.task.Queue)
			}
		}
		kept = append(kept, r)
	}
	return kept, nil
}

const queueNamePattern = `[a-z0-9][a-z0-9_.-]{0,63}`

var validQueue = regexp.MustCompile("^" + queueNamePattern + "$")

// checkQueue rejects a name that no queue can have. The masters check a token's permissions first, so
// the row would otherwise wait for a permission that cannot be granted.
func checkQueue(name string) error {
	if name != "" && !validQueue.MatchString(name) {
		return fmt.Errorf("queue: got %.80q, want %s", name, queueNamePattern)
	}
	return nil
}

// chooseRows returns the rows of a page that are next, and the rows to park because their queue backs
// off. No row is next that has a held row of its queue before it. learned reports a backoff that
// another relay has begun.
func (r *relay) chooseRows(page []row) (next, toPark []row, foundBackoff bool) {
	blocked := map[string]bool{}
	for _, row := range page {
		switch {
		case row.leaseRemaining > 0:
			blocked[row.tag] = row.tag != ""
			if row.tag != "" && row.holder == row.tag {
				r.backoffs.waitUntil(row.tag, time.Now().Add(row.leaseRemaining))
				foundBackoff = true
			}
		case r.backoffs.isWaiting(row.tag):
			toPark = append(toPark, row)
		case !blocked[row.tag]:
			next = append(next, row)
		}
	}
	return next, toPark, foundBackoff
}

// seqList writes the rows' numbers for IN.
func seqList(rows []row) string {
	texts := make([]string, len(rows))
	for i, r := range rows {
		texts[i] = strconv.FormatInt(r.seq, 10)
	}
	return "(" + strings.Join(texts, ",") + ")"
}
