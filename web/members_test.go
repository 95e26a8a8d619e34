package web_test

import (
	"strings"
	"testing"
	"time"
)

func TestMembersAreNamedToEveryTokenAndNoStranger(t *testing.T) {
	k := startKeyed(t, 3)
	token := k.give("producer", "submit:mail")
	members := func(m *master, token, path string) string {
		resp := k.open(k.anybody, m, token, "GET", path, "")
		resp.Body.Close()
		return resp.Header.Get("Taskraft-Members")
	}
	over := time.After(2 * time.Minute)
	for _, m := range k.masters {
		for _, path := range []string{"/livez", "/v1/tasks/1"} {
			for got := ""; strings.Count(got, ",") != 2 || !strings.Contains(got, m.addr); got = members(m, token, path) {
				select {
				case <-time.After(10 * time.Millisecond):
				case <-over:
					t.Fatalf("%s%s names the members %q", m.addr, path, got)
				}
			}
			if got := members(m, "", path); got != "" {
				t.Errorf("%s tells a stranger of %s", path, got)
			}
		}
	}
}
