package clustercmd

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/survey"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
)

// DebugCommand returns `taskraft debug`.
func DebugCommand(a *app.App) *cobra.Command {
	return a.Group("debug", "Collect diagnostics, and compare the masters' state", debugBundleCommand(a), debugHashCommand(a))
}

func clusterDigestCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "digest [flags]", Short: "Compare the masters' state by the SHA-256 of their snapshots",
		Long: `Ask every master for the SHA-256 of its replicated state and the log index at which it was
computed. Digests at the same index must be equal, and the exit code is 1 if they are not.
On a busy cluster each master reports a different index. The command then compares their
state hashes at one index instead, as taskraft debug hash does. It warns about every master
that it could not compare.`,
		Rows: a.DataRows(),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				return compareDigests(ctx, a, c, survey.Collect(ctx, a, c).Masters)
			})
		},
	})
}

// compareDigests compares the masters' digests, each of which is the SHA-256 of a snapshot. If they
// are from different log indexes, it compares state hashes instead. A master keeps such a hash for
// each recent log entry, so all masters can report the same index.
func compareDigests(ctx context.Context, a *app.App, c *client.Client, masters []*survey.Master) error {
	digests, err := compareStates(ctx, a, masters, "SHA256", func(ctx context.Context, m *survey.Master) (stateChecksumView, error) {
		got, err := c.Digest(ctx, m.Address)
		return stateChecksumView{Index: got.GetIndex(), SHA256: got.GetSha256()}, err
	})
	if err != nil {
		return err
	}
	if len(distinctIndexes(digests)) == 1 {
		warnOfSkippedMasters(a, digests)
		return nil
	}
	// Ask the masters for their latest index again. Computing the SHA-256 digests may have taken so
	// long that the masters no longer keep the state hashes of the earlier indexes.
	hashes, _ := queryStateChecksums(ctx, a, masters, hashQuery(c, 0))
	if indexes := distinctIndexes(hashes); len(indexes) > 0 {
		a.Info("the digests are of different log indexes: comparing the state hashes at index %d instead", indexes[0])
		hashes, _ = queryStateChecksums(ctx, a, masters, hashQuery(c, indexes[0]))
	}
	if _, differ := detectDivergence(hashes); differ {
		return divergenceError()
	}
	if !warnOfSkippedMasters(a, hashes) {
		a.Info("the state hashes are equal")
	}
	return nil
}

func debugHashCommand(a *app.App) *cobra.Command {
	var index uint64
	return a.Command(app.Spec{
		Use: "hash [flags]", Short: "Compare the masters' state hashes at one log index, even under load",
		Long: `Ask every master for the hash of its replicated state at the same log index. Masters of the
same version must report the same hash. The exit code is 1 if they do not, and 7 if no
master responds.

A master keeps the hashes of its last 32,768 entries. The masters already compare hashes
automatically once a second, and this command lets you see the result.`,
		Example: "  taskraft debug hash\n  taskraft debug hash --index 1200345",
		Rows: slices.Concat(settings.Table{
			{Flag: "index", Arg: "INDEX", Value: settings.Int(&index, 1, math.MaxInt64, nil), Doc: "log index (default the last entry that all masters have applied)"},
		}, a.DataRows()),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				masters := survey.Collect(ctx, a, c).Masters
				first, last := appliedIndexRange(masters)
				switch {
				case index == 0:
					index = first
				case last != 0 && index > last:
					return exit.With(exit.NotFound, "taskraft debug hash", "--index: entry %d has not been applied yet: the last applied entry is %d", index, last)
				}
				hashes, err := compareStates(ctx, a, masters, "HASH", hashQuery(c, index))
				if err == nil {
					warnOfSkippedMasters(a, hashes)
				}
				return err
			})
		},
	})
}

// appliedIndexRange returns the lowest and the highest applied index among the masters that
// responded. Both are 0 if none did.
func appliedIndexRange(masters []*survey.Master) (lowest, highest uint64) {
	for _, m := range masters {
		i := m.Answer.GetAppliedIndex()
		if i != 0 && (lowest == 0 || i < lowest) {
			lowest = i
		}
		highest = max(highest, i)
	}
	return lowest, highest
}

// stateChecksumView is a checksum of one master's state. It is the SHA-256 of a snapshot in the
// output of `cluster digest`, and the state hash at a log index in that of `debug hash`.
type stateChecksumView struct {
	Address string `json:"address"`
	Name    string `json:"name,omitempty"`
	Index   uint64 `json:"index,omitempty,string"`
	SHA256  string `json:"sha256,omitempty"`
	Hash    string `json:"hash,omitempty"`
	Error   string `json:"error,omitempty"`

	// version is the master's version. It is set only together with Hash, which different versions
	// may compute differently.
	version string
}

