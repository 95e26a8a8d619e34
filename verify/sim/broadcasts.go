package sim

import (
	"maps"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/verify/model"
)

// makeBroadcast turns a spec into a broadcast that selects all, some or none of the workers.
func (c *client) makeBroadcast(s *fsmpb.TaskSpec) {
	env := c.env
	s.Require, s.ConcurrencyKey = nil, ""
	s.Broadcast = &fsmpb.BroadcastSpec{Patience: second + env.rng.Int64N(15*second), Late: env.chance(0.4)}
	switch p := env.rng.Float64(); {
	case p < 0.1:
		s.Broadcast.Patience = minute
	// Use the long default timeout, but not if the broadcast accepts late joiners. It would then
	// stay open until its deadline, and the end of the simulation would have to wait for that.
	case p < 0.12 && !s.Broadcast.Late:
		s.Broadcast.Patience = 0
	}
	if env.chance(0.5) {
		s.Broadcast.Require = 1 + env.rng.Uint32N(3)
	}
	switch p := env.rng.Float64(); {
	case p < 0.6:
		s.Broadcast.Selector = []*fsmpb.Label{{Key: "role", Value: roleLabels[env.rng.IntN(len(roleLabels))]}}
	case p < 0.7:
		s.Broadcast.Selector = []*fsmpb.Label{{Key: "role", Value: "web"}, {Key: "gpu", Value: "a100"}}
	}
}

// roleLabels are the values of the workers' label "role". Initially no worker has the last one.
var roleLabels = []string{"web", "db", "spare"}

// broadcastOperatorCommand returns a command that cancels, retries or deletes broadcasts or targets.
func (c *client) broadcastOperatorCommand() *fsmpb.Command {
	env := c.env
	var ids []uint64
	for t := range env.table.TasksBefore(0) {
		if t.Extras != nil && (t.Extras.Broadcast != nil || (t.Extras.Target != nil && env.chance(0.3))) && env.chance(0.4) {
			ids = append(ids, t.ID)
		}
		if len(ids) > env.rng.IntN(3) {
			break
		}
	}
	switch p := env.rng.Float64(); {
	case p < 0.25:
		return &fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: ids}}}
	case p < 0.75:
		return &fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: ids}}}
	}
	return &fsmpb.Command{Kind: &fsmpb.Command_Delete{Delete: &fsmpb.Delete{Tasks: ids}}}
}

// relabel gives the worker a random "role" label, and reports it if the worker has a session.
func (w *worker) relabel() {
	w.labels = maps.Clone(w.labels)
	w.labels["role"] = roleLabels[w.env.rng.IntN(len(roleLabels))]
	if w.alive && w.session != 0 {
		c := &fsmpb.Command{Kind: &fsmpb.Command_UpdateSession{UpdateSession: &fsmpb.UpdateSession{Session: w.session, Labels: w.labels}}}
		w.sendCommand(c, w.boot(), func(fsm.Result) {})
	}
}

// coverBroadcast records the coverage of broadcasts and their targets.
func (env *simEnv) coverBroadcast(e fsm.Event, c *fsmpb.Command) {
	switch x := e.Task.Extras; {
	case x == nil:
	case x.Target != nil:
		env.coverTarget(e)
	case x.Broadcast == nil:
	case e.Kind == fsm.TaskFinished:
		env.coverBroadcastOutcome(e.Task)
	case e.Kind == fsm.TaskTrimmed && c.GetDelete() != nil && x.Broadcast.Targets > 0:
		env.cover["broadcast deleted with its targets"]++
	case e.Task.State != fsm.Running:
	case e.Kind == fsm.TaskSubmitted:
		env.cover["broadcast opened"]++
	case e.Kind == fsm.TaskReady && e.Task.Generation == 1:
		env.cover["broadcast opened when its time had come"]++
	}
}

// coverBroadcastOutcome records the coverage of a finished broadcast.
func (env *simEnv) coverBroadcastOutcome(t *fsm.Task) {
	b := t.Extras.Broadcast
	switch {
	case t.State == fsm.Succeeded && b.Open() > 0:
		env.cover["broadcast acknowledged by enough"]++
	case t.State == fsm.Succeeded && b.Late && b.Require == 0:
		env.cover["broadcast acknowledged by all at its deadline"]++
	case t.State == fsm.Succeeded:
		env.cover["broadcast acknowledged"]++
	case t.State == fsm.Dead:
		env.cover["broadcast dead of "+t.Reason]++
	case b.Targets > 0:
		env.cover["broadcast cancelled with its targets"]++
	}
	switch {
	case t.Extras.Batch != 0:
		env.cover["broadcast in a batch"]++
	case t.Extras.Schedule != "":
		env.cover["broadcast of a schedule"]++
	}
}

// coverTarget records the coverage of an event of a target, which is the task that a broadcast
// creates for one worker.
func (env *simEnv) coverTarget(e fsm.Event) {
	t := e.Task
	broadcast, _ := env.table.Task(t.Extras.Target.Broadcast)
	s := env.table.Session(e.Session)
	switch {
	case e.Kind == fsm.TaskAssigned && e.Cause != fsm.CauseNone:
		env.cover["target taken back"]++
	case e.Kind == fsm.TaskAssigned:
		if s != nil && s.Held > s.Slots {
			env.cover["target beside full slots"]++
		}
		if s != nil && s.Drained {
			env.cover["target at a drained worker"]++
		}
		if n := len(t.Ended); n > 0 && t.Ended[n-1].Boot != t.Boot {
			env.cover["target given to a new process"]++
		}
	case e.Kind == fsm.TaskSubmitted && broadcast != nil && broadcast.State == fsm.Running && broadcast.StartedAt < t.SubmittedAt:
		env.cover["late joiner"]++
	case e.Kind == fsm.TaskSubmitted && broadcast != nil && broadcast.State == fsm.Succeeded && broadcast.FinishedAt < t.SubmittedAt:
		env.cover["late joiner after enough"]++
	case e.Kind == fsm.TaskFinished && t.State == fsm.Succeeded:
		env.cover["target acked"]++
	case e.Kind == fsm.TaskFinished && t.State == fsm.Dead:
		env.cover["target dead of "+t.Reason]++
	case e.Kind == fsm.TaskFinished && (t.Reason == fsm.ReasonGone || t.Reason == fsm.ReasonDeadline):
		env.cover["target cancelled: "+t.Reason]++
	}
}

// coverBroadcastRetry records the coverage of retries of broadcasts and targets.
func (env *simEnv) coverBroadcastRetry(c *fsmpb.Retry, r model.Result) {
	if c == nil {
		return
	}
	for i, o := range r.Outcomes {
		switch t, _ := env.table.Task(c.GetTasks()[i]); {
		case o != "ACCEPTED" || t == nil || t.Extras == nil:
		case t.Extras.Broadcast != nil && t.Extras.Broadcast.Targets > 0:
			env.cover["broadcast retried for its targets"]++
		case t.Extras.Broadcast != nil:
			env.cover["broadcast retried with a new audience"]++
		case t.Extras.Target != nil:
			env.cover["target retried"]++
		}
	}
}
