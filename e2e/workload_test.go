package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/server/sso/ssotest"
)

// jwtLeeway is how long the masters accept a JWT after its expiry time.
const jwtLeeway = time.Minute

// addIssuer registers an issuer and a token for workloadSubject. It returns a function that signs a
// JWT which the masters accept for the given duration.
func (p *workloadPod) addIssuer() func(time.Duration) string {
	provider := ssotest.New("https://issuer.test")
	must(p.t, os.WriteFile(p.path("keys"), []byte(provider.Keys()), 0o600))
	p.runAsAdmin(`taskraft issuer set k8s --url https://issuer.test --audience taskraft --keys keys
taskraft token create mailer --may admin --may work --issuer k8s --subject ` + workloadSubject)
	return func(validFor time.Duration) string {
		return provider.Sign(ssotest.Claims{"sub": workloadSubject, "exp": time.Now().Add(validFor - jwtLeeway).Unix()})
	}
}

// checkSurvivesJWTExpiry starts workers and clients with JWTs that are valid for two seconds. It
// then stops the rotation until every worker has logged the expiry, provides a new JWT, and checks
// that the tasks succeed.
func (p *workloadPod) checkSurvivesJWTExpiry(sign func(time.Duration) string, languages ...string) {
	ctx := withTimeout(p.t, 2*time.Minute)
	p.projectToken(sign(2 * time.Second))
	p.startWorkloads(languages...)
	must(p.t, localcluster.Poll(ctx, 200*time.Millisecond, "the tasks run", func() bool {
		p.projectToken(sign(2 * time.Second))
		return p.haveTasksStarted()
	}))
	must(p.t, localcluster.Poll(ctx, 100*time.Millisecond, "the workers log the expiry", func() bool {
		return !slices.ContainsFunc(languages, func(l string) bool {
			// the Go worker logs only the first rejection in each minute, which may be that of a
			// closing stream
			log := mustReadFile(p.t, p.path(l+".log"))
			return !strings.Contains(log, "expired at") && !strings.Contains(log, "the masters reject the JWT")
		})
	}))
	p.projectToken(sign(time.Hour))
	p.finishAndCheck()
}

func TestWorkloadJWTsInAllSDKs(t *testing.T) {
	p := newWorkloadPod(t, untrustedCertFlags(t)...)
	p.buildTypeScript()
	p.checkSurvivesJWTExpiry(p.addIssuer(), "python", "typescript")
}

// untrustedCertFlags returns the master flags for a TLS certificate that no client trusts, and for
// a long session TTL.
func untrustedCertFlags(t *testing.T) []string {
	other, _ := newKey(t)
	file := filepath.Join(t.TempDir(), "public.pem")
	runInDir(t, ".", os.Environ(), binary, "key", "cert", file, "--cluster-key-file", other)
	return []string{"--tls-cert", file, "--tls-key", file, "--session-ttl", "1m"}
}

func TestWorkloadJWTs(t *testing.T) {
	t.Parallel()
	p := newWorkloadPod(t, untrustedCertFlags(t)...)
	sign := p.addIssuer()
	p.checkSurvivesJWTExpiry(sign, "go", "cli")

	must(t, os.WriteFile(p.path("expired"), []byte(sign(-time.Hour)), 0o600))
	p.runAsAdmin(`taskraft key new other.key; taskraft key ca --cluster-key-file other.key > other.pem; cat other.pem ca.pem > both.pem
taskraft token create plain --may watch --out plain
echo '{"clusters": {"a": {"masters": ["` + p.cluster.Addrs()[0] + `"], "token_file": "token", "ca_file": "ca.pem"}}, "queues": {"*": "a"}}' > map.json`)
	const jwt = " --token-file token --ca-file ca.pem"
	for _, tt := range []struct {
		env, line string
		exit      int
		want      string
	}{
		{"", "whoami" + jwt, 0, "mailer"},
		{"", "token create second --may watch" + jwt, 0, "tktok1_"},
		{"", "api GET /v1/queues" + jwt, 0, `"cli"`},
		{"", "cluster status" + jwt, 0, "n3"},
		{"", "queue list --clusters map.json --cluster a", 0, "cli"},
		{"", "whoami --token-file token --ca-file both.pem", 0, "mailer"},
		{"", "whoami --token-file token --ca-file other.pem", 14, "but the CA file is for"},
		{"", "whoami --token-file token --ca-file keys", 2, "no Taskraft cluster certificate"},
		{"", "whoami --token-file token", 2, "a JWT requires a CA file"},
		{"", "whoami --token-file " + sign(time.Hour), 2, "the secret itself"},
		{"", "worker run --allow-command sh --push 127.0.0.1:0" + jwt, 1, "a push worker cannot authenticate with a JWT"},
		{"", "task logs 1 --token-file expired --ca-file ca.pem --call-timeout 1s", 14, "expired at"},
		{"TASKRAFT_TOKEN=" + sign(-time.Hour), "queue list --ca-file ca.pem --call-timeout 1h", 14, "expired at"},
		{"TASKRAFT_TOKEN=" + sign(time.Hour), "whoami --ca-file ca.pem", 0, "mailer"},
		{"", "schedule create digest --cron @yearly" + jwt + " -- true", 0, "digest"},
		{"", "schedule list -o wide" + jwt, 0, "mailer"},
		{"", "token remove mailer" + jwt, 1, "taskraft schedule pause digest"},
		{"", "issuer remove k8s" + jwt, 1, "taskraft schedule pause digest"},
		{"TASKRAFT_CA_FILE=missing", "whoami --token-file plain", 0, "plain"},
		{"TASKRAFT_CA_FILE=", "whoami --token-file plain", 0, "plain"},
	} {
		cmd := exec.CommandContext(withTimeout(t, time.Minute), p.cluster.Binary(), strings.Fields(tt.line)...)
		cmd.Dir, cmd.Env = p.dir, append(os.Environ(), p.env[0], tt.env)
		out, err := cmd.CombinedOutput()
		if text := string(out); cmd.ProcessState.ExitCode() != tt.exit || !strings.Contains(text, tt.want) || strings.Contains(text, "eyJ") {
			t.Errorf("taskraft %s: %v, want status %d and %q:\n%s", tt.line, err, tt.exit, tt.want, out)
		}
	}
}
