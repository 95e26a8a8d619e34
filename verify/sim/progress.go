package sim

import "github.com/taskraft/taskraft/fsm/fsmpb"

// saveProgressCommand saves progress for random tasks: for one of the past attempts of a task, or
// for its current attempt, which must be ignored.
func (c *client) saveProgressCommand() *fsmpb.Command {
	env := c.env
	save := new(fsmpb.SaveProgress)
	for _, id := range c.randomTaskIDs() {
		p := &fsmpb.AttemptProgress{Task: id, Done: env.rng.Uint64N(100), Total: 100, Message: "importing", At: env.now}
		if t, _ := env.table.Task(id); t != nil {
			p.Fence = t.Fence
			if i := env.rng.IntN(len(t.Ended) + 1); i < len(t.Ended) {
				p.Fence = t.Ended[i].Fence
			}
		}
		save.Items = append(save.Items, p)
	}
	return &fsmpb.Command{Kind: &fsmpb.Command_SaveProgress{SaveProgress: save}}
}
