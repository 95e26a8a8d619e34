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

// forever is sent_until of a row with a submit that has no end.
const forever = math.MaxInt64

// mostIDs are freed in one call.
const mostIDs = 1000

// clockAge is how old an answer may be from which the masters' time is reckoned. It is also how often a
// relay asks older masters whether they know ends.
const clockAge = time.Minute

// clock is what a relay knows of the masters' time.
type clock struct {
	at   time.Time // by them; zero: they know no ends
	seen time.Time // when it was so; zero: not known
}

// end returns when the submits of a take end, in milliseconds since 1970 by the masters' clock, or
// forever.
func (r *relay) end(ctx context.Context) (int64, error) {
	if r.clock.seen.IsZero() || time.Since(r.clock.seen) > clockAge {
		if err := r.forget(ctx); err != nil {
			return 0, err
		}
	}
	if r.clock.at.IsZero() {
		return forever, nil
	}
	return r.clock.at.Add(time.Since(r.clock.seen) + hold).UnixMilli(), nil
}

// forget frees request ids, and notes the masters' time.
func (r *relay) forget(ctx context.Context, ids ...string) error {
	ctx, cancel := context.WithTimeout(ctx, sending)
	defer cancel()
	asked := time.Now() // before the answer's time, so that no end is reckoned too early
	at, err := r.Client.ForgetRequests(ctx, ids...)
	if answer, ok := errors.AsType[*client.Error](err); ok && (answer.Reason == reason.LevelRefused || answer.Code == codes.Unimplemented) {
		at, err = time.Time{}, nil
	}
	if err != nil {
		return err
	}
	r.clock = clock{at, asked}
	return nil
}

// keepIDs removes rows that are tasks now, and keeps their ids until they can be freed. If another
// relay holds some of them, it changes nothing: they are sent once more, and stay the same tasks.
func (c *claim) keepIDs(ctx context.Context, rows []row, rest time.Duration) error {
	var ended, endless []row
	var ids []string
	until := int64(0)
	for _, r := range rows {
		if r.until == forever {
			endless = append(endless, r)
			continue
		}
		ended, ids, until = append(ended, r), append(ids, r.id), max(until, r.until)
	}
	if err := c.remove(ctx, endless); err != nil || len(ended) == 0 {
		return err
	}
	if err := c.replace(ctx, ended, strings.Join(ids, ","), until, rest); err != nil {
		return fmt.Errorf("remove rows: %w", err)
	}
	return nil
}

// replace has the first of the rows stand for all of them, or changes nothing.
func (c *claim) replace(ctx context.Context, rows []row, ids string, until int64, rest time.Duration) error {
	err := c.write(ctx, func(tx *transaction) error {
		const keep = `UPDATE TABLE SET task = 'null', sent_ids = ?, sent_until = ?, held_until = NOW + ? WHERE holder = ? AND seq IN `
		n, err := tx.exec(keep+list(rows[:1]), ids, until, rest.Milliseconds(), c.holder)
		if err == nil && len(rows) > 1 {
			var others int64
			others, err = tx.exec(remove+list(rows[1:]), c.holder)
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

// free frees the ids of rows that were submitted, and removes what is left of them.
func (r *relay) free(ctx context.Context, c *claim, rows []row) {
	for some := range slices.Chunk(rows, mostIDs/most) {
		ids, until := []string{}, int64(0)
		for _, row := range some {
			for id := range strings.SplitSeq(row.ids, ",") {
				ids = append(ids, requestID(id))
			}
			until = max(until, row.until)
		}
		freed, err := r.freeAfter(ctx, until, ids)
		if err != nil && ctx.Err() == nil {
			r.Logger.Warn("request ids of the outbox not freed", "ids", len(ids), "err", err)
		}
		if freed {
			err = c.remove(ctx, some)
		} else {
			err = c.giveBack(ctx, some, pause, false)
		}
		if ctx.Err() == nil {
			r.written(err)
		}
	}
}

// freeAfter frees ids if the masters' time is past until, and reports whether nothing is left to do.
func (r *relay) freeAfter(ctx context.Context, until int64, ids []string) (bool, error) {
	if r.clock.at.UnixMilli() <= until {
		if err := r.forget(ctx); err != nil {
			return false, err
		}
	}
	if r.clock.at.IsZero() { // these masters keep ids for a day
		return true, nil
	}
	if r.clock.at.UnixMilli() <= until {
		return false, nil
	}
	err := r.forget(ctx, ids...)
	return err == nil, err
}
