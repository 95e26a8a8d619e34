package e2e

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// TestHistoryOutlivesItsMasters replaces every master in turn, and then restores the cluster from
// S3. The archive, the stored output and the event log must survive both.
func TestHistoryOutlivesItsMasters(t *testing.T) {
	t.Parallel()
	s3Flags, ctx := startS3(t), withTimeout(t, 10*time.Minute)
	flags := slices.Concat(s3Flags, []string{"--backup-store", drillStoreURL, "--backup-log-interval", "200ms"})
	c := newCluster(t, flags...)
	try := func(line string, more ...string) (string, error) {
		out, err := exec.CommandContext(ctx, binary, slices.Concat(strings.Fields(line), []string{"--masters", strings.Join(c.Addrs(), ",")}, more)...).CombinedOutput()
		return withoutWaitNotice(string(out)), err
	}
	do := func(line string, more ...string) string {
		t.Helper()
		out, err := try(line, more...)
		if err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
		return out
	}
	healthy := func() {
		t.Helper()
		var out string
		if err := localcluster.Poll(withTimeout(t, 2*time.Minute), 100*time.Millisecond, "the cluster is healthy", func() bool {
			var err error
			out, err = try("cluster health")
			return err == nil
		}); err != nil {
			t.Fatal(err, out)
		}
	}
	history := func(since string) []string {
		events := do("events --queue jobs -o jsonl --since " + since)
		return []string{do("archive export --archived"), do("task logs 1"), strings.Repeat("event ", strings.Count(events, "\n"))}
	}

	do("queue set jobs --retain-count 0 --archive all --keep-output 1MiB")
	do("submit --queue jobs --count 3", "--", "seq", "30000") // more output than fits into a result
	do("worker run --queue jobs --allow-command seq --exit-when-done")
	do("submit --queue jobs --kind mail --payload secret")
	do("task cancel 4 --reason secret")
	// enough data that new masters need a snapshot
	do("submit --queue waiting --kind x --count 200 --payload " + strings.Repeat("x", 60_000))
	want := history("oldest")
	if !strings.HasPrefix(want[1], "1\n2\n") {
		t.Fatalf("the output begins with %.100q", want[1])
	}
	for _, m := range c.Masters() {
		do("cluster compact")
		must(t, m.Stop())
		must(t, m.Wipe())
		m.Rejoin()
		must(t, m.Start())
		healthy()
	}
	if diff := cmp.Diff(want, history("oldest")); diff != "" {
		t.Fatalf("after the replacements (-want +got):\n%.2000s", diff)
	}

	do("task delete 4")
	want = history("oldest")
	must(t, localcluster.Poll(ctx, 200*time.Millisecond, "the store has the deletion", func() bool {
		do("submit --queue marker --kind x")
		out, err := exec.CommandContext(ctx, binary, append([]string{"snapshot", "verify", "-o", "jsonl", "--store", drillStoreURL}, s3Flags...)...).Output()
		return err == nil && strings.Contains(string(out), `"queues":3`)
	}))
	for _, m := range c.Masters() {
		must(t, m.Stop())
	}
	c = newCluster(t, append(flags, "--await-restore")...)
	do("snapshot restore --store "+drillStoreURL, s3Flags...)
	healthy()
	if diff := cmp.Diff(want, history("before-restore")); diff != "" {
		t.Errorf("after the restore (-want +got):\n%.2000s", diff)
	}
	if got := do("task history 4"); !strings.Contains(got, "cancelled") || strings.Contains(got+want[0], "secret") {
		t.Errorf("the deleted task has the history\n%s", got)
	}
}
