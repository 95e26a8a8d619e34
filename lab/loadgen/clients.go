package loadgen

import "github.com/taskraft/taskraft/client"

// clientPool holds the connections that a run's producers share.
type clientPool []*client.Client

func newClientPool(cfg *Config) (clientPool, error) {
	caller := cfg.Caller
	caller.Masters, caller.Logger = cfg.Masters, cfg.Logger
	var pool clientPool
	for range max(cfg.Clients, 1) {
		c, err := client.New(caller)
		if err != nil {
			pool.close()
			return nil, err
		}
		pool = append(pool, c)
	}
	return pool, nil
}

// forProducer returns the client that a producer uses.
func (pool clientPool) forProducer(producer int) *client.Client { return pool[producer%len(pool)] }

func (pool clientPool) close() {
	for _, c := range pool {
		c.Close()
	}
}
