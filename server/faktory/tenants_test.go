package faktory_test

import (
	"crypto/tls"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/server/faktory"
)

// TestTenantsSeeNothingOfEachOther sends every command as each of two tenants, and checks that no
// reply mentions the other tenant.
func TestTenantsSeeNothingOfEachOther(t *testing.T) {
	key, err := trust.ParseKey(trust.NewKey())
	if err != nil {
		t.Fatal(err)
	}
	names, tokens := []string{"acme", "globex"}, []string{trust.NewToken(key.Pin()), trust.NewToken(key.Pin())}
	m := startMasters(t, 1, func(c *faktory.Config) {
		c.Negotiator, c.Passwords = newNegotiator(t, c.Name, key), staticPasswords(tokens...)
	})[0]
	m.tls = &tls.Config{InsecureSkipVerify: true}
	var clients []*testClient
	for i, name := range names {
		m.createToken(t, name, tokens[i], "operate:"+name+"*", "submit:"+name+"*", "work:"+name+"*")
		c, _ := m.loginAs(t, name+"-process", tokens[i])
		clients = append(clients, c)
	}
	const job = `"jobtype":"$us-kind","args":["$us-secret"],"queue":"$us-mail"`
	played := make(map[string]bool)
	for _, step := range []struct{ line, want string }{
		{`PUSH {"jid":"$us-first",` + job + `}`, "+OK"},
		{`PUSHB [{"jid":"$us-second",` + job + `}]`, "{}"},
		{`PUSH {"jid":"$us-first","jobtype":"a","args":[],"queue":"$them-mail"}`, "NO_RIGHT"},
		{`INFO`, `"queues":{"$us-mail":2}`},
		{`INFO`, `"total_enqueued":2,`},
		{`FETCH $them-mail`, "NO_RIGHT"},
		{`FETCH $us-mail`, "$us-secret"},
		{`INFO`, `"Workers":{"size":0}`},
		{`BEAT {"wid":"$them-process"}`, "+OK"},
		{`FAIL {"jid":"$us-first","message":"$us-secret"}`, "+OK"},
		{`FETCH $us-mail`, "$us-second"},
		{`FAIL {"jid":"$them-second"}`, "no job has the jid"},
		{`ACK {"jid":"$them-second"}`, "+OK"},
		{`INFO`, `"working":1`},
		{`PUSH {"jid":"$them-second",` + job + `}`, "+OK"},
		{`INFO`, `"queues":{"$us-mail":1}`},
		{`QUEUE LATENCY $us-mail`, `{"$us-mail":`},
		{`QUEUE LATENCY $them-mail`, "may watch $us*, not"},
		{`QUEUE PAUSE *`, "+OK"},
		{`QUEUE REMOVE $them-mail`, "NO_RIGHT"},
		{`MUTATE {"cmd":"clear","target":"retries"}`, "not all queues"},
		{`FLUSH`, "not all queues"},
		{`BATCH STATUS 1`, "not supported"},
		{`TRACK GET $us-first`, "not supported"},
		{`END`, "+OK"},
	} {
		played[strings.Fields(step.line)[0]] = true
		for i, c := range clients {
			fill := strings.NewReplacer("$us", names[i], "$them", names[1-i]).Replace
			got := c.do(fill(step.line))
			told := got
			for _, echo := range []string{"$them-mail", "$them-second"} {
				if strings.Contains(step.line, echo) {
					told = strings.ReplaceAll(told, fill(echo), "")
				}
			}
			if !strings.Contains(got, fill(step.want)) || strings.Contains(told, names[1-i]) {
				t.Errorf("%s, %s: got %s, want %s and nothing of the other tenant", names[i], fill(step.line), got, fill(step.want))
			}
		}
	}
	for verb := range faktory.Commands {
		if !played[verb] {
			t.Errorf("%s was not played: add a step", verb)
		}
	}
}
