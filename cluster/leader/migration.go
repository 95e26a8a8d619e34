package leader

import (
	"errors"
	"log/slog"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
)

// migrate raises the state of an older release to feature.Floor. That takes one log entry, so a crash
// leaves the state at either level. The term's first entry must have been applied, because the whole old
// log is replayed at its own level.
func (e *Engine) migrate(term uint64) error {
	level := e.state.FeatureLevel()
	if level >= feature.Floor {
		return nil
	}
	commands, err := e.cfg.MigrationCommands()
	if err != nil {
		return err
	}
	entry, err := fsm.EncodeEntry(nil, &fsm.Entry{Level: uint16(level), Term: term, Now: e.clock.nextStamp(), Commands: commands})
	if err != nil {
		return err
	}
	if _, err := e.replicator.Append(entry).Wait(); err != nil {
		return err
	}
	if e.state.FeatureLevel() < feature.Floor {
		return errors.New("the log entry has had no effect")
	}
	e.log.Info("state migrated", slog.Uint64("from", uint64(level)), slog.Int("level", feature.Floor))
	return nil
}
