package e2e

import (
	"os/exec"
	"strings"
	"testing"
	"time"
)

// TestSecretsInURLsAreNotShown gives a URL with secrets to each setting that takes a URL or an
// address. Neither the command nor the masters' logs may show them.
func TestSecretsInURLsAreNotShown(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	masters := " --masters " + strings.Join(c.Addrs(), ",")
	for _, rest := range []string{"user:s3cret@127.0.0.1:1/path?key=s3cret", "user:s3cret/s3cret@127.0.0.1:1"} {
		for _, line := range []string{
			"queue list --masters https://REST",
			"queue list --masters REST",
			"config show --post https://REST",
			"config show --post https://REST --slots x",
			"worker run --push https://REST",
			"worker run https://REST",
			"snapshot list --store s3://REST",
			"snapshot list --store s3://bucket --backup-endpoint https://REST",
			"login --sso http://REST",
			"issuer set name --audience a --url https://REST" + masters,
		} {
			args := strings.Fields(strings.ReplaceAll(line, "REST", rest))
			out, _ := exec.CommandContext(withTimeout(t, time.Minute), binary, args...).CombinedOutput()
			if len(out) == 0 || strings.Contains(string(out), "s3cret") {
				t.Errorf("%s:\n%s", args, out)
			}
		}
	}
	if logs := c.Logs(); strings.Contains(logs, "s3cret") {
		t.Errorf("the masters have logged a secret:\n%s", logs)
	}
}
