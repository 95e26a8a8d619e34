package client

import (
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/internal/calls/connenv"
)

// WithEnvironment returns c, completed from the environment variables that the CLI reads:
// TASKRAFT_MASTERS, TASKRAFT_CA_FILE, and one of TASKRAFT_TOKEN, TASKRAFT_TOKEN_FILE and
// TASKRAFT_CLUSTER_KEY_FILE. The addresses and credentials that c already has take precedence,
// except for the addresses of [DefaultConfig], which are the last resort.
//
// It returns an error if a variable is empty, or if two variables provide credentials. A Config
// describes one cluster, so TASKRAFT_CLUSTERS is an error too unless c has Masters. Pass that
// variable to [OpenClusters] instead.
func (c Config) WithEnvironment() (Config, error) {
	own := connenv.Settings{
		Token: c.Token, TokenFile: c.TokenFile, ClusterKeyFile: c.ClusterKeyFile,
		Masters: c.Masters, CAFile: c.CAFile,
	}
	if slices.Equal(c.Masters, DefaultConfig().Masters) {
		own.Masters = nil
	}
	resolved, err := connenv.Resolve(own, connenv.Environment())
	if err != nil {
		return c, err
	}
	if resolved.Clusters != "" {
		return c, fmt.Errorf("%s is set, but this client uses one cluster: unset it, or give the masters' addresses", connenv.ClustersVariable)
	}
	c.Masters = resolved.Masters
	if len(c.Masters) == 0 {
		c.Masters = DefaultConfig().Masters
	}
	c.Token = resolved.Token
	c.TokenFile = resolved.TokenFile
	c.ClusterKeyFile = resolved.ClusterKeyFile
	c.CAFile = resolved.CAFile
	return c, nil
}
