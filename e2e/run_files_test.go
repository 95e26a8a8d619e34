//go:build unix

package e2e

import (
	"os"
	"testing"
)

func TestRunFiles(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	var tmpDirs []string
	for _, id := range []string{"w1", "w2", "w3"} {
		tmpDirs = append(tmpDirs, t.TempDir())
		c.Env = append(c.Env, "TMPDIR="+tmpDirs[len(tmpDirs)-1])
		startWorker(t, c, id, c.Addrs(), "--slots", "2")
	}
	t.Run("200 files on three workers", func(t *testing.T) {
		_, sh := newRunDir(t, c)
		sh(`mkdir docs; for i in {1..200}; do echo text $i > "docs/d $i.txt"; done
			printf '#!/bin/sh\ntest $(ls docs | wc -l) = 1 && tr a-z A-Z < "$1" > "$2" && echo $TASKRAFT_WORKER\n' > up.sh; chmod +x up.sh
			until test $(taskraft worker list -o name | wc -l) = 3; do sleep 0.05; done; set -eo pipefail
			taskraft run --basefile up.sh --transferfile {} --return out/{/.}.up --return-dir got ./up.sh {} out/{/.}.up ::: docs/* | sort -u
			cmp <(cat docs/* | tr a-z A-Z) <(cat got/out/*); ls -A got/out | grep -c .; taskraft cluster retention | grep -c 'use 0.0MiB'`).expectExit(t, 0, "w1\nw2\nw3\n200\n1\n")
		for _, dir := range tmpDirs {
			if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
				t.Errorf("a worker has left %v (%v)", left, err)
			}
		}
	})
	t.Run("mistakes start nothing", func(t *testing.T) {
		_, sh := newRunDir(t, c)
		sh(`head -c 16777217 /dev/zero > big; mkfifo pipe`).expectExit(t, 0, "")
		for line, want := range map[string]string{
			`--tf {} cat ::: words absent`:      "no such file",
			`--tf {} cat ::: words big`:         "16 MiB",
			`--tf {} cat ::: pipe`:              "not a regular file",
			`--return ../{} touch ::: a`:        "relative path",
			`--return same touch ::: a b`:       "also returns",
			`--tf {} --return {} cat ::: words`: "would overwrite",
			`--tf {} ./tool ::: words`:          "--basefile ./tool",
		} {
			sh(`taskraft run `+line).expectExit(t, 2, "", want)
		}
		sh(`ln -s words alias; taskraft run --tf alias --return words true`).expectExit(t, 2, "", "would overwrite")
	})
	t.Run("files that do not come back are named", func(t *testing.T) {
		_, sh := newRunDir(t, c)
		sh(`taskraft run --tf {} gzip {} ::: words`).expectExit(t, 0, "", "discarded words.gz", "--return")
		sh(`taskraft run --bf commands --tf {} 'cp -p {} old; tr a b < old > {}; touch -r old {}; rm old' ::: words`).expectExit(t, 0, "", "discarded words\n")
		sh(`taskraft run --bf commands --tf {} test ! {} -nt commands ::: words 2> said && ! grep warning said`).expectExit(t, 0, "")
	})
	t.Run("directories come back with their times", func(t *testing.T) {
		_, sh := newRunDir(t, c)
		sh(`taskraft run --return out/ 'mkdir -p out/{}/empty; echo {} > out/{}/f; touch -t 200101010000 out/{}/f out/{}' ::: a b &&
			cat out/?/f && find out -mtime +9 -o -empty | sort | xargs`).expectExit(t, 0, "a\nb\nout/a out/a/empty out/a/f out/b out/b/empty out/b/f\n")
		sh(`taskraft run --return out 'mkdir out; echo {} > out/same' ::: a b; echo $?; sort out/same*`).expectExit(t, 0, "1\na\nb\n", "another task has returned")
		sh(`taskraft run --tf {} --return in 'echo new > {}' ::: in/a.txt; echo $?; cat in/a.txt*`).expectExit(t, 0, "1\none\ntwo\nnew\n", "would overwrite")
	})
	t.Run("detaching and groups", func(t *testing.T) {
		_, sh := newRunDir(t, c)
		const line = ` -n 2 --return {}.made 'for f in {}; do echo $f > $f.made; done' ::: a b c`
		sh(`id=$(taskraft run --detach`+line+`) && taskraft batch results $id && test ! -e a.made &&
			taskraft task get $(taskraft task list --batch $id --limit 1 -o name) | grep -c 'attachments.* 1 bytes'`).expectExit(t, 0, "1\n", "returns files")
		sh(`taskraft run`+line+` && cat ?.made`).expectExit(t, 0, "a\nb\nc\n", "attaching")
	})
	t.Run("a small queue is fed, stopped and resumed", func(t *testing.T) {
		dir, sh := newRunDir(t, c)
		line := `taskraft run -k --lb -j 1 --max-failures 1 --tf {} 'test {} != 3 -o -e "` + dir + `/open" && echo {}' ::: {1..9}`
		sh(`for i in {1..9}; do head -c 30000 /dev/urandom > $i; done; taskraft queue set default --max-bytes 100kB >&2; `+line+` > /dev/null`).expectExit(t, 3, "", "1 of 9 tasks failed")
		sh(`cp -p 9 nine; echo >> 9; TASKRAFT_RESUME=1 `+line).expectExit(t, 6, "", "files or inputs have changed")
		sh(`mv nine 9; touch open; TASKRAFT_RESUME=1 `+line).expectExit(t, 0, "1\n2\n3\n4\n5\n6\n7\n8\n9\n", "resuming")
	})
	t.Run("more failures than the queue has room for are resumed", func(t *testing.T) {
		dir, sh := newRunDir(t, c)
		line := `taskraft run --tf {} --return {}.out 'test {} = 1 -o -e "` + dir + `/open" && echo {} > {}.out' ::: {1..9}`
		sh(`for i in {1..9}; do head -c 30000 /dev/urandom > $i; done; taskraft queue set default --max-bytes 100kB >&2; `+line).expectExit(t, 3, "", "8 of 9 tasks failed")
		sh(`taskraft cluster retention | grep -c 'DEAD tasks of queue default'`).expectExit(t, 0, "1\n")
		sh(`touch open; TASKRAFT_RESUME=1 `+line+` && cat ?.out`).expectExit(t, 0, "1\n2\n3\n4\n5\n6\n7\n8\n9\n", "resuming", "9 tasks succeeded")
	})
	t.Run("a failed task returns what it has", func(t *testing.T) {
		_, sh := newRunDir(t, c)
		sh(`taskraft run --results r --return log --return words --return absent --return huge \
			'seq 50000 > log; echo half | tee words; head -c 9000000 /dev/zero > huge; exit 7'`).expectExit(t, 3, "", `"log" comes from a failed task`, "words.failed", "discarded huge\n")
		sh(`taskraft run --return logs/ 'mkdir logs; echo {} > logs/all; false' ::: a b c; sort logs/*`).expectExit(t, 0, "a\nb\nc\n", "3 of 3 tasks failed")
		sh(`taskraft run --timeout 1s --return late sleep 600`).expectExit(t, 3, "", "discarded all files of 1 task")
		sh(`tail -n 1 log; head -n 1 words; cat words.failed r/1/{stdout,status}`).expectExit(t, 0, "50000\nalpha\nhalf\nhalf\n7\n")
	})
	t.Run("workers without their TMPDIR hand tasks on", func(t *testing.T) {
		_, sh := newRunDir(t, c)
		must(t, os.RemoveAll(tmpDirs[0]))
		must(t, os.RemoveAll(tmpDirs[1]))
		sh(`set -o pipefail; taskraft run --bf words 'echo $TASKRAFT_WORKER; : {}' ::: {1..12} | uniq`).expectExit(t, 0, "w3\n", "handed on", "TMPDIR")
		must(t, os.RemoveAll(tmpDirs[2]))
		sh(`id=$(taskraft run --detach --bf words echo back)
			until taskraft task list --batch $id --state scheduled -o name | grep -q .; do sleep 0.1; done
			mkdir "`+tmpDirs[2]+`"; taskraft batch results $id`).expectExit(t, 0, "back\n", "")
	})
}

