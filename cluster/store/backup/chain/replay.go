package chain

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cluster/store/spill"
	"github.com/taskraft/taskraft/fsm"
)

// ErrNoBackup means that there is no full backup at or before the requested time.
var ErrNoBackup = errors.New("the store has no full backup to start from")

// IncompleteError means that a replay cannot reach the requested time, but can reach Until.
type IncompleteError struct {
	Until time.Time
	Err   error
}

func (e *IncompleteError) Error() string {
	return fmt.Sprintf("the backup is complete only until %s: %v", e.Until.Format(time.RFC3339Nano), e.Err)
}

func (e *IncompleteError) Unwrap() error { return e.Err }

// State is the replicated state that a replay has built.
type State struct {
	Machine *fsm.Machine
	Info    backup.Info // TakenAt is the time that the replay has reached
	Skipped error       // the error that ruled out a newer full backup, or nil
}

// Replay builds a cluster's state from its files as of the time until, or the latest state if until
// is zero. It fails instead of silently returning an earlier state. The state machine is valid
// until scratch is closed. Replay returns ErrNoBackup, an *IncompleteError, or an error of Read or
// package backup. If ErrUnavailable is in the error's chain, a later replay may succeed.
func (r Repository) Replay(ctx context.Context, files []File, until time.Time, scratch *spill.Scratch) (*State, error) {
	reaches := func(t time.Time) bool { return !until.IsZero() && !t.Before(until) }
	chains := slices.DeleteFunc(Chains(files), func(c Chain) bool { return !until.IsZero() && c.Full.Time.After(until) })
	if len(chains) == 0 {
		return nil, noBackupError(files)
	}
	var skipped error
	for _, c := range chains {
		isBeyondChain := func(f File) bool {
			if f.Timeline == c.Full.Timeline {
				return f.Last > c.End.Last
			}
			return f.Time.After(c.Until)
		}
		if !reaches(c.Until) && slices.ContainsFunc(files, isBeyondChain) {
			return nil, incompleteError(c.Until, errors.Join(errors.New("the log after that time is missing"), skipped), skipped)
		}
		s, err := r.loadFullBackup(ctx, c.Full, scratch)
		if errors.Is(err, ErrUnavailable) && errors.Is(skipped, ErrUnavailable) {
			return nil, err // the outage is not limited to one file
		}
		if err != nil {
			if skipped == nil || errors.Is(err, ErrUnavailable) {
				skipped = err
			}
			continue
		}
		s.Skipped = skipped
		at := c.Full.Last
		var readErr error
		for _, f := range files {
			if !c.continuesWith(f, at) {
				continue
			}
			entries, err := r.readEntries(ctx, f)
			if err != nil {
				if !errors.Is(readErr, ErrUnavailable) {
					readErr = err
				}
				continue // a duplicate upload may have the same entries
			}
			if err := s.apply(entries, until); err != nil {
				return nil, fmt.Errorf("replay %s: %w", f.Name(), err)
			}
			readErr = nil
			at, _, _ = s.Machine.Position()
			if at < f.Last {
				break
			}
		}
		if at < c.End.Last && !reaches(s.Info.TakenAt) {
			return nil, incompleteError(s.Info.TakenAt, readErr, readErr, skipped)
		}
		s.Info.Index, s.Info.Term, _ = s.Machine.Position()
		s.Info.Level = uint32(s.Machine.FeatureLevel())
		return s, nil
	}
	return nil, skipped
}

// incompleteError returns an *IncompleteError, unless one of readErrs shows that the store was
// unavailable. The backup may then be complete, so it returns that error instead.
func incompleteError(until time.Time, reason error, readErrs ...error) error {
	for _, err := range readErrs {
		if errors.Is(err, ErrUnavailable) {
			return err
		}
	}
	return &IncompleteError{until, reason}
}

// noBackupError returns ErrNoBackup, wrapped with the earliest restorable time if there is one.
func noBackupError(files []File) error {
	chains := Chains(files)
	if len(chains) == 0 {
		return ErrNoBackup
	}
	oldest := slices.MinFunc(chains, func(a, b Chain) int { return a.Full.Time.Compare(b.Full.Time) })
	return fmt.Errorf("%w: the earliest time that can be restored is %s", ErrNoBackup, oldest.Full.Time.Format(time.RFC3339Nano))
}

func (r Repository) loadFullBackup(ctx context.Context, f File, scratch *spill.Scratch) (*State, error) {
	spool, err := scratch.Spool()
	if err != nil {
		return nil, err
	}
	defer spool.Close()
	if err := r.Read(ctx, f, spool); err != nil {
		return nil, err
	}
	a, err := backup.Open(spool)
	if err != nil {
		return nil, err
	}
	if a.Info.Index != f.Last || a.Info.ClusterID != f.Cluster {
		return nil, fmt.Errorf("read %s: %w: its content does not match its name", f.Name(), backup.ErrDamaged)
	}
	machine, err := a.LoadState(ctx, &fsm.Spill{Keep: scratch.Keep})
	return &State{Machine: machine, Info: a.Info}, err
}

// apply applies the entries that are not applied yet. It stops at the first entry whose time is
// after until.
func (s *State) apply(entries []Entry, until time.Time) (err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case *fsm.SpillError:
			err = p
		default:
			panic(p)
		}
	}()
	var decoder fsm.Decoder
	for _, l := range entries {
		if applied, _, _ := s.Machine.Position(); l.Index <= applied {
			continue
		}
		if len(l.Data) == 0 {
			s.Machine.SetApplied(l.Index, l.Term)
			continue
		}
		e, err := decoder.Entry(l.Data)
		if err != nil {
			return fmt.Errorf("entry %d: %w", l.Index, err)
		}
		at := time.Unix(0, e.Now).UTC()
		if !until.IsZero() && at.After(until) {
			s.Info.TakenAt = until
			return nil
		}
		s.Machine.Apply(l.Index, l.Term, e)
		decoder.Reset()
		if s.Machine.FeatureLevel() > fsm.Level {
			return backup.ErrNewer
		}
		s.Info.TakenAt = laterTime(s.Info.TakenAt, at)
	}
	return nil
}
