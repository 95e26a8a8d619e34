// Package search indexes tasks by the fields that a filter can name, and evaluates filters without reading the tasks.
// The index is derived from the tasks, so no snapshot or hash contains it.
package search
