package leader

import (
	"log/slog"
	"time"

	"github.com/taskraft/taskraft/cluster/store/output"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Config is what an Engine needs to know about its master.
type Config struct {
	Name, GRPC, HTTP string
	ClusterID        func() string // "" before formation
	SessionTTL       time.Duration
	QueueDepth       int
	PushDialer       PushDialer
	TraceEvents      func(TraceEvent)
	Logger           *slog.Logger
	Wall             func() time.Time
	Output           func() *output.Store // asked only while leading; nil: no output is stored
	ArchiveBehind    func() bool          // Ticks should leave the archive time to write; nil: never
	// InitialCommands returns the commands that the first entry of a new cluster's log holds. It is asked whenever
	// nothing is applied yet, which is also so after a start of all masters: then it returns none.
	InitialCommands func() []*fsmpb.Command
}
