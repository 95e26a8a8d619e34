package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/calls/connenv"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// clientConfig returns the configuration of the relay's client, from its flags and the variables
// in env.
func (s *relaySettings) clientConfig(env map[string]string) (client.Config, error) {
	own := connenv.Settings{
		Credentials: connenv.Credentials{TokenFile: s.tokenFile, ClusterKeyFile: s.keyFile},
		Masters:     connenv.SplitMasters(s.masters), CAFile: s.caFile,
	}
	resolved, err := connenv.Resolve(own, env)
	if err != nil {
		return client.Config{}, err
	}
	cfg := client.DefaultConfig()
	if len(resolved.Masters) > 0 {
		cfg.Masters = resolved.Masters
	}
	cfg.Token = resolved.Token
	cfg.TokenFile = resolved.TokenFile
	cfg.ClusterKeyFile = resolved.ClusterKeyFile
	cfg.CAFile = resolved.CAFile
	cfg.Logger = slog.Default()
	return cfg, nil
}

const (
	// credentialCheckInterval is the time between two checks of the credentials, and the timeout of
	// each. A token file is reread at the same interval.
	credentialCheckInterval = 10 * time.Second
	// maxRejectedChecks is how many consecutive checks may reject credentials that have worked
	// before. It leaves a minute to replace the token in its file.
	maxRejectedChecks = 6
)

// credentialChecker is the part of client.Client that watchCredentials needs.
type credentialChecker interface {
	ForgetRequests(ctx context.Context, ids ...string) (time.Time, error)
	Members(ctx context.Context) ([]*taskraftv1.Member, error)
}

// watchCredentials checks the relay's credentials even while the outbox is empty. It returns an
// error if the masters reject them from the start, or later for maxRejectedChecks. It returns nil
// when ctx is done.
func watchCredentials(ctx context.Context, c credentialChecker) error {
	ticker := time.NewTicker(credentialCheckInterval)
	defer ticker.Stop()
	accepted := false
	rejections := 0
	for {
		err := checkCredentials(ctx, c, accepted)
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, client.ErrNotTrusted), errors.Is(err, client.ErrNotAllowed):
			rejections++
			if !accepted || rejections > maxRejectedChecks {
				return fmt.Errorf("the relay needs a token with the submit role, in TASKRAFT_TOKEN or --token-file: %w", err)
			}
			slog.Error("the masters reject the relay's credentials", "err", err)
		case err == nil:
			accepted = true
			rejections = 0
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// checkCredentials makes a call that has no effect. Until the credentials have been accepted once,
// that call needs the submit role. Later it is a read, so that an idle relay adds no log entries.
func checkCredentials(ctx context.Context, c credentialChecker, accepted bool) error {
	ctx, cancel := context.WithTimeout(ctx, credentialCheckInterval)
	defer cancel()
	if accepted {
		_, err := c.Members(ctx)
		return err
	}
	_, err := c.ForgetRequests(ctx)
	return err
}
