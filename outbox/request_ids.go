package outbox

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// The masters remember the request id of a submit that has a deadline for at least a day, whatever
// the window of its queue. That takes memory, so relays free the ids of deleted rows.
//
// A submit that took effect after its id was freed would create a second task. Such a submit could
// come from a relay that hangs, from a relay that was killed during its call, or from a master that
// hangs. These rules prevent that:
//
// 1. Each submit has a deadline on the masters' clock, after which it has no effect.
// 2. Before a relay sends a row, sent_until holds the latest deadline of all of the row's
//    submits. Claiming a row changes holder and sent_until in one statement.
// 3. Once the masters have accepted a row, one transaction removes the row and stores its id in
//    sent_ids, with that deadline. It does so only while the relay is still the holder.
//    Otherwise another relay has claimed the row since, and may send it after that deadline.
// 4. The id is freed once a response from the masters shows a time after the deadline. Their
//    clock never goes backwards.
//
// A failure between these steps leaves a row, from which the next relay continues. Freeing an id
// twice is harmless, because a row's id is never used for another row.
//
// If the masters are too old to support deadlines, a submitted row is simply deleted, and the
// masters keep its id for a day.

// noDeadline is the value of the column sent_until if an earlier release has submitted a row without a
// deadline.
const noDeadline = math.MaxInt64

// maxIDsPerCall is the maximum number of request ids that one call frees.
const maxIDsPerCall = 1000

// maxClockAge is the maximum age of the response from which a relay estimates the masters' time.
const maxClockAge = time.Minute

// masterClock is a relay's latest reading of the masters' clock.
type masterClock struct {
	masterTime time.Time
	observedAt time.Time // the local time of the reading, or zero if there is none
}

// submitDeadline returns the deadline for the submits of a new claim, in Unix milliseconds on the
// masters' clock.
func (r *relay) submitDeadline(ctx context.Context) (int64, error) {
	if r.clock.observedAt.IsZero() || time.Since(r.clock.observedAt) > maxClockAge {
		if err := r.forgetRequests(ctx); err != nil {
			return 0, err
		}
	}
	return r.clock.masterTime.Add(time.Since(r.clock.observedAt) + leaseDuration).UnixMilli(), nil
}

// forgetRequests tells the masters to forget request ids (idempotency keys). The response has the
// masters' current time, which it stores in r.clock. Without ids, it only updates r.clock.
func (r *relay) forgetRequests(ctx context.Context, ids ...string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	// Take the local time before the call. The estimate of the masters' clock can then only be
	// ahead, so no deadline is too early.
	requestedAt := time.Now()
	at, err := r.Client.ForgetRequests(ctx, ids...)
	if err != nil {
		return err
	}
	r.clock = masterClock{at, requestedAt}
	return nil
}

// retainIDs deletes the outbox rows that have become tasks, but keeps their request ids in the
// table, so that the masters can later be told to forget those ids. If any submit of a row had no
// deadline, the row is deleted and its id is not kept.
//
// The rows with a deadline are removed together or not at all. If another relay has claimed one of
// them, they all stay and are sent again, which creates no new tasks.
func (c *claim) retainIDs(ctx context.Context, rows []row, retention time.Duration) error {
	var withDeadline, withoutDeadline []row
	var ids []string
	until := int64(0)
	for _, r := range rows {
		if r.sentUntil == noDeadline {
			withoutDeadline = append(withoutDeadline, r)
			continue
		}
		withDeadline = append(withDeadline, r)
		ids = append(ids, r.id)
		until = max(until, r.sentUntil)
	}
	if err := c.remove(ctx, withoutDeadline); err != nil || len(withDeadline) == 0 {
		return err
	}
	if err := c.replaceWithIDRow(ctx, withDeadline, strings.Join(ids, ","), until, retention); err != nil {
		return fmt.Errorf("remove rows: %w", err)
	}
	return nil
}

// replaceWithIDRow turns the first of the rows into a row that lists the ids of all of them, and
// deletes the others. It changes nothing unless the claim still holds every row.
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

// freeIDs tells the masters to forget the request ids that the rows list, and then deletes those
// rows. If it is too early for some ids or the call fails, it releases their rows for a later try.
func (r *relay) freeIDs(ctx context.Context, c *claim, rows []row) {
	for chunk := range slices.Chunk(rows, maxIDsPerCall/maxPageRows) {
		ids, until := []string{}, int64(0)
		for _, row := range chunk {
			for id := range strings.SplitSeq(row.sentIDs, ",") {
				ids = append(ids, requestID(id))
			}
			until = max(until, row.sentUntil)
		}
		freed, err := r.freeIDsIfDeadlinePassed(ctx, until, ids)
		if err != nil && ctx.Err() == nil {
			r.Logger.Warn("failed to free request ids of the outbox", "ids", len(ids), "err", err)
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

// freeIDsIfDeadlinePassed tells the masters to forget request ids, if the masters' clock is past
// until. It reports whether the ids need no further work.
func (r *relay) freeIDsIfDeadlinePassed(ctx context.Context, until int64, ids []string) (bool, error) {
	if r.clock.masterTime.UnixMilli() <= until {
		if err := r.forgetRequests(ctx); err != nil {
			return false, err
		}
	}
	// The masters are too old to support deadlines. They forget request ids themselves after a day.
	if r.clock.masterTime.UnixMilli() <= until {
		return false, nil
	}
	err := r.forgetRequests(ctx, ids...)
	return err == nil, err
}