func (v stateChecksumView) checksum() string { return v.SHA256 + v.Hash }

// stateChecksumQuery fetches a checksum of one master's state.
type stateChecksumQuery func(context.Context, *survey.Master) (stateChecksumView, error)

// hashQuery returns a query for the state hash at an index. Index 0 means the master's latest.
func hashQuery(c *client.Client, index uint64) stateChecksumQuery {
	return func(ctx context.Context, m *survey.Master) (stateChecksumView, error) {
		got, err := c.StateHash(ctx, m.Address, index)
		return stateChecksumView{Index: got.GetIndex(), Hash: got.GetHash(), version: m.Answer.GetVersion()}, err
	}
}

// queryStateChecksums returns a result or an error for each master. denied records the masters that
// denied permission.
func queryStateChecksums(ctx context.Context, a *app.App, masters []*survey.Master, query stateChecksumQuery) (all []stateChecksumView, denied *app.DeniedReads) {
	denied = new(app.DeniedReads)
	for _, m := range masters {
		v := stateChecksumView{Error: m.Error}
		if m.Reachable {
			callCtx, cancel := a.CallContext(ctx)
			var err error
			if v, err = query(callCtx, m); err != nil {
				v = stateChecksumView{Error: survey.ShortError(err, a.Config.CallTimeout)}
				_ = denied.IgnoreDenied(m.Name, err) // the error is recorded in v, and the other masters are still queried
			}
			cancel()
		}
		v.Address, v.Name = m.Address, m.Name
		all = append(all, v)
	}
	return all, denied
}

// compareStates queries all masters, and prints and returns their results. It fails if no master
// responds, or if two comparable results differ.
func compareStates(ctx context.Context, a *app.App, masters []*survey.Master, head string, query stateChecksumQuery) ([]stateChecksumView, error) {
	list := show.NewList(a.Printer(), "tables", stateChecksumView.checksum, []show.Column[stateChecksumView]{
		{Head: "NAME", Cell: func(v stateChecksumView) string { return v.Name }},
		{Head: "INDEX", Right: true, Cell: func(v stateChecksumView) string { return phrase.NonZero(v.Index) }},
		{Head: head, Full: true, Cell: func(v stateChecksumView) string { return v.checksum() + v.Error }},
		{Head: "ADDRESS", Drop: 1, Cell: func(v stateChecksumView) string { return v.Address }},
	})
	all, denied := queryStateChecksums(ctx, a, masters, query)
	for _, v := range all {
		if err := list.Add(v); err != nil {
			return nil, err
		}
	}
	if err := list.Close(); err != nil {
		return nil, err
	}
	switch answered, differ := detectDivergence(all); {
	case !answered && denied.Why != nil:
		return nil, denied.Why
	case !answered:
		return nil, exit.With(exit.NoLeader, "taskraft cluster status", "no master returned a result")
	case differ:
		return nil, divergenceError()
	}
	return all, nil
}

func divergenceError() error {
	return exit.With(exit.Error, "keep the data directories and report this as a bug", "state divergence: the masters have different state at the same log index")
}

// distinctIndexes returns the distinct log indexes of the successful results, in ascending order.
func distinctIndexes(all []stateChecksumView) (indexes []uint64) {
	for _, v := range all {
		if v.Error == "" {
			indexes = append(indexes, v.Index)
		}
	}
	slices.Sort(indexes)
	return slices.Compact(indexes)
}

// warnOfSkippedMasters warns about masters that could not be compared, because they returned an error
// or run different versions. The results must be from one index, and must not show a divergence.
func warnOfSkippedMasters(a *app.App, all []stateChecksumView) (warned bool) {
	sums := make(map[string]bool)
	for _, v := range all {
		if v.Error == "" {
			sums[v.checksum()] = true
			continue
		}
		a.Warn("%s was not compared: %s", cmp.Or(v.Name, v.Address), v.Error)
		warned = true
	}
	if len(sums) > 1 {
		a.Warn("masters of different versions were not compared, because their hashes may differ: run taskraft cluster digest while the cluster is idle")
		warned = true
	}
	return warned
}

// detectDivergence reports whether any master responded, and whether two results with the same
// index and version differ.
func detectDivergence(all []stateChecksumView) (answered, differ bool) {
	type sumKey struct {
		index   uint64
		version string
	}
	sums := make(map[sumKey]string)
	for _, v := range all {
		if v.Error != "" {
			continue
		}
		key := sumKey{v.Index, v.version}
		if sum, known := sums[key]; known && sum != v.checksum() {
			differ = true
		}
		sums[key] = v.checksum()
	}
	return len(sums) > 0, differ
}
