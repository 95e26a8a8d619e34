package client

import (
	"fmt"
	"log/slog"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/internal/calls/leaderconn"
)

// Config configures a [Client].
type Config struct {
	// Masters lists gRPC addresses as host:port, where a host may be a DNS name. One reachable
	// master is enough, because the others are discovered from it. An address can instead be
	// the URL of an ingress or of a master's HTTP port, such as https://tasks.example. All
	// connections then pass through it, as WebSockets with the usual TLS inside.
	Masters []string
	// Token is an access token, as printed by `taskraft token create`. Setting it turns on TLS and
	// authenticates the client with the token's roles. It is redacted in fmt and slog output.
	Token string `json:"-"`
	// TokenFile is the path of a file that contains the token, such as a systemd credential or a
	// Kubernetes Secret. A world-readable file is rejected, unless it contains a JWT. The file is
	// reread every ten seconds, and when its JWT has expired.
	TokenFile string
	// CAFile is the path of a file with the output of `taskraft key ca`. It is required if the
	// token is a workload's JWT, in which case it verifies the masters and is reread like
	// TokenFile. Any other CA in the file, such as a proxy's, is used for ordinary TLS with host
	// name verification.
	//
	// With other credentials, CAFile is ignored. Without credentials, it verifies an https URL in
	// Masters.
	CAFile string
	// ClusterKeyFile is the path of a file that contains the cluster key, which turns on TLS and
	// grants full access. The file is reread like TokenFile.
	//
	// Set at most one of Token, TokenFile and ClusterKeyFile. Without any of them the client uses
	// plaintext, which a cluster that requires TLS rejects.
	ClusterKeyFile string
	// CallTimeout limits the duration of a call whose context has no deadline, so that an outage of
	// the cluster does not block the caller. A call that times out returns an error that matches
	// context.DeadlineExceeded. The transfer of a large value gets one more second for every 128
	// KiB. Zero means no limit.
	//
	// The limit does not apply to calls that wait or stream, such as Wait, SubmitAsync, RunAll and
	// Events. Nor does it apply to calls that change the cluster's members or address one specific
	// master.
	CallTimeout time.Duration
	// DialOptions are added to the gRPC options of every connection.
	DialOptions []grpc.DialOption
	// KeepReferences turns off the automatic download of large payloads and results. A task record
	// then has references in PayloadBlob and ResultBlob instead of the values. Call [Client.Load]
	// to download them.
	KeepReferences bool
	// TracerProvider creates a span for every submit. If it is nil, a submit gets a span only if
	// its context already has a span, whose provider is then used. In both cases the task and its
	// execution join the caller's trace.
	TracerProvider trace.TracerProvider
	// Logger receives leader changes at debug level, and unresponsive or unreachable masters at
	// warn level. If it is nil, these messages are dropped.
	Logger *slog.Logger
	// OnWarning receives warnings about calls that have succeeded, such as a setting that shortens
	// retention, or a task that expires before it is due. It may be called concurrently. If it is
	// nil, each distinct warning is logged once to Logger, or to slog's default logger if Logger is
	// nil.
	OnWarning func(text string)
}

// DefaultConfig returns a Config for the three masters of a local cluster, as `taskraft dev` starts
// them.
func DefaultConfig() Config {
	return Config{Masters: []string{"127.0.0.1:7400", "127.0.0.1:7410", "127.0.0.1:7420"}}
}

// Format implements fmt.Formatter. It prints the token's id in place of the token.
func (c Config) Format(s fmt.State, verb rune) {
	type config Config // has no Format method, which avoids infinite recursion
	c.Token = leaderconn.RedactToken(c.Token)
	fmt.Fprintf(s, fmt.FormatString(s, verb), config(c))
}

// LogValue implements slog.LogValuer. It logs the token's id in place of the token.
func (c Config) LogValue() slog.Value { return slog.StringValue(fmt.Sprintf("%+v", c)) }
