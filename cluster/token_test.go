package cluster

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/taskraft/taskraft/cluster/upkeep/restore"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func (c *testCluster) setToken(name string) {
	c.t.Helper()
	r, _ := c.propose(&fsmpb.Command{Principal: "client:test", Kind: &fsmpb.Command_SetToken{SetToken: &fsmpb.SetToken{
		Name: name, Rights: []string{"submit"}, Secrets: []*fsmpb.TokenSecret{{Id: []byte(name), Sum: []byte(name)}},
	}}})
	if r.Outcome != fsm.Accepted {
		c.t.Fatalf("set token %s: %v", name, r.Outcome)
	}
}

// tokenNames returns the names of the tokens in a node's state, formatted as a list.
func tokenNames(n *Node) string {
	var names []string
	known, _ := n.Tokens()
	for t := range known.All() {
		names = append(names, t.Name)
	}
	return fmt.Sprint(names)
}

// Every master learns of a new token. A restore drops the backup's tokens unless KeepTokens is set,
// and never drops the cluster's own tokens.
func TestRestoreTokens(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	old := newTestCluster(t, 1, nil)
	old.startAll()
	old.setToken("ci")
	var file bytes.Buffer
	if _, err := old.nodes[0].Backup(t.Context(), 0, &file); err != nil {
		t.Fatal(err)
	}
	for keep, want := range map[bool]string{false: "[admin]", true: "[admin ci]"} {
		c := newTestCluster(t, 3, nil)
		c.startAll()
		c.setToken("admin")
		for _, n := range c.nodes {
			eventually(t, "every master knows the token", func() bool { return tokenNames(n) == "[admin]" })
		}
		_, changed := c.nodes[c.follower()].Tokens()
		if _, err := c.nodes[c.leader()].RestoreWith(t.Context(), bytes.NewReader(file.Bytes()), restore.Options{KeepTokens: keep}); err != nil {
			t.Fatal(err)
		}
		<-changed
		for _, n := range c.nodes {
			eventually(t, fmt.Sprintf("keep %v: %s knows %s", keep, n.cfg.Name, want), func() bool { return tokenNames(n) == want })
		}
		c.checkDigestsEqual()
	}
}
