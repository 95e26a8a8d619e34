// Package effects describes the preview of an action on tasks, in the same words for the CLI and the
// dashboard.
package effects
