package accesscmd

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// KeyCommand returns `taskraft key`.
func KeyCommand(a *app.App) *cobra.Command {
	return a.Group("key", "Create cluster keys, client certificates, and encryption and signing keys",
		keyNewCommand(a), keyCACommand(a), keyCertCommand(a), sealingKeyCommand(a), keySigningCommand(a))
}

func checkFileArg(_ *cobra.Command, args []string) []settings.Problem {
	if len(args) != 1 || args[0] == "" {
		return app.MissingArg("FILE", "taskraft key new cluster.key")
	}
	return nil
}

func keyNewCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "new FILE", Short: "Generate a cluster key",
		Long: `Generate a cluster key and write it to a new file that only you can read. Copy the same file
to every master. The cluster key is the root credential and grants full access to the
cluster.`,
		Example: "  taskraft key new cluster.key", Args: checkFileArg,
		Run: func(_ context.Context, args []string) error {
			k, err := trust.WriteKey(args[0])
			if errors.Is(err, fs.ErrExist) {
				return exit.With(exit.Conflict, "choose another file name: overwriting a key that is in use would lose it", "%s already exists", args[0])
			}
			if err != nil {
				return exit.With(exit.Data, "", "write the key: %w", err)
			}
			a.Info("%s has cluster key %s: copy it to every master, and keep a backup", args[0], k.Pin().Short())
			return nil
		},
	})
}

// ReadKeys reads the cluster keys from the configured key file. It fails if none is configured.
func ReadKeys(a *app.App) ([]*trust.Key, error) {
	if a.Config.KeyFile == "" {
		return nil, exit.With(exit.Usage, "set --cluster-key-file or TASKRAFT_CLUSTER_KEY_FILE", "no cluster key is configured")
	}
	keys, err := trust.ReadKeys(a.Config.KeyFile)
	if err != nil {
		return nil, app.KeyFileFailure(err)
	}
	return keys, nil
}

func keyCACommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "ca [flags]", Short: "Print the cluster's CA certificate",
		Long: `Print the cluster's CA certificate, which clients such as curl --cacert use to verify the
masters. The certificate is not secret. Do not add it to a browser's or a system's trust
store, because anyone with the cluster key could then impersonate any website.`,
		Example: "  taskraft key ca > ca.pem", Rows: a.Config.KeyRows(),
		Run: func(context.Context, []string) error {
			keys, err := ReadKeys(a)
			if err != nil {
				return err
			}
			for _, k := range keys {
				if _, err := a.Out.Write(k.Certificate()); err != nil {
					return err
				}
			}
			return nil
		},
	})
}

func keyCertCommand(a *app.App) *cobra.Command {
	var validity time.Duration
	return a.Command(app.Spec{
		Use: "cert FILE [flags]", Short: "Issue a client certificate for mutual TLS",
		Long: `Write a client certificate and its private key to a new file, for tools that use standard
mutual TLS: curl --cert, Prometheus, or gRPC clients in other languages. Until it expires,
the certificate grants full access to the cluster, but it cannot be used to join as a
master.`,
		Example: `  taskraft key cert prometheus.pem --expires 2160h
  curl --cacert ca.pem --cert prometheus.pem https://10.0.0.1:7402/metrics`,
		Args: checkFileArg,
		Rows: slices.Concat(a.Config.KeyRows(), settings.Table{{
			Flag: "expires", Arg: "DURATION", Default: "720h", Value: settings.Duration(&validity, time.Minute, 10*365*24*time.Hour), Doc: "validity period",
		}}),
		Run: func(_ context.Context, args []string) error {
			keys, err := ReadKeys(a)
			if err != nil {
				return err
			}
			err = keys[0].WriteCertificate(args[0], time.Now(), validity)
			if errors.Is(err, fs.ErrExist) {
				return exit.With(exit.Conflict, "choose another file name", "%s already exists", args[0])
			}
			if err != nil {
				return exit.With(exit.Data, "", "write the certificate: %w", err)
			}
			return nil
		},
	})
}
