package workercmd

import (
	"os"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/internal/calls/clustermap"
	"github.com/taskraft/taskraft/worker"
)

// checkTokenFiles rejects a world-readable token file, such as a JWT, if --run-as is the only thing
// that keeps commands from reading the worker's credentials.
func (c *confineConfig) checkTokenFiles(cfg *worker.Config) error {
	if c.runAs == "" || c.confine {
		return nil
	}
	files := []string{cfg.TokenFile}
	if clusters, err := clustermap.Read(cfg.Clusters); err == nil { // the worker reports an invalid cluster map later
		for _, q := range cfg.Queues {
			for _, name := range clusters.ClustersFor(q.Name) {
				files = append(files, clusters.Cluster(name).TokenFile)
			}
		}
	}
	for _, file := range files {
		if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() && info.Mode()&0o004 != 0 {
			return exit.With(exit.Usage, "add --confine, or give the file mode 0600 (defaultMode in Kubernetes)",
				"--run-as: commands could read the worker's token, because %s is world-readable", file)
		}
	}
	return nil
}
