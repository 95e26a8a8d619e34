package e2e

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// readStoredHistory returns the raw bytes of a backup store's history files, together with the
// decompressed contents of their zstd frames.
func readStoredHistory(t *testing.T, store string) string {
	paths, err := filepath.Glob(filepath.Join(store, "*_history", "*.history"))
	must(t, err)
	frames, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	must(t, err)
	defer frames.Close()
	var all strings.Builder
	for _, path := range paths {
		data, _ := os.ReadFile(path) // the leader may have replaced the file
		all.Write(data)
		for i := range data {
			if bytes.HasPrefix(data[i:], []byte{0x28, 0xb5, 0x2f, 0xfd}) && frames.Reset(bytes.NewReader(data[i:])) == nil {
				// fails after the frame, because the bytes that follow are not another frame
				_, _ = io.Copy(&all, frames)
			}
		}
	}
	return all.String()
}

func TestDeletedTasksArePurgedFromStoredHistory(t *testing.T) {
	t.Parallel()
	store, ctx := t.TempDir(), withTimeout(t, 5*time.Minute)
	c := newCluster(t, "--backup-store", store, "--backup-log-interval", "200ms", "--backup-interval", "1s", "--backup-retention", "1s")
	do := func(line string, more ...string) {
		t.Helper()
		args := slices.Concat(strings.Fields(line), []string{"--masters", strings.Join(c.Addrs(), ",")}, more)
		if out, err := exec.CommandContext(ctx, binary, args...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
	}
	has := func(want bool, owners ...string) bool {
		do("submit --queue marker --kind x") // an idle cluster takes no backups
		all := readStoredHistory(t, store)
		for _, owner := range owners {
			for _, field := range []string{"payload", "large", "output", "reason"} {
				if strings.Contains(all, field+"-of-"+owner) != want {
					return false
				}
			}
		}
		return true
	}

	owners := []string{"ann", "bob", "cat"} // the owners of tasks 1 and 2, 3 and 4, and 5 and 6
	for i, owner := range owners {
		queue := []string{"shared", "shared", "deleted"}[i]
		do("queue set " + queue + " --retain-count 0 --archive all --keep-output 1MiB")
		do("submit --queue "+queue, "--", "printf", "output-of-%s payload-of-"+owner, owner)
		do("worker run --queue " + queue + " --allow-command printf --exit-when-done")
		do("submit --queue " + queue + " --kind mail --payload large-of-" + owner + strings.Repeat(".", 70_000))
		do("task cancel " + "246"[i:i+1] + " --reason reason-of-" + owner)
	}
	must(t, localcluster.Poll(ctx, 200*time.Millisecond, "the store has all tasks", func() bool { return has(true, owners...) }))
	do("task delete 3")
	do("task delete 4")
	do("queue delete deleted --records")
	must(t, localcluster.Poll(ctx, 200*time.Millisecond, "the store has only the remaining tasks", func() bool {
		return has(false, "bob", "cat") && has(true, "ann")
	}))
}
