package mastercmd

import (
	"cmp"
	"context"

	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/backup/mirror"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/internal/explain/healthcheck"
)

// diagnoseBackupStore tries the operations that a leader performs on the backup store.
func diagnoseBackupStore(ctx context.Context, a *app.App, m *masterConfig, f *healthcheck.List, location string) {
	r, err := m.backups.Open(a, location)
	if err == nil {
		err = r.Probe(ctx)
	}
	if dir, ok := r.Store.(chain.Dir); ok && err == nil {
		err = checkClusterDirs(ctx, dir, datadir.ReadClusterID(m.dataDir))
	}
	if err != nil {
		f.Add(healthcheck.Problem, "backup", location, "check the backup settings, and run this as the user that the master runs as", "cannot be used as a backup store: %v", err)
	}
}

// checkClusterDirs checks that a cluster's directories in the store are writable, because another
// user may have created them. If id is empty, it checks all clusters that have backups.
func checkClusterDirs(ctx context.Context, store chain.Dir, id string) error {
	files, err := chain.Repository{Store: store}.List(ctx, id)
	clusters := map[string]bool{id: true}
	for _, f := range files {
		clusters[f.Cluster] = true
	}
	delete(clusters, "")
	for _, id := range app.SortedKeys(clusters) {
		err = cmp.Or(err, store.CheckWritable(id), store.CheckWritable(mirror.Dir(id)))
	}
	return err
}
