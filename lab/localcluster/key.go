package localcluster

import (
	"context"
	"log/slog"
	"path/filepath"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/taskraft/taskraft/internal/security/trust"
)

const keyFileEnvPrefix = "TASKRAFT_CLUSTER_KEY_FILE="

// clusterKey is what processes that are started now get.
type clusterKey struct {
	env   []string
	creds *trust.Credentials // nil: there is no key
}

// UseKey gives every process that starts from now on the cluster key in a file; "": none.
// Each master is called as it was started, and with what the file has by then.
func (c *Cluster) UseKey(file string) error {
	creds, err := trust.RootFromKeyFile(file, "localcluster")
	if err != nil {
		return err
	}
	c.key = clusterKey{creds: creds}
	if creds == nil {
		return nil
	}
	if file, err = filepath.Abs(file); err != nil {
		return err
	}
	c.key.env = []string{keyFileEnvPrefix + file}
	ctx, stop := context.WithCancel(context.Background())
	c.stopKeyWatchers = append(c.stopKeyWatchers, stop)
	c.keyWatchers.Go(func() { creds.WatchFiles(ctx, slog.New(slog.DiscardHandler)) })
	return nil
}

func (k clusterKey) credentials() credentials.TransportCredentials {
	if k.creds == nil {
		return insecure.NewCredentials()
	}
	return credentials.NewTLS(k.creds.Client(trust.GRPC))
}

// Credentials are those with which a master is called, by how it was started.
func (m *Master) Credentials() credentials.TransportCredentials { return m.key.credentials() }