// TestRunFilesLargerThanClusterCapacity starts a run whose input files add up to more than the
// cluster's space for blobs, as do its output files. The first task finishes last.
func TestRunFilesLargerThanClusterCapacity(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	startWorker(t, c, "w1", c.Addrs(), "--slots", "4")
	dir, sh := newRunDir(t, c)
	line := ` -k --env HERE="` + dir + `" --tf {} --return {}.out 'echo {} >> "$HERE/ran"
		until test {} != 1 -o -e "$HERE/24.out" && test {} -lt 6 -o -e "$HERE/open"; do sleep 0.05; done; (cat {}; echo) > {}.out; printf %s, {}' ::: {1..24}`
	sh(`for i in {1..24}; do head -c 2000000 /dev/urandom > $i; done; taskraft cluster retention --blob-bytes 32MiB | grep -c 'of 32MiB'`).expectExit(t, 0, "1\n")
	sh(`taskraft run --detach`+line).expectExit(t, 2, "", "omit --detach")
	if t.Failed() {
		return
	}
	first := sh(`exec taskraft run` + line)
	sh(`until test -e 5.out; do sleep 0.05; done`).expectExit(t, 0, "")
	must(t, first.cmd.Process.Kill())
	first.expectExit(t, -1, "")
	sh(`touch open; taskraft run`+line).expectExit(t, 0, "1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,17,18,19,20,21,22,23,24,", "attaching")
	sh(`for i in {1..24}; do (cat $i; echo) | cmp - $i.out || exit; done; grep -c . ran`).expectExit(t, 0, "24\n")
	sh(`taskraft run --return {}.big --return {}.log 'head -c 8000000 /dev/urandom > {}.big; echo {} > {}.log; false' ::: {1..5}
		cat ?.log`).expectExit(t, 0, "1\n2\n3\n4\n5\n", "discarded", "5 of 5 tasks failed")
}
