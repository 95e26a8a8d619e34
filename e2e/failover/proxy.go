package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"

	"github.com/taskraft/taskraft/lab/ingress"
)

// reverseProxy is a proxy in front of the masters, with a network that can reach nothing else.
type reverseProxy struct {
	*ingress.Proxy
	outside   *ingress.IsolatedNetwork
	clientEnv []string // makes the Python and TypeScript SDKs trust the proxy
}

// startProxy starts a proxy with the manual's configuration. The caller must close it.
func startProxy(ctx context.Context, s *testbed, kind string) (*reverseProxy, error) {
	dir, err := filepath.Abs(s.Dir())
	if err != nil {
		return nil, err
	}
	cfg := ingress.Config{Kind: kind, Manual: "docs/operate/ingress.md", Dir: dir}
	for _, m := range s.Masters() {
		cfg.Masters = append(cfg.Masters, m.HTTP)
	}
	if s.keyFile != "" {
		printCA := exec.CommandContext(ctx, s.Binary(), "key", "ca")
		printCA.Env = []string{"TASKRAFT_CLUSTER_KEY_FILE=" + s.keyFile}
		if cfg.MastersCA, err = printCA.Output(); err != nil {
			return nil, fmt.Errorf("print the masters' CA: %w", err)
		}
	}
	p := &reverseProxy{}
	if p.Proxy, err = ingress.Start(ctx, cfg); err != nil {
		return nil, fmt.Errorf("start %s: %w", kind, err)
	}
	if p.outside, err = ingress.NewIsolatedNetwork(p.Addr, p.Addr); err != nil {
		return nil, errors.Join(err, p.Kill())
	}
	if s.keyFile != "" {
		p.clientEnv = []string{"TASKRAFT_TRUST_PROXY=" + ingress.Host, "TASKRAFT_CA_FILE=" + p.CAFile}
	}
	return p, nil
}

func (p *reverseProxy) close() error {
	return errors.Join(p.outside.Close(), p.Kill())
}
