// Package timeouts tells the reader of a task what to do about attempts that have timed out. The CLI
// and the dashboard give the same advice.
package timeouts
