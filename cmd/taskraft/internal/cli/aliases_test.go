package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/kballard/go-shellquote"
	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
)

func shellWords(t *testing.T, line string) []string {
	t.Helper()
	words, err := shellquote.Split(line)
	if err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	return words
}

func TestExpandAliases(t *testing.T) {
	for typed, want := range map[string]string{
		"ls --status Failed,pending":                    "task list --state dead,scheduled,ready",
		"status":                                        "cluster status",
		"logs -f 7":                                     "task logs -f 7",
		"tasks show 7":                                  "task get 7",
		"queues":                                        "queue list",
		"dlq -o name":                                   "dead list -o name",
		"tasks -h":                                      "task -h",
		"tasks --masters m get 7":                       "task --masters m get 7",
		"__complete tasks g":                            "__complete task g",
		"task rm 7":                                     "task delete 7",
		"worker rm w1":                                  "worker remove w1",
		"worker start -q mail -j 4":                     "worker run --queue mail --slots 4",
		"worker start --concurrency=4":                  "worker run --slots=4",
		"queue set mail --concurrency 4":                "queue set mail --max-running 4",
		"queue set mail --rate-limit 5/s":               "queue set mail --rate 5/s",
		"token revoke ci -y":                            "token remove ci -y",
		"token rotate ci":                               "token renew ci",
		"token add ci --role work":                      "token create ci --may work",
		"enqueue --retries 0 --idempotency-key k":       "submit --max-attempts 1 --request-id k",
		"submit --retries=5":                            "submit --max-attempts=6",
		"submit --retries -1":                           "submit --max-attempts -1",
		"task list --error 9a3f":                        "task list --group 9a3f",
		"dead retry --error=9a3f":                       "dead retry --group=9a3f",
		"bench --batch 5 --payload 1KiB":                "bench --batch-size 5 --payload-size 1KiB",
		"drill kill-leader --n 3":                       "drill kill-leader --count 3",
		"debug hash --at 7":                             "debug hash --index 7",
		"key cert c.pem --for 1h":                       "key cert c.pem --expires 1h",
		"token create ci --expires-in 1h":               "token create ci --expires 1h",
		"submit --expires 1h --batch b --at t":          "submit --expires-in 1h --batch b --at t",
		"task wait 7 --for 1h":                          "task wait 7 --for 1h",
		"cron add n --every 5m":                         "schedule create n --cron '@every 5m'",
		"--masters ls ls":                               "--masters ls task list",
		"--strict-env ls":                               "--strict-env task list",
		"-v":                                            "--version",
		"help task show":                                "help task get",
		"__complete tasks ls --status fail":             "__complete task list --state fail",
		"__complete ls":                                 "__complete ls",
		"worker add --push h:1":                         "worker add --push h:1",
		"queue get ls":                                  "queue get ls",
		"task get 7 --retries 1":                        "task get 7 --retries 1",
		"submit --payload --retries --kind failed":      "submit --payload --retries --kind failed",
		"submit -- ls --retries 5 --state failed -q -v": "submit -- ls --retries 5 --state failed -q -v",
	} {
		if got := app.ExpandAliases(Commands(""), shellWords(t, typed)); !slices.Equal(got, shellWords(t, want)) {
			t.Errorf("%s\n got %q\nwant %s", typed, got, want)
		}
	}
}

// An alias would silently stop working if its target were renamed, or if a new command hid it.
func TestEveryAliasIsInUse(t *testing.T) {
	var listed []app.Alias
	forEachCommand(t, func(cmd *cobra.Command) { listed = append(listed, app.Aliases(cmd)...) })
	for _, declared := range app.DeclaredAliases() {
		if !slices.ContainsFunc(listed, func(a app.Alias) bool {
			return app.HasWord(strings.NewReplacer(",", "", "|", " ").Replace(a.Typed), declared.Typed) && strings.Contains(a.Means, declared.Means)
		}) {
			t.Errorf("no command has the alias %s for %s", declared.Typed, declared.Means)
		}
	}
	if help := run(t, "submit", "--help").out; !strings.Contains(help, "--idempotency-key") || !strings.Contains(help, "taskraft enqueue") {
		t.Errorf("the help does not list the aliases:\n%s", help)
	}
}
