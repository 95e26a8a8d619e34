package crontab

import (
	"fmt"
	"regexp"
	"strings"
)

var (
	// truncatedDatePattern matches a command that ends where a format of date begins.
	truncatedDatePattern = regexp.MustCompile(`\bdate\b[^;|&)]*\s["']?\+["']?[\w-]*$`)
	// commandAsUserPattern matches the start of a command in the user column.
	commandAsUserPattern = regexp.MustCompile(`[/=]|^(cd|test|sh|bash|\[|\.)$`)
	// userAsCommandPattern matches a command that starts with a common user, for whom no program is named.
	userAsCommandPattern = regexp.MustCompile(`^(root|www-data|nobody)\s+[^\s-]`)
)

// Warning says why a job probably fails, although cron reads its line the same way; "" if there is no doubt.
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
