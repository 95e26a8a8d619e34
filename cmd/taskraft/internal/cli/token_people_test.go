package cli

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestTokensOfPeopleAndPatterns(t *testing.T) {
	m := startTokenMaster(t)
	person := func(name string, addresses ...string) *taskraftv1.Token {
		return &taskraftv1.Token{Name: name, Issuer: "corp", Addresses: addresses, LoginTime: timestamppb.Now()}
	}
	m.tokens = []*taskraftv1.Token{
		person("e17@corp", "o'neil@example.com"), person("e18@corp", "o'neil@example.com"), person("e19@corp"),
		person("ada@example.com", "ada@example.com"), person("e20@corp", "ada@example.com"),
		{Name: "old", Issuer: "ci", Subject: "job-*"},
		{Name: "jobs", Issuer: "ci", Subject: "job*", SubjectIsPattern: true},
	}
	token := func(args string) runResult { return runIn(t, m.env(), "", strings.Fields("token "+args)...) }
	shows := func(args, want string) {
		t.Helper()
		if r := token(args); !strings.Contains(r.out, want) {
			t.Errorf("token %s does not show %q:\n%s", args, want, r.out)
		}
	}
	shows("list", "o'neil@example.com")
	shows("get old", "job-* (literal *)")
	shows("get jobs", "job*\n")
	token("get o'neil@example.com").wantCode(t, exit.NotFound, "several people have this address: e17@corp e18@corp")

	token("remove O'Neil@example.com --yes --pause-schedules").wantCode(t, exit.OK, "e17@corp revoked", "e18@corp revoked", "check them by name: e19@corp")
	token("remove o'neil@example.com --yes").wantCode(t, exit.NotFound, "check them by name: e19@corp")
	token("remove ada@example.com --exact --yes --pause-schedules").wantCode(t, exit.OK, "ada@example.com revoked")
	shows("get ada@example.com", "e20@corp")
	token("remove old --yes --pause-schedules").wantCode(t, exit.OK, "also matches the token jobs")
}
