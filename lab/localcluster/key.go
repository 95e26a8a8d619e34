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

// clusterKey is a cluster key in two forms: as the environment for a new process, and as the
// credentials for calling that process.
type clusterKey struct {
	env   []string
	creds *trust.Credentials // nil if there is no key
}

// UseKey gives the cluster key in a file to every process that starts from now on. An empty file
// name means no key. Calls to a master use the key file that the master was started with, and pick
// up changes to that file.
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

// Credentials returns the transport credentials for calling the master. They match the key that it
// was started with.
func (m *Master) Credentials() credentials.TransportCredentials { return m.key.credentials() }
