package runcmd

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/internal/input/cmdline"
	"github.com/taskraft/taskraft/internal/input/placeholder"
)

// The caller's environment variables are sent to the workers only with --env, because any of them
// can be a secret.

// predefinedVariables lists the variables that the worker or the shell sets.
const predefinedVariables = "PATH HOME USER LOGNAME SHELL PWD OLDPWD CUDA_VISIBLE_DEVICES _ IFS PPID LINENO OPTARG OPTIND REPLY MAPFILE " +
	"RANDOM SRANDOM SECONDS EPOCHSECONDS EPOCHREALTIME HOSTNAME HOSTTYPE OSTYPE MACHTYPE UID EUID GROUPS SHLVL PIPESTATUS FUNCNAME"

// sessionVariablePattern matches the variables that a login session exports by itself, and that
// scripts work without.
var sessionVariablePattern = regexp.MustCompile(`^(TERM|COLORTERM|COLUMNS|LINES|DISPLAY|LANG|LANGUAGE|TZ|PS1|(LC|SSH)_.*)$`)

// prefersBash reports whether the run consists of scripts, and should use Bash for those that name
// no shell. That is the case unless the caller's SHELL is sh, dash or ash.
func (b *commandBuilder) prefersBash() bool {
	f := b.flags
	return (len(f.command) == 0 || f.shell || app.IsScript(f.command)) && !app.HasWord("sh dash ash", filepath.Base(b.app.Getenv("SHELL")))
}

// adapt changes a payload so that the command behaves on a worker as it would for the caller, and
// warns about the differences that remain.
func (b *commandBuilder) adapt(p *cmdpayload.Payload, t *runTask) {
	dir := p.Dir
	// Look for the script in the current directory, from which the transferred files are sent.
	if b.files != nil {
		dir = b.cwd
	}
	needs := b.scanner.Scan(t.expanded.Argv, dir)
	for _, program := range needs.Programs {
		if !b.checkedPrograms[program] && len(b.checkedPrograms) < 1000 {
			b.checkedPrograms[program] = true
			b.warnIfProgramMayDiffer(program, p.Env)
		}
	}
	required := b.checkVariables(needs.Variables, p.Env)
	p.Argv[needs.Script] = b.umaskPrefix(needs.Script > 0) + requiredVariablesScript(needs.Script > 0, required) + p.Argv[needs.Script]
	// Also list the required variables for the worker, so that a worker that lacks one can leave
	// the task to another. Skip that if a wrapper starts the script, because the wrapper may set
	// the variables.
	direct := needs.Script == 0 || (app.HasWord("sh bash", p.Argv[0]) && p.Argv[1] == "-c")
	if direct && len(required) > 0 {
		p.Env[cmdpayload.RequiredEnvVariable] = strings.Join(required, " ")
	}
	if b.useBash && p.Argv[0] == "sh" {
		p.Argv = slices.Insert(p.Argv, 2, cmdline.ViaBash)
		p.Env["IN_BASH"] = cmdline.InBash
		t.expanded.Argv[0] = "bash"
	}
}

// umaskPrefix returns shell code that gives a script the caller's umask, if that umask hides files
// from other users. For a command that is not a script, it only warns.
func (b *commandBuilder) umaskPrefix(isScript bool) (code string) {
	if !b.app.Process || umask&0o004 == 0 {
		return ""
	}
	if isScript {
		return fmt.Sprintf("umask %03o; ", umask)
	}
	b.warnOnce("your umask %03o is not passed to the command, so others may be able to read its files: add --shell", umask)
	return ""
}

// requiredVariablesScript returns shell code that stops a script before its first command if a required
// variable is unset or empty.
func requiredVariablesScript(isScript bool, required []string) (code string) {
	if !isScript {
		return ""
	}
	for _, name := range required {
		code += `: "${` + name + `:?add --env ` + name + `}"; `
	}
	return code
}

// checkVariables warns about the variables that a script uses but does not get from the caller. It
// returns the ones that are set for the caller, and that the script must not start without.
func (b *commandBuilder) checkVariables(variables []placeholder.Variable, passed cmdpayload.Env) (required []string) {
	for _, v := range variables {
		_, isPassed := passed[v.Name]
		switch value, exported := app.LookupEnv(b.app.Env, v.Name); {
		case isPassed, app.HasWord(predefinedVariables, v.Name), strings.HasPrefix(v.Name, "BASH"), strings.HasPrefix(v.Name, "TASKRAFT_"):
		case value != "" && (v.Sourced || v.Optional || sessionVariablePattern.MatchString(v.Name)):
			b.warnOnce("your $%s is not passed to the script: add --env %[1]s", v.Name)
		case value != "":
			b.warnOnce("your $%s is not passed to the script, which fails on a worker that lacks it: add --env %[1]s, or write ${%[1]s?} for the worker's value", v.Name)
			required = append(required, v.Name)
		case !exported && !v.Optional && !v.Sourced:
			b.warnOnce("$%s is empty unless the worker sets it: add --env %[1]s=VALUE, or write ${%[1]s?} for the worker's value", v.Name)
		}
	}
	return required
}

// warnIfProgramMayDiffer warns if a program's name may resolve differently on a worker than it does for the
// caller.
func (b *commandBuilder) warnIfProgramMayDiffer(program string, passed cmdpayload.Env) {
	if b.app.Getenv("BASH_FUNC_"+program+"%%") != "" {
		b.warnOnce("your shell function %s is not passed to the workers: define it in the script, or save it as a program", program)
	}
	if _, isPassed := passed["PATH"]; isPassed || program == "" {
		return
	}
	if active := cmp.Or(b.app.Getenv("VIRTUAL_ENV"), b.app.Getenv("CONDA_PREFIX")); active != "" { // any program may start the environment's Python
		b.warnOnce("the environment %s is not active on the workers, which use their own PATH: add --env PATH", active)
		return
	}
	var first string
	for _, dir := range filepath.SplitList(b.app.Getenv("PATH")) {
		path := filepath.Join(dir, program)
		switch info, err := os.Stat(path); {
		case err != nil || info.IsDir() || info.Mode()&0o111 == 0 || filepath.Base(program) != program:
		case !app.HasWord("/usr/local/sbin /usr/local/bin /usr/sbin /usr/bin /sbin /bin", dir):
			first = cmp.Or(first, path)
		default:
			if first != "" && !isSameFile(first, path) {
				b.warnOnce("your %s is %s, but workers use their own PATH and may run %s: add --env PATH", program, first, path)
			}
			return
		}
	}
}

func isSameFile(a, b string) bool {
	x, errX := os.Stat(a)
	y, errY := os.Stat(b)
	return errX == nil && errY == nil && os.SameFile(x, y)
}

// joinResolvingDotDot is like filepath.Join, except that .. after a symbolic link refers to the parent of
// the link's target, as it does for the operating system. Other links are not resolved, because the
// workers may resolve them differently.
func joinResolvingDotDot(dir, path string) string {
	for name := range strings.SplitSeq(filepath.ToSlash(path), "/") {
		if name == ".." && !isSameFile(dir+"/..", filepath.Dir(dir)) {
			if target, err := filepath.EvalSymlinks(dir); err == nil {
				dir = target
			}
		}
		dir = filepath.Join(dir, name)
	}
	return dir
}
