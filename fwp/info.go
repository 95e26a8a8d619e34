package fwp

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

// spokenAs is what clients compare to find out which commands a server has.
const spokenAs = "1.10.0"

// maxSorted is how many scheduled tasks are looked at one by one, to find those that wait for another attempt.
const maxSorted = 10_000

type size struct {
	Size int64 `json:"size"`
}

// state is the answer to INFO.
type state struct {
	Now    string     `json:"now"`
	Clock  string     `json:"server_utc_time"`
	Tasks  tableInfo  `json:"faktory"`
	Server serverInfo `json:"server"`
}

type tableInfo struct {
	Queues    map[string]int64 `json:"queues"`
	Sets      map[string]int64 `json:"sets"`
	Older     map[string]size  `json:"tasks"` // the same, as libraries read it before Faktory 1.9
	Default   int64            `json:"default_size"`
	Enqueued  int64            `json:"total_enqueued"`
	Processed int64            `json:"total_processed"`
	Failures  int64            `json:"total_failures"`
	Count     int              `json:"total_queues"`
}

type serverInfo struct {
	Description string `json:"description"`
	Version     string `json:"faktory_version"`
	Uptime      int64  `json:"uptime"`
	Connections int64  `json:"connections"`
	Commands    int64  `json:"command_count"`
	Memory      uint64 `json:"used_memory_mb"`
}

// info counts the tasks in the queues that the client may watch.
func (c *conn) info(ctx context.Context, _ string) (reply, error) {
	if err := c.want(rights.Watch, auth.AnyQueue); err != nil {
		return nil, err
	}
	now := time.Now().UTC()
	out := state{
		Now: now.Format(time.RFC3339Nano), Clock: now.Format("15:04:05 UTC"), Tasks: tableInfo{Queues: map[string]int64{}},
		Server: serverInfo{
			Description: "Taskraft " + c.s.cfg.Version, Version: spokenAs, Uptime: int64(time.Since(c.s.began).Seconds()),
		},
	}
	scope, workers := c.caller.scope(rights.Watch), map[string]bool{}
	if scope.All() { // all tenants contribute to these figures
		out.Server.Connections, out.Server.Commands, out.Server.Memory = c.s.connections.Load(), c.s.commands.Load(), memory()>>20
		workers = c.s.connected()
	}
	err := c.s.readTold(ctx, scope, func(m stateview.View) {
		out.Tasks.count(m)
		for s := range m.Sessions() { // this master knows better which processes are connected to it
			if s.Labels["client"] == "faktory" && s.Worker != workerID(s.Boot, c.s.cfg.Name) {
				workers[s.Boot] = true
			}
		}
	})
	if err != nil {
		return nil, err
	}
	out.Tasks.Older["Workers"] = size{int64(len(workers))}
	return asJSON(out)
}

// connected returns the names of the processes that are connected to this master.
func (s *Server) connected() map[string]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	names := make(map[string]bool, len(s.processes))
	for key, p := range s.processes {
		if p.connection > 0 {
			names[key.wid] = true
		}
	}
	return names
}

func (t *tableInfo) count(m stateview.View) {
	var all [fsm.Cancelled + 1]int64
	for q := range m.Queues() {
		t.Queues[faktoryQueueName(q.Name)] = q.Counts[fsm.Ready]
		for s, n := range q.Counts {
			all[s] += n
		}
		t.Processed += int64(q.SubmittedTotal) - q.Unfinished()
	}
	retries := int64(0)
	if all[fsm.Scheduled] <= maxSorted {
		for task := range m.Sample().Find(&fsmpb.TaskFilter{States: []uint32{uint32(fsm.Scheduled)}}, 0) {
			if task.Attempts > 0 {
				retries++
			}
		}
	}
	t.Count, t.Default, t.Enqueued, t.Failures = len(t.Queues), t.Queues[defaultQueue], all[fsm.Ready], all[fsm.Dead]
	scheduled, working := all[fsm.Scheduled]-retries, all[fsm.Running]+all[fsm.Stopping]
	t.Sets = map[string]int64{"scheduled": scheduled, "retries": retries, "dead": all[fsm.Dead], "working": working}
	t.Older = map[string]size{"Scheduled": {scheduled}, "Retries": {retries}, "Dead": {all[fsm.Dead]}, "Busy": {working}, "Working": {working}}
}

// memory returns what this process has of the machine's, in bytes.
func memory() uint64 {
	sample := []metrics.Sample{{Name: "/memory/classes/total:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
