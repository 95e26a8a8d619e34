package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

func TestRunWarnsAboutGNUParallelSyntax(t *testing.T) {
	const noShell = "without a shell"
	for line, want := range map[string]string{
		`zcat,{},>{.}`: noShell, `echo,{},| wc -c`: noShell, `ls,2>/dev/null`: noShell, `echo,{}|wc`: noShell, `ls,{}/*`: noShell,
		`echo,$(basename {})`: noShell, `echo,"$VAR"`: noShell, `cp,{},$HOME/x`: noShell, `cp,{},~/x`: noShell, `sleep,1;,echo`: noShell,
		`rm,{}.tmp;,cat,{}`:      "would be arguments of",
		`echo,rm,{}.tmp;,cat,{}`: noShell,
		`--retries,3,echo`:       "N+1 attempts",
		`-j+1,echo`:              "means 1",
		`--results,all.csv,echo`: "is a directory",
		`--needs,gpu=1,--env,CUDA_VISIBLE_DEVICES=7,echo`: "can override",

		`awk,$1 > 2`: "", `sed,s|a|b|;`: "", `jq,.a | .b`: "", `find,{},-name,*.log,-exec,true,;`: "", `grep,a$`: "",
	} {
		r := runIn(t, nil, "", slices.Concat([]string{"run", "--dry-run"}, strings.Split(line, ","), []string{":::", "a"})...)
		if !strings.Contains(r.errOut, want) || (want == "" && r.errOut != "") || (r.code != exit.OK) != strings.HasPrefix(line, "rm") {
			t.Errorf("%s: want %q; exit code %d\n%s", line, want, r.code, r.errOut)
		}
	}
}
