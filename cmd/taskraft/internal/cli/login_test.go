package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// emptyHomeEnv returns an environment that sets only HOME, to an empty directory.
func emptyHomeEnv(t *testing.T) []string { return []string{"HOME=" + t.TempDir()} }

// wantQueue checks the output of `queue list -o name` from a tokenMaster, which names its only
// queue after the caller's credentials.
func wantQueue(t *testing.T, r runResult, name string) {
	t.Helper()
	r.wantCode(t, exit.OK)
	if strings.TrimSpace(r.out) != name {
		t.Errorf("the masters know the caller by %q, want %q", strings.TrimSpace(r.out), name)
	}
}

func TestLogin(t *testing.T) {
	prod, test := startTokenMaster(t), startTokenMaster(t)
	env := emptyHomeEnv(t)
	pasted := runIn(t, prod.env(), "", "token", "create", "ada", "--may", "read").out
	in := runIn(t, env, pasted, "login", "prod")
	in.wantCode(t, exit.OK, "logged in as ada, which may read", "contexts.yaml")
	wantQueue(t, runIn(t, env, "", "queue", "list", "-o", "name"), "of-ada")
	runIn(t, env, test.createToken(t, "bob", "admin")+"\n", "login", "--masters", test.addr).wantCode(t, exit.OK)
	wantQueue(t, runIn(t, env, "", "queue", "list", "-o", "name"), "of-bob")

	list := runIn(t, env, "", "context")
	for _, want := range []string{"prod", "default", prod.addr, test.addr} {
		if !strings.Contains(list.out, want) {
			t.Errorf("taskraft context does not show %s:\n%s", want, list.out)
		}
	}
	runIn(t, env, "", "context", "prod").wantCode(t, exit.OK, "switched to context prod")
	who := runIn(t, env, "", "whoami")
	for _, want := range []string{"client:ada", "read", "context prod"} {
		if !strings.Contains(who.out, want) {
			t.Errorf("whoami does not say %q:\n%s", want, who.out)
		}
	}
	runIn(t, env, "", "token", "create", "x", "--may", "work").wantCode(t, exit.Conflict, "create token: ada may not do this\n  hint: ask an administrator to run: taskraft token allow ada --may admin\n")
	if got := runIn(t, env, "", "__complete", "context", "d"); !strings.HasPrefix(got.out, "default\n") {
		t.Errorf("context d is completed to %q", got.out)
	}

	runIn(t, env, "", "context", "none").wantCode(t, exit.NotFound, "there is no context none")
	runIn(t, env, "", "logout").wantCode(t, exit.OK, "context prod deleted")
	runIn(t, env, "", "logout").wantCode(t, exit.NotFound, "no context is in use")
	runIn(t, env, "", "logout", "default").wantCode(t, exit.OK)
	for _, text := range []string{runIn(t, env, "", "context").out, in.out + in.errOut, list.out, who.out} {
		if strings.Contains(text, "tktok1_") {
			t.Errorf("a secret is shown:\n%s", text)
		}
	}
}

func TestLoginRejectsInvalidCredentials(t *testing.T) {
	m, other := startTokenMaster(t), startTokenMaster(t)
	line, env := m.createToken(t, "ada", "read"), emptyHomeEnv(t)
	for _, tt := range []struct {
		name, in, at string
		code         int
		want         string
	}{
		{"nothing", "", m.addr, exit.Usage, "not a token"},
		{"cut", line[:30], m.addr, exit.Usage, "truncated or corrupted"},
		{"a cluster key", trust.NewKey(), m.addr, exit.Usage, "not a token"},
		{"more than that", line + "\nPATH=/bin", m.addr, exit.Usage, "more than a token and master addresses"},
		{"another cluster's", line, other.addr, exit.NotTrusted, "has cluster key " + other.pin.Short()},
		{"an unknown one", trust.NewToken(m.pin), m.addr, exit.NotTrusted, "is not known here"},
	} {
		r := runIn(t, env, tt.in, "login", "--masters", tt.at)
		if r.code != tt.code || !strings.Contains(r.errOut, tt.want) || strings.Contains(r.errOut, line[8:20]) {
			t.Errorf("%s: code %d, want %d and %q:\n%s", tt.name, r.code, tt.code, tt.want, r.errOut)
		}
	}
	runIn(t, env, "", "login", line).wantCode(t, exit.Usage, "this is a token, and other users can see command-line arguments")
	runIn(t, nil, line, "login").wantCode(t, exit.Usage, "HOME is not set")
	if _, err := os.Stat(filepath.Join(strings.TrimPrefix(env[0], "HOME="), ".config")); !os.IsNotExist(err) {
		t.Errorf("a refused login leaves something: %v", err)
	}
}

