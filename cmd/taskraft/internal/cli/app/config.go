package app

import (
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/command/stepport"
)

// DefaultMasters lists the gRPC addresses of a three-master cluster on the local host.
const DefaultMasters = "127.0.0.1:7400,127.0.0.1:7410,127.0.0.1:7420"

// Config holds the values of the settings that several commands share, most of which have an
// environment variable and a key in the configuration file. A command resolves only the settings in
// its own rows.
type Config struct {
	File      string
	strictEnv bool

	Output      string
	Masters     []string
	Clusters    string
	cluster     string
	KeyFile     string
	tokenFile   string
	caFile      string
	CallTimeout time.Duration
	logLevel    string
	logFormat   string
}

// Setting returns r with path as its key in the configuration file. Unless r names an environment
// variable, Setting derives one from the flag.
func Setting(path string, r settings.Row) *settings.Row {
	r.Path = path
	if r.Env == "" {
		r.Env = "TASKRAFT_" + strings.ToUpper(strings.ReplaceAll(r.Flag, "-", "_"))
	}
	return &r
}

// FileRows returns the settings that control how the other settings are read: --config and
// --strict-env.
func (c *Config) FileRows() settings.Table {
	return settings.Table{
		{
			Flag: "config", Env: "TASKRAFT_CONFIG", Arg: "FILE", Value: settings.Path(&c.File),
			Doc: "YAML configuration file", Example: "taskraft.yaml",
		},
		{
			Flag: "strict-env", Env: "TASKRAFT_STRICT_ENV", Value: settings.Switch(&c.strictEnv),
			Doc: "reject unknown TASKRAFT_ environment variables instead of warning about them",
		},
	}
}

// OutputRows returns the -o setting.
func (c *Config) OutputRows() settings.Table {
	return settings.Table{Setting("output", settings.Row{
		Flag: "output", Short: "o", Arg: strings.Join(show.Formats, "|"), Default: string(show.Tabular),
		Value: settings.Text(&c.Output, settings.OneOf(show.Formats...)), Doc: "output format",
	})}
}

// MastersRows returns the masters' addresses and the credentials, which every command that calls a
// cluster needs.
func (c *Config) MastersRows() settings.Table {
	return append(settings.Table{Setting("masters", settings.Row{
		Flag: "masters", Arg: "HOST:PORT,...", List: true, Default: DefaultMasters,
		Value: settings.AddressesOrURLs(&c.Masters, exit.GRPCPort, exit.HTTPPort), Doc: "gRPC addresses of the masters, or the URL of an ingress; one address is enough, and the port defaults to 7400",
		Example: "127.0.0.1:7400",
	})}, slices.Concat(c.KeyRows(), c.tokenRows())...)
}

// ClientRows returns MastersRows plus the call timeout and the choice of a cluster.
func (c *Config) ClientRows() settings.Table {
	return append(c.MastersRows(), Setting("call_timeout", settings.Row{
		Flag: "call-timeout", Arg: "DURATION", Default: "30s",
		Value: settings.Duration(&c.CallTimeout, 10*time.Millisecond, time.Hour),
		Doc:   "timeout for each API call, including retries",
	}), c.ClustersRow(), c.clusterRow())
}

// LogRows returns the log settings of a master or worker.
func (c *Config) LogRows() settings.Table {
	return settings.Table{
		Setting("log.level", settings.Row{
			Flag: "log-level", Arg: "debug|info|warn|error", Default: "info",
			Value: settings.Text(&c.logLevel, settings.OneOf("debug", "info", "warn", "error")), Doc: "minimum level to log",
		}),
		Setting("log.format", settings.Row{
			Flag: "log-format", Arg: "text|json", Default: "text",
			Value: settings.Text(&c.logFormat, settings.OneOf("text", "json")), Doc: "format of the log, which goes to stderr",
		}),
	}
}

// ResumeVariable is the environment variable that sets the default of `taskraft run --resume`.
const ResumeVariable = "TASKRAFT_RESUME"

// NonSettingVariables lists the valid TASKRAFT_ environment variables that are not settings: the
// token, variables that only the SDKs read, and variables that a worker passes to a task's
// subprocess.
var NonSettingVariables = []string{
	TokenVariable, ResumeVariable, exit.SupervisedVariable,
	"TASKRAFT_HTTP", "TASKRAFT_CERT_FILE", "TASKRAFT_TRUST_PROXY", "TASKRAFT_BINARY", "TASKRAFT_TEST_PORT",
	"TASKRAFT_TASK", "TASKRAFT_FENCE", "TASKRAFT_ATTEMPT", "TASKRAFT_FAILURES", "TASKRAFT_LAST_ATTEMPT", "TASKRAFT_WORKER",
	"TASKRAFT_SCHEDULE", "TASKRAFT_FIRE_TIME", "TASKRAFT_GPUS", "TASKRAFT_LEADER", "TASKRAFT_LEADER_GRPC",
	"TASKRAFT_REQUEST_ID", "TASKRAFT_RUN", stepport.SocketVariable, stepport.KeyVariable,
}

// LookupEnv is os.LookupEnv for a given environment.
func LookupEnv(env []string, name string) (string, bool) {
	for _, kv := range env {
		if key, value, ok := strings.Cut(kv, "="); ok && key == name {
			return value, true
		}
	}
	return "", false
}

// KeyRows returns the --cluster-key-file setting, which both clients and masters use.
func (c *Config) KeyRows() settings.Table {
	return settings.Table{Setting("cluster_key_file", settings.Row{
		Flag: "cluster-key-file", Arg: "FILE", Value: settings.Path(&c.KeyFile),
		Doc: "file with the cluster key, which enables TLS and grants full access; create one with taskraft key new", Example: "/etc/taskraft/cluster.key",
	})}
}

// DataRows returns the settings of a command that queries the masters and prints data.
func (a *App) DataRows() settings.Table {
	return slices.Concat(a.Config.OutputRows(), a.Config.ClientRows())
}
