package mastercmd

import (
	"os"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/backup/keyring"
	"github.com/taskraft/taskraft/cluster/store/backup/s3"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/security/redact"
)

// BackupConfig holds the settings of continuous backups.
type BackupConfig struct {
	chain.Config
	location, keyFile string
	s3                s3.Config
}

func (b *BackupConfig) rows() settings.Table {
	defaults := cluster.DefaultConfig().Backups
	return slices.Concat(settings.Table{
		app.Setting("master.backup_store", settings.Row{
			Flag: "backup-store", Arg: "STORE", Value: settings.Text(&b.location, CheckStore),
			Doc: "back up continuously to s3://BUCKET/PREFIX or to a shared directory; use the same backup settings on every master", Example: "s3://backups/taskraft",
		}),
		app.Setting("master.backup_interval", settings.Row{
			Flag: "backup-interval", Arg: "DURATION", Default: settings.ShortDuration(defaults.FullInterval), Value: settings.Duration(&b.FullInterval, time.Second, 30*24*time.Hour),
			Doc: "time between full backups",
		}),
		app.Setting("master.backup_log_interval", settings.Row{
			Flag: "backup-log-interval", Arg: "DURATION", Default: settings.ShortDuration(defaults.LogInterval), Value: settings.Duration(&b.LogInterval, 100*time.Millisecond, time.Minute),
			Doc: "time between uploads of the log, which is about how much is lost with all masters",
		}),
		app.Setting("master.backup_retention", settings.Row{
			Flag: "backup-retention", Arg: "DURATION", Default: settings.ShortDuration(defaults.Retention), Value: settings.Duration(&b.Retention, time.Second, 3650*24*time.Hour),
			Doc: "how far back a restore can go; older backups are deleted",
		}),
		app.Setting("master.backup_history", settings.Row{
			Flag: "backup-history", Default: "true", Value: settings.Switch(&b.History),
			Doc: "also back up the archive, stored output and events, and bring them back after a restore",
		}),
		app.Setting("master.backup_sse", settings.Row{
			Flag: "backup-sse", Arg: s3.SSEManaged + "|" + s3.SSEKMS, Value: settings.Text(&b.s3.SSE, settings.OneOf(s3.SSEManaged, s3.SSEKMS)),
			Doc: "ask the bucket for server-side encryption of each upload, with the header x-amz-server-side-encryption",
		}),
		app.Setting("master.backup_sse_kms_key", settings.Row{
			Flag: "backup-sse-kms-key", Arg: "KEY", Value: settings.Text(&b.s3.KMSKeyID, settings.Match("a KMS key", `[!-~]+`)),
			Doc: "id, alias or ARN of the KMS key for server-side encryption; implies --backup-sse aws:kms", Example: "alias/backups",
		}),
	}, b.AccessRows())
}

// AccessRows returns the settings for accessing a backup store, which masters share with the
// commands that read a store.
func (b *BackupConfig) AccessRows() settings.Table {
	return settings.Table{
		app.Setting("master.backup_endpoint", settings.Row{
			Flag: "backup-endpoint", Arg: "URL", Value: settings.Text(&b.s3.Endpoint, settings.Match("an endpoint", `https?://[^/@?#]+/?`)),
			Doc: "endpoint of the S3-compatible backup store", Example: "https://s3.example",
		}),
		app.Setting("master.backup_region", settings.Row{
			Flag: "backup-region", Arg: "REGION", Value: settings.Text(&b.s3.Region, settings.Match("a region", `[\w.-]+`)),
			Doc: "region of the backup bucket (default the one that the endpoint reports)", Example: "eu-west-1",
		}),
		app.Setting("master.backup_url_style", settings.Row{
			Flag: "backup-url-style", Arg: "auto|host|path", Default: "auto", Value: settings.Text(&b.s3.URLStyle, settings.OneOf("auto", "host", "path")),
			Doc: "where a URL names the bucket; auto is the host for Amazon, Google and Alibaba, and otherwise the path",
		}),
		app.Setting("master.backup_credentials_file", settings.Row{
			Flag: "backup-credentials-file", Arg: "FILE", Value: settings.Path(&b.s3.CredentialsFile),
			Doc: "AWS credentials file for the backup store (default the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY)",
		}),
		app.Setting("master.backup_instance_role", settings.Row{
			Flag: "backup-instance-role", Value: settings.Switch(&b.s3.InstanceRole),
			Doc: "get credentials for the backup store from the IAM role of the instance or pod",
		}),
		b.KeyRow(),
	}
}

// KeyRow returns the setting that names the file with the encryption keys.
func (b *BackupConfig) KeyRow() *settings.Row {
	return app.Setting("master.backup_key_file", settings.Row{
		Flag: "backup-key-file", Arg: "FILE", Value: settings.Path(&b.keyFile),
		Doc: "encryption keys of backups, one per line; the first encrypts",
	})
}

// ReadKeys reads the key file. It returns nil if no key file is set.
func (b *BackupConfig) ReadKeys() (backup.Cipher, error) {
	if b.keyFile == "" {
		return nil, nil
	}
	var keys *keyring.Keys
	text, err := os.ReadFile(b.keyFile)
	if err == nil {
		keys, err = keyring.Parse(string(text))
	}
	if err != nil {
		return nil, exit.With(exit.Usage, "specify a file with the output of openssl rand -base64 32", "--backup-key-file: %w", err)
	}
	return keys, nil
}

// CheckStore validates the location of a backup store.
func CheckStore(s string) error {
	if strings.Contains(s, "://") && !strings.HasPrefix(s, s3.Scheme) {
		return &settings.Invalid{Problem: "not a backup store", Want: "s3://BUCKET/PREFIX or a directory"}
	}
	if bucket, _, _ := strings.Cut(strings.TrimPrefix(s, s3.Scheme), "/"); strings.HasPrefix(s, s3.Scheme) && strings.ContainsAny(bucket, ":@?") && redact.URL(s) != s {
		return &settings.Invalid{Problem: "has credentials or parameters", Want: "s3://BUCKET/PREFIX", Do: "use --backup-credentials-file and --backup-endpoint"}
	}
	return nil
}

// Open reads the keys and credentials of the backup store at location, and returns its repository.
// It does not contact the store, because an outage must not keep a master from starting.
func (b *BackupConfig) Open(a *app.App, location string) (r chain.Repository, err error) {
	if r.Cipher, err = b.ReadKeys(); err != nil {
		return r, err
	}
	if !strings.HasPrefix(location, s3.Scheme) {
		r.Store = chain.Dir(location)
		return r, nil
	}
	c := b.s3
	c.URL = location
	c.AccessKey = a.Getenv("AWS_ACCESS_KEY_ID")
	c.SecretKey = a.Getenv("AWS_SECRET_ACCESS_KEY")
	c.SessionToken = a.Getenv("AWS_SESSION_TOKEN")
	if r.Store, err = s3.New(c); err != nil {
		return r, exit.With(exit.Usage, "set --backup-endpoint, and either --backup-credentials-file, --backup-instance-role, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", "backup store: %w", err)
	}
	return r, nil
}