// If several cluster keys or tokens are configured, a flag overrides a variable, a variable
// overrides the configuration file, and that file overrides the context.
func TestCredentialPrecedence(t *testing.T) {
	m := startTokenMaster(t)
	env := emptyHomeEnv(t)
	line := func(name string) string { return m.createToken(t, name, "read") }
	runIn(t, env, line("context"), "login", "--masters", m.addr).wantCode(t, exit.OK)
	file := writeTempFile(t, "a.token", "# for the test\n"+line("file")+"\n")
	variable := "TASKRAFT_TOKEN=" + line("variable")
	settings := writeTempFile(t, "taskraft.yaml", "token_file: "+file)
	keyed := writeTempFile(t, "key.yaml", "cluster_key_file: "+m.keyFile)
	for _, tt := range []struct {
		name string
		env  []string
		args string
		want string // the queue name that identifies the caller, or the error
	}{
		{"the context", nil, "", "of-context"},
		{"its master", nil, "--masters " + m.addr, "of-context"},
		{"a file of settings", nil, "--config " + settings, "of-file"},
		{"a variable", []string{variable}, "--config " + settings, "of-variable"},
		{"a flag", []string{variable}, "--token-file " + file, "of-file"},
		{"a file's key and the context", nil, "--config " + keyed, "of-the-cluster-key"},
		{"a flag's key and a variable", []string{variable}, "--cluster-key-file " + m.keyFile, "of-the-cluster-key"},
		{"two variables", []string{variable, "TASKRAFT_CLUSTER_KEY_FILE=" + m.keyFile}, "", "TASKRAFT_CLUSTER_KEY_FILE and TASKRAFT_TOKEN: both provide credentials"},
		{"two flags", nil, "--token-file " + file + " --cluster-key-file " + m.keyFile, "--cluster-key-file and --token-file: both provide credentials"},
		{"an empty variable", []string{"TASKRAFT_TOKEN="}, "", "TASKRAFT_TOKEN: set but empty"},
		{"a damaged token", []string{variable[:40]}, "", "env TASKRAFT_TOKEN: read the token: it is truncated"},
		{"a key in place of a token", nil, "--token-file " + m.keyFile, "not a token"},
	} {
		r := runIn(t, append(tt.env, env...), "", append([]string{"queue", "list", "-o", "name"}, strings.Fields(tt.args)...)...)
		if got := strings.TrimSpace(r.out); strings.HasPrefix(tt.want, "of-") && got != tt.want {
			t.Errorf("%s: the masters know the caller by %q, want %q\n%s", tt.name, got, tt.want, r.errOut)
		} else if !strings.HasPrefix(tt.want, "of-") {
			r.wantCode(t, exit.Usage, tt.want)
		}
	}
	shown := runIn(t, append(env, variable), "", "config", "show", "--origin").out
	for _, want := range []string{"env TASKRAFT_TOKEN", "context default"} {
		if !strings.Contains(shown, want) {
			t.Errorf("config show does not say %q:\n%s", want, shown)
		}
	}
	if strings.Contains(shown, "tktok1_") {
		t.Errorf("config show shows a secret:\n%s", shown)
	}
}

// A contexts file that cannot be read fails only the commands that would use it.
func TestUnreadableContextFailsOnlyWhenUsed(t *testing.T) {
	m := startTokenMaster(t)
	env := emptyHomeEnv(t)
	runIn(t, env, m.createToken(t, "ada", "read"), "login", "--masters", m.addr).wantCode(t, exit.OK)
	path := filepath.Join(strings.TrimPrefix(env[0], "HOME="), ".config", "taskraft", "contexts.yaml")
	if err := os.Chmod(path, 0o644); err != nil {
		t.Fatal(err)
	}
	runIn(t, env, "", "queue", "list").wantCode(t, exit.Usage, "its tokens are readable by other users", "chmod 600")
	runIn(t, env, "", "version").wantCode(t, exit.OK)
	runIn(t, []string{"HOME=" + path}, "", "config", "show").wantCode(t, exit.OK)
	wantQueue(t, runIn(t, append(env, m.env()...), "", "queue", "list", "-o", "name"), "of-the-cluster-key")
}

func TestMasterRejectsToken(t *testing.T) {
	runIn(t, []string{"TASKRAFT_TOKEN=tktok1_a"}, "", validMasterArgs(t)...).wantCode(t, exit.Usage, "TASKRAFT_TOKEN: a master needs the cluster key")
	run(t, validMasterArgs(t, "--token-file", "x")...).wantCode(t, exit.Usage, "unknown flag --token-file")
}
