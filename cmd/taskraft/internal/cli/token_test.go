package cli

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/internal/security/trust"
)

func TestTokenCreate(t *testing.T) {
	m := startTokenMaster(t)
	r := runIn(t, m.env(), "", "token", "create", "builder", "--may", "work:build,test", "--may", "watch", "--expires", "90d", "--from", "10.1.2.3/8,192.0.2.7")
	r.wantCode(t, exit.OK, "secret, shown once")
	line, rest, _ := strings.Cut(r.out, "\n")
	if want := "TASKRAFT_MASTERS=" + m.addr + "\n"; rest != want {
		t.Errorf("the second line is %q, want %q", rest, want)
	}
	token, err := trust.ParseToken(strings.TrimPrefix(line, "TASKRAFT_TOKEN="))
	if err != nil {
		t.Fatal(err)
	}
	if sum := token.Sum(); !slices.Equal(m.sums["builder"][0], sum[:]) || token.Cluster() != m.pin {
		t.Errorf("the masters were told of another secret than %s", token)
	}
	shown := runIn(t, m.env(), "", "token", "get", "builder")
	for _, want := range []string{"work:build,test", "watch", "10.0.0.0/8 192.0.2.7/32", "root:test", token.ID().String()} {
		if !strings.Contains(shown.out, want) {
			t.Errorf("token get does not say %q:\n%s", want, shown.out)
		}
	}
	runIn(t, m.env(), "", "token", "create", "builder", "--may", "work").wantCode(t, exit.Conflict, "there is a token builder already", "taskraft token renew")

	var made struct {
		Secret  string
		Masters []string
		Token   struct{ Name string }
	}
	if err := json.Unmarshal([]byte(runIn(t, m.env(), "", "token", "create", "ci", "--may", "submit", "-o", "json").out), &made); err != nil {
		t.Fatal(err)
	}
	if _, err := trust.ParseToken(made.Secret); err != nil || made.Token.Name != "ci" || !slices.Equal(made.Masters, []string{m.addr}) {
		t.Errorf("-o json has %+v, %v", made, err)
	}
}

func TestTokenListAllowRenewRemove(t *testing.T) {
	m := startTokenMaster(t)
	first := m.createToken(t, "ci", "submit:mail")
	may := func() string { return strings.Join(m.tokens[0].GetMay(), " ") }
	for _, step := range []struct {
		args []string
		want string
	}{
		{[]string{"--may", "submit:build", "--may", "watch"}, "submit:build,mail watch"},
		{[]string{"--expires", "7d"}, "submit:build,mail watch"},
		{[]string{"--rate", "20/s"}, "submit:build,mail watch"},
		{[]string{"--may", "work", "--only"}, "work"},
	} {
		runIn(t, m.env(), "", append([]string{"token", "allow", "ci"}, step.args...)...).wantCode(t, exit.OK)
		if may() != step.want {
			t.Errorf("after %v it may %q, want %q", step.args, may(), step.want)
		}
	}
	if m.tokens[0].GetExpireTime() == nil {
		t.Error("it has no end")
	}
	runIn(t, m.env(), "", "token", "allow", "ci", "--expires", "never").wantCode(t, exit.OK)
	if m.tokens[0].GetExpireTime() != nil {
		t.Error("it still ends")
	}

	if got := runIn(t, m.env(), "", "token", "get", "ci"); !strings.Contains(got.out, "20/s") {
		t.Errorf("the token's rate is not shown:\n%s", got.out)
	}
	if got := runIn(t, m.env(), "", "token", "allow", "ci", "--rate", "none"); got.code != exit.OK || m.tokens[0].GetRate() != 0 {
		t.Errorf("it still has the rate %d:\n%s", m.tokens[0].GetRate(), got.errOut)
	}

	m.tokens[0].ClusterKeys = []string{"7qabcdef"}
	if list := runIn(t, m.env(), "", "token", "list"); !strings.Contains(list.out, "old key") || !strings.Contains(list.out, "never") {
		t.Errorf("the list does not say that the token has an old key:\n%s", list.out)
	}
	renewed := runIn(t, m.env(), "", "token", "renew", "ci")
	renewed.wantCode(t, exit.OK, "the previous secret is valid until")
	if strings.Contains(renewed.out, first) || !strings.Contains(renewed.out, "TASKRAFT_TOKEN=tktok1_") {
		t.Errorf("token renew prints\n%s", renewed.out)
	}
	if list := runIn(t, m.env(), "", "token", "list"); !strings.Contains(list.out, "old key, renewed") {
		t.Errorf("after it was renewed:\n%s", list.out)
	}
	if r := runIn(t, m.env(), "", "token", "renew", "ci", "--now"); r.code != exit.OK || strings.Contains(r.errOut, "former") {
		t.Errorf("--now ends with %d:\n%s", r.code, r.errOut)
	}
	if list := runIn(t, m.env(), "", "token", "list"); strings.Contains(list.out, "old key") {
		t.Errorf("without the former secret:\n%s", list.out)
	}

	runIn(t, m.env(), "", "token", "remove", "ci").wantCode(t, exit.Error, "revoke token ci?", "--yes")
	runIn(t, m.env(), "", "token", "remove", "ci", "--yes", "--pause-schedules").wantCode(t, exit.OK, "token ci revoked")
	if !slices.Equal(m.paused, []string{"ci"}) {
		t.Errorf("schedules of %q are paused", m.paused)
	}
	for _, verb := range []string{"remove", "get", "allow --may=work", "renew"} {
		args := append(strings.Fields("token "+verb), "ci")
		runIn(t, m.env(), "", args...).wantCode(t, exit.NotFound, "there is no token ci", "taskraft token list")
	}
	runIn(t, m.env(), "", "token", "list").wantCode(t, exit.OK, "no tokens: see taskraft token create --help")
}

