package web_test

import (
	"strings"
	"testing"
	"time"
)

func TestMembersHeaderRequiresAuthentication(t *testing.T) {
	k := startKeyedCluster(t, 3)
	token := k.createToken("producer", "submit:mail")
	members := func(m *testMaster, token, path string) string {
		resp := k.openRequest(k.anonClient, m, token, "GET", path, "")
		resp.Body.Close()
		return resp.Header.Get("Taskraft-Members")
	}
	timeout := time.After(2 * time.Minute)
	for _, m := range k.masters {
		for _, path := range []string{"/livez", "/v1/tasks/1"} {
			for got := ""; strings.Count(got, ",") != 2 || !strings.Contains(got, m.addr); got = members(m, token, path) {
				select {
				case <-time.After(10 * time.Millisecond):
				case <-timeout:
					t.Fatalf("%s%s names the members %q", m.addr, path, got)
				}
			}
			if got := members(m, "", path); got != "" {
				t.Errorf("%s tells a stranger of %s", path, got)
			}
		}
	}
}

func TestLivezNamesTheLeaderOnlyAfterAuthentication(t *testing.T) {
	k := startKeyedCluster(t, 1)
	m := k.masters[0]
	for token, want := range map[string]string{k.createToken("producer", "submit:mail"): "https://" + m.addr, "": ""} {
		resp := k.openRequest(k.anonClient, m, token, "GET", "/livez", "")
		resp.Body.Close()
		if got := resp.Header.Get("Taskraft-Leader"); got != want {
			t.Errorf("got the leader %q, want %q", got, want)
		}
	}
}
