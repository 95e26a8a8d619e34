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

// When a majority of the masters is permanently lost, there is no way to know which of a survivor's
// entries were committed. Recovery therefore turns everything that one master has into a backup,
// from which a new cluster starts. The backup contains all entries that this master acknowledged,
// and possibly uncommitted ones. It does not contain entries that the lost masters committed
// without this one.

// retiredReasonPrefix starts the reason with which Retire condemns a directory. It is stored on
// disk, and OpenRecovery matches it.
const retiredReasonPrefix = "its table was recovered into "

// Recovery is the state recovered from the data directory of a stopped master. It holds the
// directory's lock until Close.
type Recovery struct {
	Info    backup.Info
	Dir     string
	dir     *datadir.Dir
	machine *fsm.Machine
	// scratch keeps spilled tasks on disk, in temporary files. Tasks in the directory's own files
	// stay there, and those files are only read.
	scratch *spill.Scratch
}

// OpenRecovery loads the newest snapshot, and replays all entries after it. It does not modify the
// directory, apart from the cleanup that every start performs. It returns a *fault.Error if the
// directory belongs to no cluster, is in use by a master, is corrupt, or is from a newer version.
func OpenRecovery(ctx context.Context, path, version string, log *slog.Logger) (*Recovery, error) {
	// Reject a retired directory, whose state already lives in another cluster. Accept other
	// condemned directories, which may hold the only remaining copy of the data.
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

// replay applies the log entries that follow the snapshot.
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

// apply applies one entry in the same way as a running master.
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

// Counts returns the number of tasks, sessions and queues in the recovered state.
func (r *Recovery) Counts() (tasks, sessions, queues int) { return r.machine.Counts() }

// Write writes the recovered state to w as a backup.
func (r *Recovery) Write(ctx context.Context, w io.Writer) error {
	if err := backup.Write(await.Writer{Ctx: ctx, To: w}, r.Info, r.machine.Snapshot()); err != nil {
		return fmt.Errorf("write the backup: %w", err)
	}
	return nil
}

// Retire marks the data directory so that no master can start from it. file is the backup that now
// holds its state. If a member of the old cluster ran alongside the new cluster, it would assign
// the same tasks again.
func (r *Recovery) Retire(file string) error {
	return fault.FromDataDirError(r.dir.Condemn(fmt.Sprintf(retiredReasonPrefix+"%s and lives on in another cluster: give this master another --data-dir", file)))
}

// Close removes the temporary files, and releases the directory's lock.
func (r *Recovery) Close() error {
	r.scratch.Close()
	return r.dir.Close()
}
