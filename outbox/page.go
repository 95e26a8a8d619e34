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
	seq  int64
	size int // the size of the task's JSON
	// holder is the random key of the claim that has leased the row. If the row was set aside
	// because its queue is backing off, holder is that queue's queueTag instead.
	holder         string
	leaseRemaining time.Duration // the row is free if this is not positive
	sentIDs        string        // the comma-separated ids of submitted rows; empty if the row holds a task

	task       client.Task
	invalidErr error // why the row does not hold a valid task
	// tag is the queueTag of the task's queue. It is empty for a row without a valid task, which
	// need not be sent in order.
	tag string

	// The following fields are set only after claimRows has leased the row.
	id             string
	sinceFirstSend time.Duration
	isFirstSend    bool // no relay has sent the row before
	// sentUntil is the latest deadline of all submits of the row. The masters reject these submits
	// after that time. See request_ids.go.
	sentUntil int64
}

// readPage returns up to limit of the oldest rows. It omits the rows that were set aside for a
// queue that is backing off, if that queue's queueTag is in skipped. truncated reports that
// maxPageBytes cut the result short.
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

// loadTasks reads and decodes the task of each row in page. It drops the rows that another relay
// has sent since they were listed.
func (tx *transaction) loadTasks(page []row) ([]row, error) {
	wanted := slices.DeleteFunc(slices.Clone(page), func(r row) bool { return r.sentIDs != "" || r.invalidErr != nil })
	if len(wanted) == 0 {
		return page, nil
	}
	var seq int64
	var text []byte
	var needsConversion bool
	var toConvert []int64
	texts := make(map[int64][]byte, len(wanted))
	query := "SELECT seq, task, " + syntaxes[tx.dialect].needsConversionExpr + " FROM taskraft_outbox WHERE sent_ids IS NULL AND seq IN " + seqList(wanted)
	err := tx.query(query, []any{&seq, &text, &needsConversion}, func() {
		texts[seq] = text
		if needsConversion {
			toConvert = append(toConvert, seq)
		}
	})
	if err != nil {
		return nil, err
	}
	for _, seq := range toConvert {
		if texts[seq], err = tx.readAsUTF8(seq, texts[seq]); err != nil {
			return nil, err
		}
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

// chooseRows decides what to do with the rows that a poll has returned. next holds the rows to
// send, and never has a row while an earlier row of the same queue is leased. toPark holds the rows
// to set aside because their queue is backing off. foundBackoff reports that the rows show a
// backoff that another relay has started.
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
