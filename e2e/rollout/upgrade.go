package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// upgrade forms a cluster of the released version, and replaces its masters one at a time with the
// version under test. It then rolls them back, and upgrades them once more. In each round, both
// versions get to lead a mixed cluster. Finally it raises the feature level, as an operator would.
// The shop application runs throughout.
func upgrade(ctx context.Context, c *localcluster.Cluster, o options) (err error) {
	root, user, err := startReleased(ctx, c, o)
	if err != nil {
		return err
	}
	admin, err := client.New(root)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, admin.Close()) }()
	app, err := startShop(ctx, admin, user)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, app.close()) }()
	if err := submitFromShell(ctx, o.binary, root); err != nil {
		return err
	}
	v, err := restartMasters(ctx, c, root, []string{"", o.released, ""})
	fmt.Println(v, "(upgrade from the released version, and back)")
	if err != nil {
		return fmt.Errorf("upgrade from the released version and back: %w", err)
	}
	if err := submitFromShell(ctx, o.binary, root); err != nil {
		return err
	}
	if _, err := admin.Finalize(ctx, feature.Newest, false); err != nil {
		return fmt.Errorf("raise the feature level: %w", err)
	}
	if err := app.finish(ctx, admin); err != nil {
		return fmt.Errorf("after the upgrade: %w", err)
	}
	if _, _, err := c.Digest(ctx); err != nil {
		return fmt.Errorf("compare the tables after the upgrade: %w", err)
	}
	return nil
}

// startReleased starts the masters with the released binary, and creates a cluster key and a token for
// the application.
func startReleased(ctx context.Context, c *localcluster.Cluster, o options) (root, user client.Config, err error) {
	root.Masters, user.Masters = c.Addrs(), c.Addrs()
	for _, m := range c.Masters() {
		m.Binary = o.released
	}
	root.ClusterKeyFile, user.TokenFile = filepath.Join(c.Dir(), "cluster.key"), filepath.Join(c.Dir(), "token")
	_, err = trust.WriteKey(root.ClusterKeyFile)
	if err := errors.Join(err, c.UseKey(root.ClusterKeyFile), c.Start()); err != nil {
		return root, user, err
	}
	if _, err := c.Leader(ctx); err != nil {
		return root, user, err
	}
	return root, user, runCLI(ctx, o.released, root, "token", "create", "shop", "--may", "submit:shop,receipts", "--may", "work:shop,receipts", "--out", user.TokenFile)
}

// submitFromShell runs CLI commands that use new features by default. They must also work on a
// cluster without those features.
func submitFromShell(ctx context.Context, binary string, root client.Config) error {
	return errors.Join(
		runCLI(ctx, binary, root, "submit", "--queue", "shop", "--kind", "mail", "--follow"),
		runCLI(ctx, binary, root, "submit", "--queue", "shop", "--kind", "mail", "--batch", "mails", "--count", "2", "--wait"),
		runCLI(ctx, binary, root, "queue", "set", "shop", "--max-running", "100"),
	)
}

func runCLI(ctx context.Context, binary string, root client.Config, args ...string) error {
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Env = []string{"TASKRAFT_MASTERS=" + strings.Join(root.Masters, ",")}
	if root.ClusterKeyFile != "" {
		cmd.Env = append(cmd.Env, "TASKRAFT_CLUSTER_KEY_FILE="+root.ClusterKeyFile)
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("taskraft %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return nil
}