// With --out, the secret is written to a file and never printed. Renewing the token replaces the
// secret in that file.
func TestTokenInAFile(t *testing.T) {
	m, file := startTokenMaster(t), filepath.Join(t.TempDir(), "w1.token")
	create := []string{"token", "create", "w1", "--may", "work", "--out", file}
	r := runIn(t, m.env(), "", create...)
	r.wantCode(t, exit.OK)
	if want := "TASKRAFT_TOKEN_FILE=" + file + "\nTASKRAFT_MASTERS=" + m.addr + "\n"; r.out != want {
		t.Errorf("got %q, want %q", r.out, want)
	}
	first, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	wantQueue(t, runIn(t, m.env(), "", "queue", "list", "-o", "name", "--token-file", file), "of-w1")
	runIn(t, m.env(), "", create...).wantCode(t, exit.Conflict, "exists")
	runIn(t, m.env(), "", "token", "renew", "w1", "--out", file).wantCode(t, exit.OK)
	if second, err := os.ReadFile(file); err != nil || string(second) == string(first) {
		t.Errorf("after token renew the file has the same token, or none: %v", err)
	}
	other := filepath.Join(t.TempDir(), "w1.token")
	runIn(t, m.env(), "", "token", "create", "w1", "--may", "work", "--out", other).wantCode(t, exit.Conflict, "a token w1 already")
	if _, err := os.Stat(other); !os.IsNotExist(err) {
		t.Errorf("a refused call leaves a file: %v", err)
	}
	if err := os.Chmod(file, 0o644); err != nil {
		t.Fatal(err)
	}
	runIn(t, m.env(), "", "token", "renew", "w1", "--out", file).wantCode(t, exit.Data, "all users can read the token")
	runIn(t, m.env(), "", "queue", "list", "--token-file", file).wantCode(t, exit.Usage, "all users can read the token", "chmod 600")
}

// A mistyped role, expiry time, address range or rate gets an error that shows the intended form.
func TestTokenCreateExplainsMistypedArguments(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	for _, tt := range []struct{ args, want string }{
		{"ci", "--may: missing"},
		{"--may submit", "argument NAME: missing"},
		{"ci --may submit mail", "as in --may submit:mail"},
		{"ci --may sumbit:mail", "did you mean submit:mail?"},
		{"ci --may Submit", "did you mean submit?"},
		{"ci --may submit=mail", "write submit:mail"},
		{"ci --may submit,work", "write --may submit --may work"},
		{"ci --may root", "no such role (got \"root\", want watch, read, operate, submit, command, work, signal, backup, admin)"},
		{"ci --may admin:mail", "cannot be limited to queues"},
		{"ci --may submit:Mail", "names no queue"},
		{"ci --may submit:", "is missing after the colon"},
		{"ci --may work --expires 90", "not a duration with a unit"},
		{"ci --may work --expires 2020-01-01T00:00:00Z", "the time is in the past"},
		{"ci --may work --expires 2030-01-01", "a date without a time and a zone"},
		{"ci --may work --from 10.0.0", "not an IP address range"},
		{"CI --may work", "not a valid token name"},
		{"ci --may submit --rate 100", "not a task rate (got \"100\", want N/s, as in 100/s"},
		{"ci --may submit --rate 100/m", "not a task rate"},
		{"ci --may submit --rate 0/s", "not a task rate"},
		{"ci --may submit --rate 2000000/s", "up to 1000000/s"},
	} {
		run(t, append([]string{"token", "create"}, strings.Fields(tt.args)...)...).wantCode(t, exit.Usage, tt.want)
	}
	run(t, "token", "create", "ci", "--may", "work", "--masters", "127.0.0.1:1").wantCode(t, exit.Usage, "tokens require a cluster key", "--cluster-key-file")
	run(t, "token", "allow", "ci", "--only").wantCode(t, exit.Usage, "--may: missing")
}

func TestTokenCompletion(t *testing.T) {
	m := startTokenMaster(t)
	m.createToken(t, "builder", "work")
	for line, want := range map[string]string{
		"token get ":              "builder :4",
		"token create ":           ":4",
		"token create x --may su": "submit :4",
	} {
		if got := completions(t, m.env(), line); got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}
