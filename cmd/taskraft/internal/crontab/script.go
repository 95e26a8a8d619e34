package crontab

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

// reservedVariablePattern matches the variables that a worker does not accept in a task's env. The
// script sets them in the shell instead, as any command in the crontab could.
var reservedVariablePattern = regexp.MustCompile(`^(PATH|GCONV_PATH|GLIBC_TUNABLES|(LD|DYLD|TASKRAFT)_\w*)$`)

// Script returns the script for the job's shell, and the environment that the shell starts with. As
// in cron, the command runs in the home directory, which only the worker knows unless the crontab
// sets HOME.
func (j *Job) Script() (script string, env map[string]string) {
	shell := path.Base(j.Shell)
	if !strings.HasSuffix(shell, "sh") { // the syntax of this interpreter is unknown
		return j.Command, j.Env
	}
	env = maps.Clone(j.Env)
	if j.Dir == "" {
		script = "cd; "
	}
	for _, name := range slices.Sorted(maps.Keys(j.Env)) {
		if !reservedVariablePattern.MatchString(name) {
			continue
		}
		value := "'" + strings.ReplaceAll(env[name], "'", `'\''`) + "'"
		if strings.HasSuffix(shell, "csh") {
			script += "setenv " + name + " " + value + "; "
		} else {
			script += "export " + name + "=" + value + "; "
		}
		delete(env, name)
	}
	return script + j.Command, env
}

// preludePattern matches the statements that Script puts before a command.
var preludePattern = regexp.MustCompile(`^(cd; )?((export \w+=|setenv \w+ )('[^']*'|\\')+; )*`)

// StripPrelude returns the original command of a script that Script has generated.
func StripPrelude(script string) string { return preludePattern.ReplaceAllString(script, "") }
