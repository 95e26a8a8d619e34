package crontab

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

// reservedVariablePattern matches the variables that a worker does not take from a task's env. The shell can set them,
// as any command of the crontab could.
var reservedVariablePattern = regexp.MustCompile(`^(PATH|GCONV_PATH|GLIBC_TUNABLES|(LD|DYLD|TASKRAFT)_\w*)$`)

// Script returns what the job's shell runs, and the variables that it starts with. As in cron, the command
// runs in the home directory, which only the worker knows unless the crontab sets HOME.
func (j *Job) Script() (script string, env map[string]string) {
	shell := path.Base(j.Shell)
	if !strings.HasSuffix(shell, "sh") { // its language is not known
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

// preludePattern matches what Script puts before a command.
var preludePattern = regexp.MustCompile(`^(cd; )?((export \w+=|setenv \w+ )('[^']*'|\\')+; )*`)

// StripPrelude returns the command of a script that Script has made.
func StripPrelude(script string) string { return preludePattern.ReplaceAllString(script, "") }
