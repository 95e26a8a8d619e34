// Package schedulecmd implements the schedule commands, including the import of crontabs.
package schedulecmd
