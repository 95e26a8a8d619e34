package history_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/events"
	"github.com/taskraft/taskraft/cluster/upkeep/history"
	"github.com/taskraft/taskraft/cluster/upkeep/upkeeptest"
)

func startMaster(t *testing.T) *upkeeptest.Master {
	m := upkeeptest.NewMasters(t, 1)[0]
	m.Start()
	return m
}

// openFeed returns a feed of Created events.
func openFeed(t *testing.T, m *upkeeptest.Master, from history.EventsStart) *history.Feed {
	t.Helper()
	feed, err := m.History.Feed(t.Context(), from, events.Filter{Types: 1 << events.Created})
	must(t, err)
	t.Cleanup(feed.Close)
	return feed
}

func nextCreated(t *testing.T, feed *history.Feed) (task uint64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), settleTime)
	defer cancel()
	for {
		event, err := feed.Event()
		must(t, err)
		if event != nil {
			return event.Task
		}
		must(t, feed.More(ctx))
	}
}

func isOtherLogError(err error) bool {
	compacted, ok := errors.AsType[*events.CompactedError](err)
	return ok && compacted.Restored
}

func TestFeedStartsAtRequestedPosition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startMaster(t)
		first := m.Submit("first")
		oldest := openFeed(t, m, history.EventsStart{Oldest: true})
		now := openFeed(t, m, history.EventsStart{Now: true})
		second := m.Submit("second")
		for feed, want := range map[*history.Feed]uint64{oldest: first, now: second} {
			if got := nextCreated(t, feed); got != want {
				t.Errorf("got task %d, want %d", got, want)
			}
		}
		if _, err := m.History.Feed(t.Context(), history.EventsStart{Inherited: true}, events.Filter{}); !errors.Is(err, fault.ErrNotRestored) {
			t.Errorf("got %v, want %v", err, fault.ErrNotRestored)
		}
	})
}

func TestFeedFailsAfterRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startMaster(t)
		feed := openFeed(t, m, history.EventsStart{Now: true})
		m.Restore(m.Backup())
		if err := feed.More(t.Context()); !isOtherLogError(err) {
			t.Errorf("got %v, want to hear of the restore", err)
		}
	})
}

func TestPositionsOfTheLostClusterAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const farAhead = 1000
		m := startMaster(t)
		must(t, m.History.CheckMinIndex(t.Context(), farAhead))
		m.Restore(m.Backup())
		must(t, m.History.CheckMinIndex(t.Context(), m.Applier.Index()+1))
		if err := m.History.CheckMinIndex(t.Context(), farAhead); !isOtherLogError(err) {
			t.Errorf("an index far ahead: %v", err)
		}
		old := history.EventsStart{Cursor: events.Cursor{Index: m.Applier.Index()}, Issued: true}
		if _, err := m.History.Feed(t.Context(), old, events.Filter{}); !isOtherLogError(err) {
			t.Errorf("an old cursor: %v", err)
		}
		marked, err := events.ParseCursor(openFeed(t, m, history.EventsStart{Now: true}).Format(old.Cursor))
		must(t, err)
		openFeed(t, m, history.EventsStart{Cursor: marked, Issued: true})

		m.Behind.Store(true) // a master that is behind cannot tell which log a position is from
		must(t, m.History.CheckMinIndex(t.Context(), farAhead))
		_, err = m.History.Feed(t.Context(), old, events.Filter{})
		if _, ok := errors.AsType[*leader.NotLeaderError](err); !ok {
			t.Errorf("got %v, want a referral to the leader", err)
		}
	})
}
