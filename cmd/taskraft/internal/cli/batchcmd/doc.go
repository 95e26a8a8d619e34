// Package batchcmd implements the batch commands.
package batchcmd
