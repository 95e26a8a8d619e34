package outbox

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/reason"
)

// The masters remember the request id of a submit with an end for at least a day, whatever its queue's window.
// That takes memory, and below feature level 6 their number is limited. So relays free the ids of rows
// that are gone. A submit that counted after that would make a second task. It could come from a relay that
// hangs, from one that was killed while its call was under way, or from a master that hangs. Therefore:
//
//  1. Each submit has an end by the masters' clock, later than which it does nothing.
//  2. Before a relay sends a row, sent_until has the latest end of all its submits. A take changes
//     the holder and sent_until in one statement.
//  3. Once the masters have taken a row, one transaction removes it and keeps its id in sent_ids,
//     with that end. It does so only while the relay is the holder: otherwise another one has taken
//     the row since, and may send it later than that end.
//  4. The id is freed when an answer of the masters has a later time, which never goes back.
//
// What fails between these steps leaves a row, with which the next relay goes on. To free an id twice
// does no harm, since a row's id is never used for another one.
//
// A row that went to masters that know no ends is just deleted, and its id kept for a day.

// noDeadline is sent_until of a row with a submit that has no end.
const noDeadline = math.MaxInt64

// maxIDsPerCall are freed in one call.
const maxIDsPerCall = 1000

// maxClockAge is how old an answer may be from which the masters' time is reckoned. It is also how often a
// relay asks older masters whether they know ends.
const maxClockAge = time.Minute

// masterClock is what a relay knows of the masters' time.
type masterClock struct {
	masterTime time.Time // by them; zero: they know no ends
	observedAt time.Time // when it was so; zero: not known
}

// submitDeadline returns when the submits of a take end, in milliseconds since 1970 by the masters' clock, or
// forever.
func (r *relay) submitDeadline(ctx context.Context) (int64, error) {
	if r.clock.observedAt.IsZero() || time.Since(r.clock.observedAt) > maxClockAge {
		if err := r.forgetRequests(ctx); err != nil {
			return 0, err
		}
	}
	if r.clock.masterTime.IsZero() {
		return noDeadline, nil
	}
	return r.clock.masterTime.Add(time.Since(r.clock.observedAt) + leaseDuration).UnixMilli(), nil
}

// forgetRequests frees request ids, and notes the masters' time.
func (r *relay) forgetRequests(ctx context.Context, ids ...string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	requestedAt := time.Now() // before the answer's time, so that no end is reckoned too early
	at, err := r.Client.ForgetRequests(ctx, ids...)
	if clientErr, ok := errors.AsType[*client.Error](err); ok && (clientErr.Reason == reason.LevelRefused || clientErr.Code == codes.Unimplemented) {
		at, err = time.Time{}, nil
	}
	if err != nil {
		return err
	}
	r.clock = masterClock{at, requestedAt}
	return nil
}

// retainIDs removes rows that are tasks now, and keeps their ids until they can be freed. If another
// relay holds some of them, it changes nothing: they are sent once more, and stay the same tasks.
func (c *claim) retainIDs(ctx context.Context, rows []row, retention time.Duration) error {
	var withDeadline, withoutDeadline []row
	var ids []string
	until := int64(0)
	for _, r := range rows {
		if r.sentUntil == noDeadline {
			withoutDeadline = append(withoutDeadline, r)
			continue
		}
		withDeadline, ids, until = append(withDeadline, r), append(ids, r.id), max(until, r.sentUntil)
	}
	if err := c.remove(ctx, withoutDeadline); err != nil || len(withDeadline) == 0 {
		return err
	}
	if err := c.replaceWithIDRow(ctx, withDeadline, strings.Join(ids, ","), until, retention); err != nil {
		return fmt.Errorf("remove rows: %w", err)
	}
	return nil
}

// replaceWithIDRow has the first of the rows stand for all of them, or changes nothing.
func (c *claim) replaceWithIDRow(ctx context.Context, rows []row, ids string, until int64, retention time.Duration) error {
	err := c.write(ctx, func(tx *transaction) error {
		const keep = `UPDATE TABLE SET task = 'null', sent_ids = ?, sent_until = ?, held_until = NOW + ? WHERE holder = ? AND seq IN `
		n, err := tx.exec(keep+seqList(rows[:1]), ids, until, retention.Milliseconds(), c.holder)
		if err == nil && len(rows) > 1 {
			var others int64
			others, err = tx.exec(removeStatement+seqList(rows[1:]), c.holder)
			n += others
		}
		if err == nil && n != int64(len(rows)) {
			return errRollback
		}
		return err
	})
	if errors.Is(err, errRollback) {
		return nil
	}
	return err
}

// freeIDs frees the ids of rows that were submitted, and removes what is left of them.
func (r *relay) freeIDs(ctx context.Context, c *claim, rows []row) {
	for chunk := range slices.Chunk(rows, maxIDsPerCall/maxPageRows) {
		ids, until := []string{}, int64(0)
		for _, row := range chunk {
			for id := range strings.SplitSeq(row.sentIDs, ",") {
				ids = append(ids, requestID(id))
			}
			until = max(until, row.sentUntil)
		}
		freed, err := r.freeIDsAfter(ctx, until, ids)
		if err != nil && ctx.Err() == nil {
			r.Logger.Warn("request ids of the outbox not freed", "ids", len(ids), "err", err)
		}
		if freed {
			err = c.remove(ctx, chunk)
		} else {
			err = c.release(ctx, chunk, retryDelay, false)
		}
		if ctx.Err() == nil {
			r.logWriteError(err)
		}
	}
}

// freeIDsAfter frees ids if the masters' time is past until, and reports whether nothing is left to do.
func (r *relay) freeIDsAfter(ctx context.Context, until int64, ids []string) (bool, error) {
	if r.clock.masterTime.UnixMilli() <= until {
		if err := r.forgetRequests(ctx); err != nil {
			return false, err
		}
	}
	if r.clock.masterTime.IsZero() { // these masters keep ids for a day
		return true, nil
	}
	if r.clock.masterTime.UnixMilli() <= until {
		return false, nil
	}
	err := r.forgetRequests(ctx, ids...)
	return err == nil, err
}
