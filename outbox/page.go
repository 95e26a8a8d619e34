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
	// maxPageRows is the maximum number of rows in a page.
	maxPageRows = 200
	// maxPageBytes limits the total size of the tasks in a page, unless the first task alone is
	// larger.
	maxPageBytes = 8 << 20
	// maxRowBytes is twice the largest payload, which allows for base64.
	maxRowBytes = 32 << 20
)

// row is a row of the outbox. It holds either a task, or the request ids of tasks that were already
// submitted.
type row struct {
	seq            int64
	size           int           // the size of the task's JSON
	holder         string        // a claim's key, or the tag of the queue for which the row is parked
	leaseRemaining time.Duration // the row is free if this is not positive
	sentIDs        string        // the comma-separated ids of submitted rows; empty if the row holds a task

	task       client.Task
	invalidErr error  // why the row does not hold a valid task
	tag        string // the tag of the task's queue; empty for a row without a task, which is not ordered

	// The following fields are set once the row is claimed.
	id             string
	sinceFirstSend time.Duration
	isFirstSend    bool  // no relay has sent the row before
	sentUntil      int64 // no submit of the row takes effect after this time; see request_ids.go
}

// readPage returns up to limit of the oldest rows, except for the rows that are parked with one of
// the skipped tags. truncated reports that maxPageBytes cut the page short.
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
			r.leaseRemaining = time.Duration(held) * time.Millisecond
			r.invalidErr = nil
			if r.size > maxRowBytes {
				r.invalidErr = fmt.Errorf("task: got %d bytes of JSON, want at most %d", r.size, maxRowBytes)
			} else {
				size += r.size
				if size > maxPageBytes && len(page) > 0 {
					truncated = true
				}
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
		return nil, false, fmt.Errorf("find rows: %w", t.explainMissingTable(err))
	}
	return page, truncated, nil
}

// loadTasks reads and decodes the tasks of a page. It drops the rows that another relay has sent in
// the meantime.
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
			r.task, _, r.invalidErr = taskjson.Decode(text, client.Task{})
			if r.invalidErr == nil {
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

// chooseRows returns the rows of a page to send next, and the rows to park because their queue is
// backing off. It does not choose a row while an earlier row of the same queue is leased.
// foundBackoff reports that the page shows a backoff that another relay has started.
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

// seqList formats the rows' sequence numbers as the list of an SQL IN clause.
func seqList(rows []row) string {
	texts := make([]string, len(rows))
	for i, r := range rows {
		texts[i] = strconv.FormatInt(r.seq, 10)
	}
	return "(" + strings.Join(texts, ",") + ")"
}
