package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/apply"
	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/logstore"
	"github.com/taskraft/taskraft/cluster/store/spill"
	"github.com/taskraft/taskraft/fsm"
)

// When a majority is gone for ever it cannot be known which entries of the rest were
// committed: all that one master has becomes a backup, from which a new cluster
// begins. It holds whatever the lost masters had acknowledged together with this one,
// perhaps more, and not what they had acknowledged without it.

// retiredReasonPrefix begins the reason why no master may start from a retired directory.
const retiredReasonPrefix = "its table was recovered into "

// Recovery is the table of a data directory whose master does not run. It keeps the
// directory's lock until Close.
type Recovery struct {
	Info    backup.Info
	Dir     string
	dir     *datadir.Dir
	machine *fsm.Machine
	// The backlog stays on disk: in the directory's files, which are only read, or in temporary ones.
	scratch *spill.Scratch
}

// OpenRecovery reads the newest snapshot and all entries behind it. It changes
// nothing in the directory but what every start tidies up. Errors are *fault.Error: the
// directory belongs to no cluster, a master runs on it, it is damaged, or newer.
func OpenRecovery(ctx context.Context, path, version string, log *slog.Logger) (*Recovery, error) {
	// The table of a retired directory lives on; of others that no master may start from it
	// may be all that is left.
	retired := strings.HasPrefix(datadir.CondemnedReason(path), retiredReasonPrefix)
	dir, err := datadir.Open(path, datadir.Options{AllowCondemned: !retired})
	if err != nil {
		return nil, fault.FromDataDirError(err)
	}
	r := &Recovery{Dir: path, dir: dir, scratch: spill.NewTemp()}
	if err := r.load(ctx, log); err != nil {
		return nil, errors.Join(fault.FromDataDirError(err), r.Close())
	}
	own := dir.Identity()
	r.Info = backup.Info{
		ClusterID: own.ClusterID, Master: own.Name, Version: version,
		Level: uint32(r.machine.FeatureLevel()), TakenAt: time.Now().UTC(),
	}
	r.Info.Index, r.Info.Term, _ = r.machine.Position()
	return r, nil
}

func (r *Recovery) load(ctx context.Context, log *slog.Logger) error {
	own := r.dir.Identity()
	if !own.Formed() {
		return &fault.Error{Kind: fault.Identity, Err: fmt.Errorf("%s: master %s belongs to no cluster yet: there is nothing to recover", r.Dir, own.Name)}
	}
	store, err := logstore.Open(logstore.Config{Path: r.dir.LogPath(), Owner: own.Owner(), Logger: log})
	if err != nil {
		return err
	}
	r.machine, err = snapshots.LoadNewestState(r.dir.SnapshotPath(), store, own.Joined, r.spillConfig, log)
	if err == nil {
		err = r.replay(ctx, store)
	}
	return errors.Join(err, store.Close())
}

func (r *Recovery) spillConfig() *fsm.Spill { return &fsm.Spill{Keep: r.scratch.Keep} }

// replay applies the entries behind the table's.
func (r *Recovery) replay(ctx context.Context, store *logstore.Store) (err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case *fsm.SpillError:
			err = &fault.Error{Kind: fault.Disk, Err: fmt.Errorf("apply the log: waiting tasks cannot be read back from disk: %w", p.Err)}
		default:
			panic(p)
		}
	}()
	last, err := store.LastIndex()
	if err != nil {
		return err
	}
	applied, _, _ := r.machine.Position()
	var decoder fsm.Decoder
	stage := apply.RestoreStage{GetLog: store.GetLog}
	for i := applied + 1; i <= last; i++ {
		if err := ctx.Err(); err != nil {
			return err
		}
		var l raft.Log
		if err := store.GetLog(i, &l); err != nil {
			return err
		}
		if err := r.apply(ctx, &l, &decoder, &stage); err != nil {
			return fault.FromDecodeError(fmt.Errorf("apply entry %d: %w", i, err))
		}
	}
	return nil
}

// apply applies one entry as a master does.
func (r *Recovery) apply(ctx context.Context, l *raft.Log, decoder *fsm.Decoder, stage *apply.RestoreStage) error {
	if l.Type == raft.LogCommand && !apply.IsRestoreEntry(l.Data) {
		defer decoder.Reset()
		e, err := decoder.Entry(l.Data)
		if err == nil {
			r.machine.Apply(l.Index, l.Term, e)
			stage.ObserveEntry(l.Term, r.machine)
		}
		return err
	}
	r.machine.SetApplied(l.Index, l.Term)
	if l.Type != raft.LogCommand {
		return nil
	}
	restored, err := stage.Apply(ctx, l, r.machine, r.spillConfig)
	if restored != nil {
		r.machine = restored
	}
	return err
}

// Machine returns the recovered state, which is valid until Close.
func (r *Recovery) Machine() *fsm.Machine { return r.machine }

// Counts returns how many tasks, sessions and queues the table has.
func (r *Recovery) Counts() (tasks, sessions, queues int) { return r.machine.Counts() }

// Write writes the backup.
func (r *Recovery) Write(ctx context.Context, w io.Writer) error {
	if err := backup.Write(await.Writer{Ctx: ctx, To: w}, r.Info, r.machine.Snapshot()); err != nil {
		return fmt.Errorf("write the backup: %w", err)
	}
	return nil
}

// Retire makes the directory one that no master starts from: a member of the old
// cluster beside the new one would hand the same tasks out.
func (r *Recovery) Retire(file string) error {
	return fault.FromDataDirError(r.dir.Condemn(fmt.Sprintf(retiredReasonPrefix+"%s and lives on in another cluster: give this master another --data-dir", file)))
}

// Close removes the temporary files and gives the directory's lock back.
func (r *Recovery) Close() error {
	r.scratch.Close()
	return r.dir.Close()
}
