package faktory

import (
	"context"
	"runtime/metrics"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/stateview"
)

// faktoryVersion is the version of Faktory that INFO reports. Clients compare it to find out which
// commands a server supports.
const faktoryVersion = "1.10.0"

// maxScheduledScan is the maximum number of scheduled tasks that INFO scans to count retries. If
// there are more, it reports all of them as scheduled.
const maxScheduledScan = 10_000

type setSize struct {
	Size int64 `json:"size"`
}

// infoReply is the reply to INFO.
type infoReply struct {
	Now    string     `json:"now"`
	Clock  string     `json:"server_utc_time"`
	Tasks  taskInfo   `json:"faktory"`
	Server serverInfo `json:"server"`
}

type taskInfo struct {
	Queues map[string]int64 `json:"queues"`
	Sets   map[string]int64 `json:"sets"`
	// Older has the same counts as Sets, in the format of Faktory versions before 1.9.
	Older     map[string]setSize `json:"tasks"`
	Default   int64              `json:"default_size"`
	Enqueued  int64              `json:"total_enqueued"`
	Processed int64              `json:"total_processed"`
	Failures  int64              `json:"total_failures"`
	Count     int                `json:"total_queues"`
}

type serverInfo struct {
	Description string `json:"description"`
	Version     string `json:"faktory_version"`
	Uptime      int64  `json:"uptime"`
	Connections int64  `json:"connections"`
	Commands    int64  `json:"command_count"`
	Memory      uint64 `json:"used_memory_mb"`
}

// info handles INFO. It counts only the tasks in queues where the client has the watch role.
func (c *conn) info(ctx context.Context, _ string) (reply, error) {
	if err := c.authorize(rights.Watch, auth.AnyQueue); err != nil {
		return nil, err
	}
	now := time.Now().UTC()
	out := infoReply{
		Now: now.Format(time.RFC3339Nano), Clock: now.Format("15:04:05 UTC"), Tasks: taskInfo{Queues: map[string]int64{}},
		Server: serverInfo{
			Description: "Taskraft " + c.s.cfg.Version, Version: faktoryVersion, Uptime: int64(time.Since(c.s.startTime).Seconds()),
		},
	}
	scope, workers := c.caller.scope(rights.Watch), map[string]bool{}
	// The server's statistics cover all tenants, so only a client that may watch all queues gets
	// them.
	if scope.All() {
		out.Server.Connections = c.s.connCount.Load()
		out.Server.Commands = c.s.commandCount.Load()
		out.Server.Memory = processMemoryBytes() >> 20
		workers = c.s.connectedProcesses()
	}
	err := c.s.readMonotonic(ctx, scope, func(m stateview.View) {
		out.Tasks.countTasks(m)
		for s := range m.Sessions() { // count the workers of other masters only, because this master knows its own connections better than the state does
			if s.Labels["client"] == "faktory" && s.Worker != workerID(s.Boot, c.s.cfg.Name) {
				workers[s.Boot] = true
			}
		}
	})
	if err != nil {
		return nil, err
	}
	out.Tasks.Older["Workers"] = setSize{int64(len(workers))}
	return jsonReply(out)
}

// connectedProcesses returns the ids of the worker processes that have a connection to this master.
func (s *Server) connectedProcesses() map[string]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	names := make(map[string]bool, len(s.processes))
	for key, p := range s.processes {
		if p.connCount > 0 {
			names[key.wid] = true
		}
	}
	return names
}

func (t *taskInfo) countTasks(m stateview.View) {
	var all [fsm.Cancelled + 1]int64
	for q := range m.Queues() {
		t.Queues[faktoryQueueName(q.Name)] = q.Counts[fsm.Ready]
		for s, n := range q.Counts {
			all[s] += n
		}
		t.Processed += int64(q.SubmittedTotal) - q.Unfinished()
	}
	retries := int64(0)
	if all[fsm.Scheduled] <= maxScheduledScan {
		for task := range m.Sample().Find(&fsmpb.TaskFilter{States: []uint32{uint32(fsm.Scheduled)}}, 0) {
			if task.Attempts > 0 {
				retries++
			}
		}
	}
	t.Count = len(t.Queues)
	t.Default = t.Queues[defaultQueue]
	t.Enqueued = all[fsm.Ready]
	t.Failures = all[fsm.Dead]
	scheduled := all[fsm.Scheduled] - retries
	working := all[fsm.Running] + all[fsm.Stopping]
	t.Sets = map[string]int64{"scheduled": scheduled, "retries": retries, "dead": all[fsm.Dead], "working": working}
	t.Older = map[string]setSize{"Scheduled": {scheduled}, "Retries": {retries}, "Dead": {all[fsm.Dead]}, "Busy": {working}, "Working": {working}}
}

// processMemoryBytes returns the memory that the Go runtime has mapped.
func processMemoryBytes() uint64 {
	sample := []metrics.Sample{{Name: "/memory/classes/total:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
