package app

import (
	"os/exec"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

func isRun(cmd *cobra.Command) bool { return cmd.CommandPath() == "taskraft run" }

// insertDashesBeforeCommand inserts -- before the first argument of `taskraft run` that is neither a flag nor
// a flag's value, so that the flags of the task's command are not parsed as flags of run. It also
// rewrites xargs's -P4 as -P=4, the form in which expandFlags recognizes the alias.
func insertDashesBeforeCommand(cmd *cobra.Command, args []string) []string {
	takesValue := func(name string) bool {
		if alias := resolveFlag(cmd, name); alias != nil {
			name = alias.target
		}
		f := FindFlag(cmd, name)
		return f != nil && f.NoOptDefVal == ""
	}
	sawRun := false // whether the word "run" has been seen
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		switch word := args[i]; {
		case !IsFlag(word) && sawRun:
			return slices.Insert(args, i, "--")
		case !IsFlag(word):
			sawRun = true
		case strings.HasPrefix(word, "--"):
			if takesValue(word) {
				i++
			}
		case len(word) > 2 && word[2] != '=' && resolveFlag(cmd, word[:2]) != nil:
			args[i] = word[:2] + "=" + word[2:]
		case slices.IndexFunc([]byte(word[1:]), func(c byte) bool { return takesValue("-" + string(c)) }) == len(word)-2: // only the last of the combined flags takes a value, as in -kj 4
			i++
		}
	}
	return args
}

// IsScript reports whether a command was typed as one string for a shell, as in 'sort {} | uniq'.
func IsScript(command []string) bool {
	return len(command) > 0 && strings.ContainsAny(command[0], " \t\n|&;<>") && !AllExist(command[:1])
}

// adviceByOtherToolFlag has advice for flags of GNU parallel, xargs, Slurm and HyperQueue that run does not have.
var adviceByOtherToolFlag = map[string]string{
	"--halt --halt-on-error --max-fails": "use --max-failures N, with --drain to let the running tasks finish",
	"--bar --eta --progress":             "omit it: progress is shown by default",
	"--wait":                             "omit it: run waits unless you pass --detach",
	"-r --no-run-if-empty":               "omit it: nothing runs if there are no inputs",
	"-L -N -m --xargs":                   "use -n N to pass several inputs to each command",
	"-X":                                 "use -n N if {} is a word by itself, and otherwise omit it: the text around {} is not repeated",
	"--link --xapply":                    "write :::+ or ::::+ before a source to pair it with the previous one",
	"--delay":                            "use a queue with a rate limit: taskraft queue set QUEUE --rate 1/s",
	"--nonall --onall":                   "use taskraft submit --broadcast all --wait -- COMMAND",
	"--quote":                            "omit it: a command of several words runs without a shell",
	"-u --ungroup":                       "use --line-buffer",
	"--retry-failed --resume-failed":     "use --resume, or taskraft batch retry ID",
	"--joblog":                           "use -o jsonl for a record of each task",
	"--header":                           "use --each-row FILE for a table with a header",
	"-S --sshlogin --sshloginfile":       "start a worker on each host, and select workers with --require",
	"--transfer":                         "use --transferfile {}",
	"--trc":                              "use --transferfile {} --return FILE",
	"--cleanup":                          "omit it: transferred files are always removed from the workers",
	"--cpus --gres --mem --resource":     "use --needs NAME=AMOUNT",
}

// QuoteAdvice explains that -q does not mean what it means in GNU parallel.
const QuoteAdvice = "-q selects a queue; omit GNU parallel's -q, because a command of several words runs without a shell"

// explainOtherToolFlags rewrites the problems that are caused by flags of other tools, such as GNU
// parallel. Instead of suggesting a similar spelling, each then says what to do in `taskraft run`.
func explainOtherToolFlags(l CommandLine, problems []settings.Problem) {
	queueIsProgram := slices.ContainsFunc(l.Options, func(o Option) bool {
		_, err := exec.LookPath(o.Value)
		return o.Name == "--queue" && err == nil
	})
	for i, p := range problems {
		if p.Where == "--max-args" && strings.Trim(p.Got, `"`) == "0" {
			problems[i].Do = "use --env N={} to run the command for each input without appending it"
			// The value of -q is the name of a program, so the user probably meant GNU parallel's -q. A
			// rejected short flag was then meant for that program.
		} else if queueIsProgram && (p.Where == "--queue" || len(p.Where) == 2) {
			problems[i].Do = QuoteAdvice
		}
		for names, advice := range adviceByOtherToolFlag {
			if HasWord(names, p.Where) {
				problems[i] = settings.Problem{Where: p.Where, Problem: "unknown flag " + p.Where, Do: advice}
			}
		}
	}
}

// IsInputSeparator reports whether a word begins a source of inputs for run.
func IsInputSeparator(word string) bool { return HasWord("::: :::+ :::: ::::+", word) }

// CutInputs splits the arguments of run at the first input separator, such as :::.
func CutInputs(args []string) (command, inputs []string) {
	if i := slices.IndexFunc(args, IsInputSeparator); i >= 0 {
		return args[:i:i], args[i:]
	}
	return args, nil
}
