// Package crontab parses crontab files. For each job it returns the cron expression, command,
// shell, environment and standard input.
package crontab
