package crontab

import (
	"fmt"
	"regexp"
	"strings"
)

var (
	// truncatedDatePattern matches a command that ends where the format argument of date(1) starts.
	truncatedDatePattern = regexp.MustCompile(`\bdate\b[^;|&)]*\s["']?\+["']?[\w-]*$`)
	// commandAsUserPattern matches a user name in a system crontab that looks like the start of a
	// command, which suggests that the line omits the user.
	commandAsUserPattern = regexp.MustCompile(`[/=]|^(cd|test|sh|bash|\[|\.)$`)
	// userAsCommandPattern matches a command that starts with a common user name that is not also a
	// program.
	userAsCommandPattern = regexp.MustCompile(`^(root|www-data|nobody)\s+[^\s-]`)
)

// Warning explains why the job will probably fail, even though cron would parse its line in the
// same way. It returns "" if the job looks fine.
func (j *Job) Warning() string {
	switch {
	case j.Stdin != "" && truncatedDatePattern.MatchString(j.Command):
		return `as in cron, the command ends at its first %, and the rest is its input: write \% for a percent sign`
	case commandAsUserPattern.MatchString(j.User):
		return fmt.Sprintf("%q is read as the user column, so the command is %q: add a user", j.User, j.Command)
	case j.User == "" && userAsCommandPattern.MatchString(j.Command):
		return fmt.Sprintf("%q is run as a program, because this crontab has no user column: remove it, or use --form system", strings.Fields(j.Command)[0])
	}
	return ""
}
