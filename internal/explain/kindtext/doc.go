// Package kindtext describes the statistics of kinds in the same words for the CLI and the
// dashboard. Callers must escape the names of kinds, which users choose.
package kindtext
