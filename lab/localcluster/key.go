package localcluster

import (
	"context"
	"log/slog"
	"path/filepath"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/taskraft/taskraft/internal/security/trust"
)

const keyVariable = "TASKRAFT_CLUSTER_KEY_FILE="

// clusterKey is what processes that are started now get.
type clusterKey struct {
	env   []string
	party *trust.Credentials // nil: there is no key
}

// UseKey gives every process that starts from now on the cluster key in a file; "": none.
// Each master is called as it was started, and with what the file has by then.
func (c *Cluster) UseKey(file string) error {
	party, err := trust.RootFromKeyFile(file, "localcluster")
	if err != nil {
		return err
	}
	c.key = clusterKey{party: party}
	if party == nil {
		return nil
	}
	if file, err = filepath.Abs(file); err != nil {
		return err
	}
	c.key.env = []string{keyVariable + file}
	ctx, stop := context.WithCancel(context.Background())
	c.unfollow = append(c.unfollow, stop)
	c.following.Go(func() { party.WatchFiles(ctx, slog.New(slog.DiscardHandler)) })
	return nil
}

func (k clusterKey) credentials() credentials.TransportCredentials {
	if k.party == nil {
		return insecure.NewCredentials()
	}
	return credentials.NewTLS(k.party.Client(trust.GRPC))
}

// Credentials are those with which a master is called, by how it was started.
func (m *Master) Credentials() credentials.TransportCredentials { return m.key.credentials() }
