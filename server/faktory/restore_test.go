package faktory_test

import (
	"bytes"
	"testing"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/lab/localcluster"
)

func TestConnectionSurvivesRestore(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	old := startMasters(t, 1, nil)[0]
	c := old.dialWorker(t, "w")
	c.expect("+OK", `PUSH {"jid":"kept-0001","jobtype":"a","args":[]}`)
	c.fetch("default")
	var file bytes.Buffer
	if _, err := old.node.Backup(t.Context(), 0, &file); err != nil {
		t.Fatal(err)
	}
	raft, err := localcluster.FreeAddress()
	if err != nil {
		t.Fatal(err)
	}
	m := runMaster(t, []cluster.Peer{{Name: "n1", Raft: raft}}, 0, nil, func(cfg *cluster.Config) { cfg.AwaitRestore = true })
	for l, changed := m.node.Leader(); !l.Self; l, changed = m.node.Leader() {
		<-changed
	}
	c = m.dialWorker(t, "w")
	c.expect("-", `ACK {"jid":"kept-0001"}`)
	if _, err := m.node.Restore(t.Context(), &file); err != nil {
		t.Fatal(err)
	}
	c.expect("+OK", `PUSH {"jid":"next-0001","jobtype":"a","args":[]}`)
	for _, jid := range []string{"kept-0001", "next-0001"} {
		if job := c.fetch("default"); job["jid"] != jid {
			t.Errorf("got the job %v, want %s", job, jid)
		}
		c.expect("+OK", `ACK {"jid":"`+jid+`"}`)
	}
}
