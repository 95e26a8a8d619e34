//go:build unix

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// TestRun covers the features of taskraft run that GNU parallel does not have. Each subtest has its
// own directory.
func TestRun(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	startWorker(t, c, "w1", c.Addrs())
	// awaitBatch waits until the newest batch with the given name satisfies reached, and returns
	// its id.
	awaitBatch := func(t *testing.T, name string, reached func(*taskraftv1.Batch) bool) (id uint64) {
		t.Helper()
		ctx := withTimeout(t, 2*time.Minute)
		must(t, localcluster.Poll(ctx, 20*time.Millisecond, "batch "+name, func() bool {
			for b, err := range cl.Batches(ctx, client.WithLinearizable()) {
				must(t, err)
				if b.GetName() == name {
					id = b.GetId()
					return reached(b)
				}
			}
			return false
		}))
		return id
	}
	exists := func(*taskraftv1.Batch) bool { return true }

	t.Run("a finished run starts again", func(t *testing.T) {
		_, sh := newRunDir(t, c)
		sh(`for i in 1 2; do taskraft run 'echo x >> count'; done; wc -l < count | tr -d ' '`).expectExit(t, 0, "2\n")
		sh(`echo hello | taskraft run --stdin tr a-z A-Z; taskraft run --follow echo live`).expectExit(t, 0, "HELLO\nlive\n")
	})
	t.Run("Ctrl-C cancels and the same line resumes", func(t *testing.T) {
		_, sh := newRunDir(t, c)
		const line = `exec taskraft run --name resume -k -j 2 'test {} -le 2 || test -e open || sleep 600; echo {} >> ran; echo {}' ::: 1 2 3 4 5`
		first := sh(line)
		id := awaitBatch(t, "resume", func(b *taskraftv1.Batch) bool { return b.GetSucceeded() == 2 && b.GetRunning() == 2 })
		sh(fmt.Sprintf(`until taskraft task list --batch %d --state ready | grep -q 'sleep 600.*at its concurrency limit'; do sleep 0.1; done`, id)).expectExit(t, 0, "")
		must(t, first.cmd.Process.Signal(syscall.SIGINT))
		_ = first.cmd.Wait()
		if first.cmd.ProcessState.ExitCode() != 130 || !strings.Contains(first.stderr.String(), "cancelled 3 unfinished tasks") {
			t.Errorf("%v:\n%s", first.cmd.ProcessState, &first.stderr)
		}
		sh(`touch open; `+strings.Replace(line, "-j 2", "-j 3", 1)).expectExit(t, 0, "1\n2\n3\n4\n5\n", "resuming batch", "2 of 5 tasks already", "keeps the options")
		sh(`sort ran`).expectExit(t, 0, "1\n2\n3\n4\n5\n")
	})
	t.Run("SIGTERM detaches", func(t *testing.T) {
		_, sh := newRunDir(t, c)
		const line = `exec taskraft run --name detach --again 'until test -e open; do sleep 0.05; done; echo {}' ::: a`
		first := sh(line)
		id := awaitBatch(t, "detach", func(b *taskraftv1.Batch) bool { return b.GetRunning() == 1 })
		must(t, first.cmd.Process.Signal(syscall.SIGTERM))
		first.expectExit(t, 130, "", "detached: batch")
		second := sh(line)
		awaitBatch(t, "detach", func(b *taskraftv1.Batch) bool { return b.GetId() != id })
		sh(fmt.Sprintf(`taskraft batch wait %d > /dev/null; echo $?; touch open`, id)).expectExit(t, 0, "4\n")
		second.expectExit(t, 0, "a\n")
	})
	t.Run("failures are listed and retried", func(t *testing.T) {
		_, sh := newRunDir(t, c)
		sh(`echo a > a; taskraft run --name fail cat ::: a 'b c'`).expectExit(t, 3, "a\n", "failed: b c (task", "1 of 2 tasks failed", "taskraft batch retry")
		id := fmt.Sprint(awaitBatch(t, "fail", exists))
		sh(`taskraft batch wait `+id+` > /dev/null`).expectExit(t, 3, "", "failed: b c (task")
		sh(`taskraft batch logs --failed `+id).expectExit(t, 0, "", "b c\tcat: ")
		sh(`echo b > 'b c'; taskraft batch retry `+id+` && taskraft batch results --tag `+id).expectExit(t, 0, "a\ta\nb c\tb\n", "1 task retried")
		sh(`taskraft batch results `+id+` --results out && cat out/2/{input,stdout,stderr,status}`).expectExit(t, 0, "b c\nb\n0\n")
		sh(`taskraft batch results `+id+` -o jsonl | grep -c '"exit_code":0,"worker":"w1"'`).expectExit(t, 0, "2\n")
		sh(`taskraft task delete $(taskraft task list --batch `+id+` --limit 1 -o name) >&2; taskraft batch results `+id+` > /dev/null`).expectExit(t, 1, "", "was deleted")
		sh(`taskraft run --max-failures 1 -j 1 'test {} = 1 && exit 1; sleep 600' ::: 1 2 3`).expectExit(t, 3, "", "stopped early", "1 of 3 tasks failed, 2 cancelled")
		sh(`taskraft run --dir /no/such/place true`).expectExit(t, 3, "", "on w1", "no such directory on this worker: /no/such/place", "--worker-dir")
	})
	t.Run("changed inputs are not run twice", func(t *testing.T) {
		_, sh := newRunDir(t, c)
		const line = `taskraft run --quiet -q nobody --detach true ::: `
		sh(`id=$(`+line+`a b c) && `+line+`d e >&2 && `+line+`b c 2>&1 | grep -c "batch results $id"`).expectExit(t, 0, "1\n")
		sh(line+`c`).expectExit(t, 6, "", "still running")
	})
	t.Run("groups overlap only if their inputs do", func(t *testing.T) {
		_, sh := newRunDir(t, c)
		const line = `taskraft run -q nobody --detach -n 100 true >&2 ::: `
		sh(line+`{100..199} && `+line+`{200..299}`).expectExit(t, 0, "")
		sh(line+`199 300`).expectExit(t, 6, "", "still running")
	})
	const partlyFailingArgs = ` -k 'test -e {} && echo {} >> ran && cat day' ::: words late`
	t.Run("a reported run is over", func(t *testing.T) {
		_, sh := newRunDir(t, c)
		sh(`echo 1 > day; taskraft run`+partlyFailingArgs+` gate`).expectExit(t, 3, "1\n1\n")
		sh(`echo 2 > day; taskraft run`+partlyFailingArgs).expectExit(t, 3, "2\n")
		sh(`echo 3 > day; taskraft run --resume`+partlyFailingArgs).expectExit(t, 3, "2\n", "resuming batch")
		sh(`touch late; taskraft run`+partlyFailingArgs).expectExit(t, 0, "3\n3\n", "--resume would run only the 1")
		sh(`echo 4 > day; taskraft run --resume`+partlyFailingArgs).expectExit(t, 0, "4\n4\n")
	})
	// The label input and 14 labels of the user's own leave room for one mark of the run, and 15
	// for none. The values are too long for one filter, and one of them is empty.
	for _, count := range []int{14, 15} {
		t.Run(fmt.Sprintf("a run with %d labels is found", count), func(t *testing.T) {
			_, sh := newRunDir(t, c)
			labels := []string{"empty="}
			for i := range count - 1 {
				labels = append(labels, fmt.Sprintf(`%064d=%0256d`, i, i))
			}
			run := `taskraft run --label ` + strings.Join(labels, ` --label `)
			detach := run + ` -q nobody --detach >&2 `
			sh(detach+`true ::: a b && `+detach+`true ::: c && `+detach+`false ::: a`).expectExit(t, 0, "")
			sh(detach+`true ::: b d`).expectExit(t, 6, "", "still running")
			sh(detach+`--again true ::: b d`).expectExit(t, 0, "")

			sh(`echo 1 > day; `+run+partlyFailingArgs).expectExit(t, 3, "1\n")
			sh(`echo 2 > day; `+run+` --resume`+partlyFailingArgs).expectExit(t, 3, "1\n", "resuming batch")
			sh(run+partlyFailingArgs).expectExit(t, 3, "2\n", "--resume would run only the 1")
			// An unreported run is collected, and does not start again.
			sh(`echo 3 > day; taskraft batch wait $(`+run+` --detach`+partlyFailingArgs+`) >&2; echo 4 > day; `+run+partlyFailingArgs).expectExit(t, 3, "3\n", "attaching")
		})
	}
	t.Run("an unreported run is collected", func(t *testing.T) {
		_, sh := newRunDir(t, c)
		detach := func(flag string) string {
			return `taskraft batch wait $(taskraft run --detach ` + flag + partlyFailingArgs + `) >&2; `
		}
		sh(`echo 1 > day; `+detach("")+`echo 2 > day; touch late; taskraft run`+partlyFailingArgs).expectExit(t, 3, "1\n", "attaching")
		sh(`taskraft run --resume`+partlyFailingArgs+` gate`).expectExit(t, 6, "", "already succeeded", "--again")
		sh(detach("--resume")+`echo 3 > day; taskraft run --resume`+partlyFailingArgs).expectExit(t, 0, "1\n2\n", "attaching")
		sh(`taskraft run --resume`+partlyFailingArgs).expectExit(t, 0, "3\n3\n")
		sh(detach("")+`echo 4 > day; taskraft run`+partlyFailingArgs+` gate`).expectExit(t, 0, "4\n4\n4\n")
	})
	t.Run("a variable makes resuming the default", func(t *testing.T) {
		_, sh := newRunDir(t, c)
		const line = `TASKRAFT_RESUME=1 taskraft run` + partlyFailingArgs
		sh(`echo 1 > day; `+line).expectExit(t, 3, "1\n")
		sh(line+` gate`).expectExit(t, 6, "", "already succeeded", "--again")
		sh(`echo 2 > day; touch late; `+line).expectExit(t, 0, "1\n2\n", "resuming batch")
		sh(`rm late; `+line).expectExit(t, 3, "2\n")
		sh(`echo 3 > day; taskraft run`+partlyFailingArgs).expectExit(t, 3, "3\n", "--resume would")
	})
	t.Run("a terminal asks", func(t *testing.T) {
		if runtime.GOOS != "linux" {
			t.Skip("needs the script command of util-linux")
		}
		_, sh := newRunDir(t, c)
		sh(`touch day; taskraft run`+partlyFailingArgs+`; for answer in y n; do
			echo $answer | script -qc "taskraft run`+partlyFailingArgs+`" /dev/null | grep -c 'Run only the rest'; grep -c . ran; done`).expectExit(t, 0, "1\n1\n1\n2\n")
	})
	t.Run("live output and a new limit", func(t *testing.T) {
		_, sh := newRunDir(t, c)
		running := sh(`taskraft run --name live -j1 --lb --tag 'printf "up\nha"; until test -e open; do sleep 0.05; done; echo lf; : {}' ::: a b > out; sort out`)
		id := fmt.Sprint(awaitBatch(t, "live", exists))
		logs := sh(`taskraft batch logs -f ` + id + ` > logs; sort logs`)
		sh(`taskraft batch set -j 9999 `+id+` && until grep -qs ^b out && grep -qs ^b logs; do sleep 0.05; done; touch open`).expectExit(t, 0, "", "exceeds")
		for _, l := range []*shellProcess{running, logs} {
			l.expectExit(t, 0, "a\thalf\na\tup\nb\thalf\nb\tup\n")
		}
		sh(`taskraft queue get default -o json | grep -c :run-`).expectExit(t, 1, "0\n")
	})
	t.Run("draining spares running tasks", func(t *testing.T) {
		_, sh := newRunDir(t, c)
		running := sh(`taskraft run --name drain -j2 --max-failures 1 --drain 'test {} != 2 && until test -e open; do sleep 0.05; done && case {} in 1|4) echo {}; esac' ::: 1 2 3 4`)
		awaitBatch(t, "drain", func(b *taskraftv1.Batch) bool { return b.GetCancelled() > 0 })
		sh(`touch open`).expectExit(t, 0, "")
		running.expectExit(t, 3, "1\n", "stopped early")
	})
	t.Run("long inputs are whole in the results", func(t *testing.T) {
		_, sh := newRunDir(t, c)
		long := strings.Repeat("dir/", 100) + "x"
		for _, placeholder := range []string{"{}", "{/}"} {
			sh(`taskraft run --results out -o jsonl true `+placeholder+` ::: `+long+` | grep -c `+long+`; cat out/1/input`).expectExit(t, 0, "1\n"+long+"\n")
		}
	})
	t.Run("a repaired script runs", func(t *testing.T) {
		dir, sh := newRunDir(t, c)
		script := filepath.Join(dir, "job.sh")
		must(t, os.WriteFile(script, []byte("#!/bin/sh\r\necho works\r\n"), 0o644))
		waiting := sh(`taskraft run ./job.sh 2> said`)
		sh(`until grep -qs 'not executable' said; do sleep 0.1; done; chmod +x job.sh; until grep -q CRLF said; do sleep 0.1; done`).expectExit(t, 0, "")
		must(t, os.WriteFile(script+".new", []byte("#!/bin/sh\necho works\n"), 0o755))
		must(t, os.Rename(script+".new", script))
		waiting.expectExit(t, 0, "works\n")
	})
	t.Run("each missing program is reported", func(t *testing.T) {
		_, sh := newRunDir(t, c)
		waiting := sh(`exec taskraft run {} ::: no-such-first no-such-second 2> said`)
		sh(`until grep -qs 'reports.*no-such-first' said && grep -q 'reports.*no-such-second' said; do sleep 0.1; done`).expectExit(t, 0, "")
		must(t, waiting.cmd.Process.Signal(syscall.SIGINT))
		waiting.expectExit(t, 130, "")
	})
	t.Run("a large run has parts", func(t *testing.T) {
		_, sh := newRunDir(t, c)
		sh(`run() { taskraft run --detach --queue nobody --range 1-20003 true; }
			id=$(run); test "$(run)" = "$id" && taskraft batch cancel $id > /dev/null && taskraft batch wait $id | grep '^cancelled  *20003' | wc -l | tr -d ' '`).
			expectExit(t, 0, "1\n", "attaching to batch", "20003 tasks cancelled")
	})
	t.Run("piped input", func(t *testing.T) {
		_, sh := newRunDir(t, c)
		sh(`taskraft submit --wait -- cat < words`).expectExit(t, 0, "", "standard input is not passed")
		sh(`echo a | taskraft submit --wait --stdin -- cat`).expectExit(t, 0, "a\n")
		sh(`taskraft run wc -l < words; exit $?`).expectExit(t, 2, "", "--each-line -", "--stdin")
		sh(`while read -r word; do taskraft submit --wait -- echo "<$word>"; done < words 2>&1`).expectExit(t, 0, "<alpha>\n<beta gamma>\n<-n>\n")
	})
}
