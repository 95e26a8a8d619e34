package faktory_test

import (
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"encoding/json"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/server/faktory"
)

// login connects and sends HELLO with a password, hashed as Faktory's specification requires.
func (m *testMaster) login(t *testing.T, password string) (*testClient, string) {
	t.Helper()
	return m.loginAs(t, "has-a-password", password)
}

func (m *testMaster) loginAs(t *testing.T, wid, password string) (*testClient, string) {
	t.Helper()
	c, hi := m.dial(t)
	var g struct {
		Iterations int    `json:"i"`
		Salt       string `json:"s"`
	}
	if err := json.Unmarshal([]byte(strings.TrimPrefix(hi, "+HI ")), &g); err != nil {
		t.Fatalf("%q: %v", hi, err)
	}
	hash := []byte(password + g.Salt)
	for range g.Iterations {
		sum := sha256.Sum256(hash)
		hash = sum[:]
	}
	return c, c.do(`HELLO {"v":2,"wid":"` + wid + `","pwdhash":"` + hex.EncodeToString(hash) + `"}`)
}

func staticPasswords(all ...string) func() []string { return func() []string { return all } }

func TestPassword(t *testing.T) {
	m := startMasters(t, 1, func(c *faktory.Config) { c.Passwords = staticPasswords("first one", "sésame") })[0]
	for _, good := range []string{"first one", "sésame"} {
		if c, got := m.login(t, good); got != "+OK" {
			t.Errorf("%s: %s", good, got)
		} else {
			c.expect("+OK", `PUSH {"jid":"12345678","jobtype":"a","args":[]}`)
		}
	}
	if c, got := m.login(t, "wrong"); !strings.HasPrefix(got, "-ERR Invalid password") || c.readReply() != "EOF" {
		t.Errorf("a wrong password: %s", got)
	}
	c, _ := m.dial(t)
	c.expect("-ERR Invalid password", `HELLO {"v":2}`)
	for hello, want := range map[string]string{``: "+OK", `"v":1,`: "+OK", `"v":2,`: "-ERR Invalid password"} { // version 1 hashes once
		c, hi := m.dial(t)
		_, salt, _ := strings.Cut(strings.TrimSuffix(hi, `"}`), `"s":"`)
		sum := sha256.Sum256([]byte("sésame" + salt))
		c.expect(want, `HELLO {`+hello+`"pwdhash":"`+hex.EncodeToString(sum[:])+`"}`)
	}
	c, _ = m.dial(t)
	c.expect("-ERR a line has at most", `HELLO {"v":2,"hostname":"`+strings.Repeat("x", 20<<10))
}

// createToken registers the token whose secret is line with the cluster.
func (m *testMaster) createToken(t *testing.T, name, line string, permissions ...string) {
	t.Helper()
	token, err := trust.ParseToken(line)
	if err != nil {
		t.Fatal(err)
	}
	id := token.ID()
	cluster := token.Cluster()
	sum := token.Sum()
	if _, err := taskraftv1.NewTokenServiceClient(m.api).CreateToken(auth.NewContext(t.Context(), m.root), &taskraftv1.CreateTokenRequest{
		Name: name, May: permissions, NewSecret: &taskraftv1.NewSecret{Id: id[:], ClusterKey: cluster[:], Sum: sum[:]},
	}); err != nil {
		t.Fatal(err)
	}
}

// With a cluster key, the port requires TLS and the password is a token.
func TestTokenAsPassword(t *testing.T) {
	key, err := trust.ParseKey(trust.NewKey())
	if err != nil {
		t.Fatal(err)
	}
	mails, other := trust.NewToken(key.Pin()), trust.NewToken(key.Pin())
	m := startMasters(t, 1, func(c *faktory.Config) {
		c.Negotiator, c.Passwords = newNegotiator(t, c.Name, key), staticPasswords(other, mails)
	})[0]
	plain, hi := m.dial(t)
	if !strings.Contains(hi, "requires TLS") || plain.readReply() != "EOF" {
		t.Errorf("in plain text: %s", hi)
	}
	m.tls = &tls.Config{InsecureSkipVerify: true} // the tests of the other ports cover the certificate
	if _, got := m.login(t, mails); !strings.Contains(got, "this cluster has no token") {
		t.Errorf("a token that the cluster does not know: %s", got)
	}
	m.createToken(t, "mails", mails, "submit:mail", "work:mail")
	c, got := m.login(t, mails)
	if got != "+OK" {
		t.Fatalf("with a token: %s", got)
	}
	c.expect("+OK", `PUSH {"jid":"12345678","jobtype":"a","args":[],"queue":"mail"}`)
	if j := c.fetch("mail"); j["jid"] != "12345678" {
		t.Errorf("fetched %v", j)
	}
	c.expect("+OK", `BEAT {"wid":"has-a-password"}`, `ACK {"jid":"12345678"}`)
	c.expect("-ERR NO_RIGHT: mails may submit to mail, not to default", `PUSH {"jid":"12345678","jobtype":"a","args":[]}`)
	c.expect("-ERR NO_RIGHT: mails may work for mail, not for default", `FETCH default`)
	c.expect("-ERR mails may not watch", `INFO`)
	c.expect("-ERR mails may not operate", `MUTATE {"cmd":"clear","target":"dead"}`)

	// The client learns nothing about other queues.
	if _, err := taskraftv1.NewTaskServiceClient(m.api).SubmitTask(auth.NewContext(t.Context(), m.root), &taskraftv1.SubmitTaskRequest{Task: &taskraftv1.TaskSpec{
		Queue: "payroll", Kind: "pay", Labels: map[string]string{"jid": "payroll-1"},
	}}); err != nil {
		t.Fatal(err)
	}
	for _, jid := range []string{"payroll-1", "taskraft-2", "taskraft-99"} {
		c.expect("+OK", `ACK {"jid":"`+jid+`"}`)
		c.expect("-ERR no job has the jid", `FAIL {"jid":"`+jid+`"}`)
	}
	c.expect("-ERR mails may not operate", `QUEUE PAUSE *`)

	tokens := taskraftv1.NewTokenServiceClient(m.api)
	root := auth.NewContext(t.Context(), m.root)
	if _, err := tokens.UpdateToken(root, &taskraftv1.UpdateTokenRequest{Name: "mails", May: []string{"watch"}}); err != nil {
		t.Fatal(err)
	}
	c.expect("{", `INFO`, `QUEUE LATENCY mail`)
	if _, err := tokens.RemoveToken(root, &taskraftv1.RemoveTokenRequest{Name: "mails"}); err != nil {
		t.Fatal(err)
	}
	if got := c.readReply(); !strings.HasPrefix(got, "-ERR token mails was revoked") || c.readReply() != "EOF" {
		t.Errorf("the idle connection of a revoked token: got %q, want the reason and EOF", got)
	}
}
