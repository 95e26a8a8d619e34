//go:build unix

package e2e

import (
	"bytes"
	"fmt"
	"os/exec"
	"strings"
	"testing"
)

// bashCases pairs arguments of taskraft run with equivalent Bash code. Both must print the same
// output and leave the same files.
var bashCases = []struct {
	before, args, bash string
	onlyBash           bool   // skip GNU parallel, which has no equivalent or does not wait for background processes
	says               string // text expected on standard error, or "" for no warning
	code               int    // expected exit code (if it is not 0, no file may change)
}{
	{args: `'echo {} | cat' ::: 'C:\temp\new' '\c'`, bash: `echo 'C:\temp\new'; echo '\c'`},
	{args: `::: 'echo "a\tb"' 'echo {x,y}'`, bash: `echo "a\tb"; echo {x,y}`},
	{args: `'printf "%q\n" {}' ::: 'a b'`, bash: `printf '%q\n' 'a b'`},
	{args: `'sort -r {} > {.}.rev' ::: in/*.txt`, bash: `for f in in/*.txt; do sort -r "$f" > "${f%.*}.rev"; done`},
	{args: `'tee >(sleep 0.1; sort > {}.sorted) < {}' ::: words`, bash: `cat words; sort words > words.sorted`, onlyBash: true},
	{args: `'(sleep 0.1; cp {} {}.late) &' ::: words`, bash: `cp words words.late`, onlyBash: true},

	{before: `export END=.up`, args: `--env END 'tr a-z A-Z < {} > {}$END' ::: words`, bash: `tr a-z A-Z < words > words$END`},
	{before: `export END=.up`, args: `'tr a-z A-Z < {} > {}$END' ::: words`, code: 3, says: "add --env END"},
	{before: `export END=.up`, args: `sh -c ': > {}$END' ::: words`, code: 3, says: "add --env END"},
	{before: `export END=.up`, args: `::: ': > words$END'`, code: 3, says: "add --env END"},
	{before: `export N=2`, args: `'echo $((N + 1)) > {}' ::: words`, code: 3, says: "add --env N"},
	{before: `export END=.up; echo ': > "$1$END"' >> train.sh`, args: `./train.sh ::: words`, code: 3, says: "this worker lacks $END"},
	{before: `export QUIET=1`, args: `'[ -z "$QUIET" ] || true; echo {}' ::: a`, bash: `echo a`, says: "add --env QUIET"},
	{before: `export f=mine`, args: `'for f in {}; do echo $f; done' ::: a`, bash: `echo a`},
	{args: `'echo {}$NOWHERE' ::: a`, bash: `echo a$NOWHERE`, says: "$NOWHERE is empty"},
	{before: `cp train.sh in/wc; PATH=$PWD/in:$PATH`, args: `--env PATH wc ::: words`, bash: `wc words`},
	{before: `mkdir in/deep; cp train.sh in/job; ln -s in/deep link; cd link`, args: `../job ::: a`, bash: `../job a`},
	{before: `mkdir in/deep; ln -s in/deep link; cd link`, args: `--wd .. cat ::: words`, bash: `cd .. && cat words`},

	{before: `printf 'mass (g),18S,No.,2031\n4,d/x.fa,7,y\n' > t.csv`, args: `--each-row t.csv echo '{mass (g)}' {18S/.} {No.} {2031}`, bash: `echo 4 x 7 y`, onlyBash: true},
	{before: `printf 'a\n\nc\nd\n' > l; printf '1\n2\n\n4\n' > r`, args: `touch {1}{2} :::: l ::::+ r`, code: 2, says: "shift the pairs"},
	{before: `umask 077`, args: `'touch {}; stat -c %a {}' ::: new`, bash: `touch new; stat -c %a new`},
	{args: `rm -f {}.tmp\; cat {} ::: words`, code: 2, says: "add --shell"},
	{args: `--range 1-0 touch`, bash: `for ((i = 1; i <= 0; i++)); do touch $i; done`, onlyBash: true, says: "no inputs"},
	{args: `-n2 touch ::: a 'b c' d`, bash: `touch a 'b c' d`},
	{args: `-n2 touch shot{}.png ::: 1 2`, code: 2, says: "one name"},
	{args: `-n2 'touch "{}".png' ::: 1 2`, code: 2, says: "one name"},
	{args: `-n2 'for v in {}; do touch "shot$v.png"; done' ::: 1 2 3`, bash: `touch shot{1,2,3}.png`},
	{args: `--line-buffer 'seq {}; printf end' ::: 30000 2`, bash: `for n in 30000 2; do seq $n; printf end; done`},
}

func hasGNUParallel() bool {
	version, _ := exec.Command("parallel", "--version").Output()
	return bytes.Contains(version, []byte("GNU parallel"))
}

// TestRunMatchesBash compares taskraft run with Bash for each of bashCases, and also with GNU
// parallel if that is installed.
func TestRunMatchesBash(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	startWorker(t, c, "w1", c.Addrs())
	installed := hasGNUParallel()
	for _, row := range bashCases {
		start := func(line string) *shellProcess {
			_, sh := newRunDir(t, c)
			return sh(fmt.Sprintf("(:\n%s\n%s\n); code=$?; find . -type f -exec cksum {} + | sort; exit $code", row.before, line))
		}
		bash := start(row.bash)
		ours := start("taskraft run -k --quiet " + row.args)
		must(t, bash.cmd.Wait())
		ours.expectExit(t, row.code, bash.stdout.String(), row.says)
		if row.says == "" && strings.Contains(ours.stderr.String(), "warning") {
			t.Errorf("%s: %s", row.args, &ours.stderr)
		}
		if installed && row.code == 0 && !row.onlyBash {
			start("parallel -k "+row.args).expectExit(t, 0, bash.stdout.String())
		}
	}
}
