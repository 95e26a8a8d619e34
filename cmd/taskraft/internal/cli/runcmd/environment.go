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

// No value leaves the caller's environment without --env, because any of them can be a secret.

// workerSetVariables are set by the worker or by the shell.
const workerSetVariables = "PATH HOME USER LOGNAME SHELL PWD OLDPWD CUDA_VISIBLE_DEVICES _ IFS PPID LINENO OPTARG OPTIND REPLY MAPFILE " +
	"RANDOM SRANDOM SECONDS EPOCHSECONDS EPOCHREALTIME HOSTNAME HOSTTYPE OSTYPE MACHTYPE UID EUID GROUPS SHLVL PIPESTATUS FUNCNAME"

// sessionVariablePattern matches what a login exports by itself, and what scripts also do without.
var sessionVariablePattern = regexp.MustCompile(`^(TERM|COLORTERM|COLUMNS|LINES|DISPLAY|LANG|LANGUAGE|TZ|PS1|(LC|SSH)_.*)$`)

// prefersBash reports whether the scripts for which the caller has named no shell are for Bash.
func (b *commandBuilder) prefersBash() bool {
	f := b.flags
	return (len(f.command) == 0 || f.shell || app.IsScript(f.command)) && !app.HasWord("sh dash ash", filepath.Base(b.app.Getenv("SHELL")))
}

// adapt makes a command behave as it would for the caller, or reports the difference.
func (b *commandBuilder) adapt(p *cmdpayload.Payload, t *runTask) {
	dir := p.Dir
	if b.files != nil { // its files come from here
		dir = b.cwd
	}
	needs := b.scanner.Scan(t.expanded.Argv, dir)
	t.background = needs.Background
	for _, program := range needs.Programs {
		if !b.checkedPrograms[program] && len(b.checkedPrograms) < 1000 {
			b.checkedPrograms[program] = true
			b.checkLookup(program, p.Env)
		}
	}
	required := b.checkVariables(needs.Variables, p.Env)
	p.Argv[needs.Script] = b.umaskPrefix(needs.Script > 0) + variableGuard(needs.Script > 0, required) + p.Argv[needs.Script]
	// The worker can check too, and hand the task on, unless something may set variables before the script starts.
	direct := needs.Script == 0 || (app.HasWord("sh bash", p.Argv[0]) && p.Argv[1] == "-c")
	if direct && len(required) > 0 {
		p.Env[cmdpayload.RequiredEnvVariable] = strings.Join(required, " ")
	}
	if b.useBash && p.Argv[0] == "sh" {
		p.Argv, p.Env["IN_BASH"] = slices.Insert(p.Argv, 2, cmdline.ViaBash), cmdline.InBash
		t.expanded.Argv[0] = "bash"
	}
}

// umaskPrefix returns code that gives a script the caller's umask, if that hides files from other users.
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

// variableGuard returns code that stops a script before its first command if it lacks a variable.
func variableGuard(isScript bool, required []string) (code string) {
	if !isScript {
		return ""
	}
	for _, name := range required {
		code += `: "${` + name + `:?add --env ` + name + `}"; `
	}
	return code
}

// checkVariables reports the variables that a script will not get from the caller. It returns those that the caller has, and
// without which the script must not start.
func (b *commandBuilder) checkVariables(variables []placeholder.Variable, passed cmdpayload.Env) (required []string) {
	for _, v := range variables {
		_, isPassed := passed[v.Name]
		switch value, exported := app.LookupEnv(b.app.Env, v.Name); {
		case isPassed, app.HasWord(workerSetVariables, v.Name), strings.HasPrefix(v.Name, "BASH"), strings.HasPrefix(v.Name, "TASKRAFT_"):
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

// checkLookup reports that a name may mean another program on a worker than it does for the caller.
func (b *commandBuilder) checkLookup(program string, passed cmdpayload.Env) {
	if b.app.Getenv("BASH_FUNC_"+program+"%%") != "" {
		b.warnOnce("your shell function %s is not passed to the workers: define it in the script, or save it as a program", program)
	}
	if _, isPassed := passed["PATH"]; isPassed || program == "" {
		return
	}
	if active := cmp.Or(b.app.Getenv("VIRTUAL_ENV"), b.app.Getenv("CONDA_PREFIX")); active != "" { // any program may start its Python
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

// joinPhysical is filepath.Join, except that .. after a symbolic link is the parent of the link's target, as it is for the
// operating system. Other links stay, because the workers may resolve them differently.
func joinPhysical(dir, path string) string {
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
