// Package exit maps errors to exit codes, and to hints about what to do next.
package exit
